// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A second daemon of a name, at an address that the file does not give to it, waits until the first is gone. When the
// first comes back, the second gives way.
func TestTwin(t *testing.T) {
	for _, key := range []bool{false, true} {
		t.Run(fmt.Sprintf("key=%v", key), func(t *testing.T) { twin(t, key) })
	}
}

func twin(t *testing.T, key bool) {
	cables(t)
	c := newCluster(t, 4)
	first, second := c.daemons[1], c.daemons[3]
	second.as = first.name
	c.daemons = c.daemons[:3]
	t.Cleanup(second.kill)
	conf := unicast(c.daemons)
	if key {
		conf += keyFile(t)
	}
	c.configured(conf)
	c.started()

	// said finds a daemon's log line with both addresses.
	said := func(d *daemon, text string) bool {
		for line := range strings.Lines(d.logged()) {
			if strings.Contains(line, text) && strings.Contains(line, first.addr()+":") && strings.Contains(line, second.addr()+":") {
				return true
			}
		}
		return false
	}
	at := time.Now()
	second.start()
	c.until("log lines about two daemons with one name", func() bool {
		return said(second, "this daemon is excluded, because another daemon uses the same name") && said(first, "excluding another daemon that uses this daemon's name") &&
			said(c.daemons[0], "two daemons use the same name") && said(c.daemons[2], "two daemons use the same name")
	})
	time.Sleep(2 * time.Second) // longer than silence takes to mean that a daemon is gone
	c.wantViewChanges(at, 0)
	if n, _ := second.installed(at); n > 0 {
		t.Errorf("the second %s has installed a configuration", first.name)
	}

	first.kill()
	in := func(d *daemon) bool { return len(strings.Fields(d.membership().Members)) == 3 }
	c.until("the second daemon in the ring", func() bool { return in(second) && in(c.daemons[0]) })
	first.start()
	c.until("the first daemon back in the ring", func() bool {
		return in(first) && in(c.daemons[0]) && said(second, "this daemon is excluded, because another daemon uses the same name")
	})
	c.judge(20 * time.Second)
}

// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"evensong/client"
)

// TestMemoryLimit: six clients stop reading, each in a separate group, and one sends to them as fast as it can. The
// daemon stays within its memory limit, and continues.
func TestMemoryLimit(t *testing.T) {
	cables(t)
	const limit = 200 << 20
	c := newCluster(t, 1)
	d := c.daemons[0]
	d.env = []string{fmt.Sprintf("GOMEMLIMIT=%d", limit)}
	d.start()
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	here := d.dial(ctx)
	defer here.Close()
	groups := []string{"g0", "g1", "g2", "g3", "g4", "g5"}
	var readers []*os.Process
	for _, g := range groups {
		if err := here.Join(ctx, g); err != nil {
			t.Fatal(err)
		}
		readers = append(readers, c.subscribe("in-"+g, g, 0))
	}
	for full := 0; full < len(groups); {
		ev, err := here.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if v, ok := ev.(*client.View); ok && len(v.Members) == 2 {
			full++
			if err := here.Leave(ctx, v.Group); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, r := range readers {
		if err := r.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
	}
	sent := 0
	for begin := time.Now(); time.Since(begin) < 5*time.Second; sent++ {
		if err := here.Multicast(ctx, client.Agreed, 0, make([]byte, 100_000), groups[sent%len(groups)]); err != nil {
			t.Fatalf("after %d messages: %v", sent, err)
		}
	}
	c.alive()
	most := d.mostMemory()
	t.Logf("%d messages of 100 kB, at most %d MB of memory", sent, most>>20)
	if most > limit {
		t.Errorf("the daemon took up to %d MB, and may have %d MB", most>>20, limit>>20)
	}
}

// mostMemory is the most memory that the daemon's process ever had, without pages of files.
func (d *daemon) mostMemory() int {
	d.c.t.Helper()
	s := d.status()
	return s["VmHWM"] - s["RssFile"]
}

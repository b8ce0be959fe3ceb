// SPDX-License-Identifier: Apache-2.0

package host

import (
	"strings"
	"testing"

	"evensong/internal/server/disk"
	"evensong/internal/server/wal"
)

// inBoot is a directory of a system whose boot a test chooses.
type inBoot struct {
	wal.Dir
	boot *string
}

func (d inBoot) Identity(string, string) string { return *d.boot }

// The only voter is killed in a write. It reports a possible loss only if its host has restarted.
func TestKilledVoter(t *testing.T) {
	for _, reboots := range []bool{false, true} {
		boot := "first"
		k := &keeper{t: t, dir: t.TempDir(), editDisk: func(c *disk.Config) { c.Files = inBoot{c.Files, &boot} }}
		k.run("disk")
		before := k.confirmed()
		k.commit(make([]byte, 64<<10))
		k.crash()
		k.edit("data/log-*", func(b []byte) []byte { return b[:32<<10] })
		if reboots {
			boot = "second"
		}
		k.run("disk")
		after := k.confirmed()
		notices := len(k.host.DataNotices())
		killed := strings.Contains(k.log.String(), "was killed while it wrote")
		if after <= before || (notices > 0) != reboots || killed == reboots {
			t.Errorf("reboot %v: %d entries after %d, and %d notices\n%s", reboots, after, before, notices, &k.log)
		}
	}
}

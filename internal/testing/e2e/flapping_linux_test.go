// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"strings"
	"testing"
	"time"
)

// The tools name a daemon that flaps. Updates go on without it, and it returns when it is steady.
func TestFlappingIsNamed(t *testing.T) {
	k := newKeepers(t, 3)
	k.begin()
	sound, flapping := k.daemons[0], k.daemons[2]
	k.eventually(func() string {
		flapping.hold()
		time.Sleep(400 * time.Millisecond)
		flapping.resume()
		time.Sleep(100 * time.Millisecond)
		if out := sound.tool("status"); !strings.Contains(out, "d3: stalls again and again") {
			return out
		}
		return ""
	})
	flapping.hold()
	k.add(sound, 10)
	_, metrics := sound.probe("/metrics")
	if want := `evensong_daemon_flapping{peer="d3"} 1`; !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %s", want)
	}
	if out := sound.tool("events"); !strings.Contains(out, "daemon d3 stalls again and again") {
		t.Errorf("the events are\n%s", out)
	}
	flapping.resume()
	k.whole()
	if out := sound.tool("status"); strings.Contains(out, "flapping") {
		t.Errorf("d3 is back, and the status is\n%s", out)
	}
}

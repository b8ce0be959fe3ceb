// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"strings"
	"testing"
)

// TestStuckApplier stops the applier of one daemon when the faults end. The judges must report that. They must also
// report an acknowledged key that no daemon has, and no other key.
func TestStuckApplier(t *testing.T) {
	for _, x := range []struct {
		profile, rule string
		invent        func(*World) (key string) // records an acknowledged put that no daemon has received
	}{
		{"damage", "DATA-5", func(w *World) string {
			w.damage.puts = append(w.damage.puts, put{done: true})
			return keyOf(len(w.damage.puts) - 1)
		}},
		{"recovery", "DATA-1", func(w *World) string {
			w.recovery.keys = append(w.recovery.keys, "invented")
			return "invented"
		}},
	} {
		t.Run(x.profile, func(t *testing.T) {
			var lost string
			a := Arena{observe: func(h *host) {
				if h.w.over && lost == "" {
					lost = x.invent(h.w)
					h.w.after(0, h.w.hosts[0].update)
				}
				if lost != "" && h.i == 1 {
					h.applier.busy = true
				}
			}}
			r, err := a.Run(1, x.profile)
			if err != nil {
				t.Fatal(err)
			}
			found := r.Violations
			if len(found) != 2 || found[0].Rule != x.rule || !strings.Contains(found[1].Text, "acknowledged "+lost) {
				t.Errorf("got %v, want %s and then the loss of %s", found, x.rule, lost)
			}
		})
	}
}

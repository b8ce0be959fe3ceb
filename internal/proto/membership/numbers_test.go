// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"math"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
)

func (d *daemon) noted(k NoteKind) (n int) {
	for i := range d.notes {
		if d.notes[i].Kind == k {
			n++
		}
	}
	return n
}

// When no number is left, no ring is formed, not even one with a lower number.
func TestLastNumber(t *testing.T) {
	c := newCluster(t, 1, 3)
	c.startAll(0)
	c.Pass(time.Second)
	c.nodes[2].m.known = math.MaxUint64 - 1
	c.kill(1)
	c.Pass(5 * time.Second)
	for _, d := range c.nodes {
		for k := 1; k < len(d.installs); k++ {
			if d.installs[k].ring.Seq <= d.installs[k-1].ring.Seq {
				t.Errorf("%v installs %v after %v", d.id, d.installs[k].ring, d.installs[k-1].ring)
			}
		}
	}
	c.kill(2)
	c.Pass(5 * time.Second)
	if n := c.nodes[0].noted(NoteNumbersEnd); n < 2 {
		t.Errorf("%d notes, want one about the last ring, and one about the end", n)
	}
}

func TestStoredNumberRefused(t *testing.T) {
	cfg := Config{Me: evs.ProcID{Name: "a", Inc: 1}, StoredRingSeq: MaxStoredRing}
	if err := cfg.Validate(); err != nil {
		t.Error(err)
	}
	cfg.StoredRingSeq++
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "near the end") {
		t.Errorf("a number of %d: %v", cfg.StoredRingSeq, err)
	}
}

// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// A member with fixed windows skips visits while its link overflows, but does not starve. The brake ends with the loss,
// or when the last tuned member gets fixed windows.
func TestBrake(t *testing.T) {
	for _, end := range []string{"loss ends", "tuning ends"} {
		t.Run(end, func(t *testing.T) {
			w := tuned(t, 1, 3, 0)
			w.Jitter = 0
			fixWindows(w, 1) // it must pass the bit on
			fixWindows(w, 2)
			w.submit(2, 1<<20)
			if skipped, _ := skippedVisits(w, 2); skipped > 0 {
				t.Fatalf("%d visits skipped without loss", skipped)
			}

			w.Drop = func(from, _ int, s *packet.Send) bool {
				isNew := s.Kind == packet.KindData && packet.DataFlags(s.Bytes)&packet.FlagRetransmit == 0
				return from == 2 && isNew
			}
			w.submit(1, 1<<20)
			if skipped, inARow := skippedVisits(w, 2); skipped < 25 || inARow > 8 {
				t.Fatalf("%d of 100 visits skipped, %d in a row; want at least 25, and at most 8", skipped, inARow)
			}

			for range 100 {
				if !w.members[0].m.flow.brake.isMine {
					w.Pass(w.Delay)
				}
			}
			if end == "loss ends" {
				w.Drop = nil
			} else {
				fixWindows(w, 0) // while its bit is on the token
			}
			skippedVisits(w, 2) // more than floodMemory
			if skipped, _ := skippedVisits(w, 2); skipped > 0 || w.members[2].m.token.FCC >= throttle {
				t.Errorf("%d visits skipped at the end, flow-control count %#x", skipped, w.members[2].m.token.FCC)
			}
		})
	}
}

// The brake opens when the earlier packets have arrived, even if other senders keep the gap long and lossy.
func TestBrakeOpensInLongGap(t *testing.T) {
	m := tuned(t, 1, 3).members[0].m
	token := packet.Token{Seq: 300}
	for visit := range 40 {
		token.RTR = []packet.Range{{First: token.ARU + 1, Count: 100}}
		m.takeBrake(&token)
		m.putBrake(&token)
		if got, want := token.FCC == brakeBit, (visit+1)%(3*brakeTurns+1) != 0; got != want {
			t.Errorf("visit %d: brake is %v, want %v", visit, got, want)
		}
		token.Seq += 100
		token.ARU += 100
	}
}

func fixWindows(w *net, i int) {
	m := w.members[i].m
	cfg, err := m.Config().WithWindows(1024, 40, 20)
	w.must(err)
	m.Reconfigure(w.Now, cfg)
}

// skippedVisits runs 100 visits of member i. It counts those without new packets, and their longest series.
func skippedVisits(w *net, i int) (skipped, inARow int) {
	m, series := w.members[i].m, 0
	for range 100 {
		for last := m.accepted; m.accepted == last; w.Pass(10 * time.Microsecond) {
			if len(w.lost) > 0 {
				w.t.Fatalf("rings given up: %v", w.lost)
			}
		}
		if m.last.originated > 0 {
			series = 0
			continue
		}
		skipped++
		series++
		inARow = max(inARow, series)
	}
	return skipped, inARow
}

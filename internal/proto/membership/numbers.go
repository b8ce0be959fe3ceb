// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"math"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/peers"
)

// Ring numbers rise by one with each attempt, so no cluster ever comes near the end of 64 bits. Such a high number
// comes from a damaged or restored state directory. A new ring's number is above all numbers that its members know. So
// one such daemon would raise the numbers of all others, and at the end no ring can be formed. Therefore:
//
//   - A daemon does not start with such a number of its own.
//   - A daemon that offers FeatureRingLimit has such a number only if it was in a ring with a daemon that does not.
//     It is accepted: its ring has the same number.
//   - A daemon that does not offer it is kept out while it has such a number. This needs all other daemons within
//     reach to offer the feature and to have lower numbers. Otherwise it is let in, because the others let it in, or
//     have done so.
//
// No cluster uses up the numbers between the two limits. So a daemon that starts below the first never reaches the
// second by counting.
const (
	// MaxStoredRing is the highest ring number that a daemon starts with.
	MaxStoredRing uint64 = math.MaxUint64 - 1<<40
	// maxHeardRing is the highest that it accepts from a daemon that does not keep to MaxStoredRing.
	maxHeardRing uint64 = math.MaxUint64 - 1<<39
)

// CheckStoredRing returns an error if a daemon must not start with the stored ring number seq.
func CheckStoredRing(seq uint64) error {
	if seq <= MaxStoredRing {
		return nil
	}
	return fmt.Errorf("the stored ring number %d is near the end of the range, which no cluster reaches in normal operation", seq)
}

// after is seq+n, or the highest number if there are not so many left.
func after(seq, n uint64) uint64 {
	if seq > math.MaxUint64-n {
		return math.MaxUint64
	}
	return seq + n
}

// numbersEnd reports whether r's ring number is near the end of the range.
func numbersEnd(r *peers.Row) bool { return max(r.RingSeq, r.Ring.Seq) > maxHeardRing }

// refusesNumber reports whether r is kept out because of its ring number.
func (m *Machine) refusesNumber(now time.Duration, r *peers.Row) bool {
	if !numbersEnd(r) || r.Features.Has(evs.FeatureRingLimit) {
		return false
	}
	if !m.cfg.Features.Has(evs.FeatureRingLimit) || m.known > maxHeardRing {
		return false
	}
	return !slices.ContainsFunc(m.table.Order, func(s int) bool {
		q := m.table.Rows[s]
		return q != r && m.table.Within(now, q) && (!q.Features.Has(evs.FeatureRingLimit) || numbersEnd(q))
	})
}

// noteNumber says once that r is kept out because of its ring number.
func (m *Machine) noteNumber(r *peers.Row, fx *Effects) {
	if m.barriers.Of(r).barred && !m.noted.Of(r).toldNumber {
		fx.Notes = append(fx.Notes, Note{
			Kind: NoteNumberRefused, Peer: r.ID, Addr: r.Addr, Ring: evs.RingID{Seq: max(r.RingSeq, r.Ring.Seq)},
		})
	}
	m.noted.Of(r).toldNumber = m.barriers.Of(r).barred
}

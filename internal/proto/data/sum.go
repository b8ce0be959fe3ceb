// SPDX-License-Identifier: Apache-2.0

package data

import (
	"hash/crc32"

	"evensong/internal/proto/update"
)

// Daemons compare the sums of their states, to find one whose data has changed through a bug or damaged memory. A sum
// covers all answers, and each time another part of the entries. So it takes little time, and covers every entry at
// some time.

const (
	// SumEvery is how many positions are between two sums to compare.
	SumEvery = 4096
	// sumBytes of entries are in each. That takes about 0.1 ms.
	sumBytes = 256 << 10
	// sumObject is the cost of an object beside its entries.
	sumObject = 512
)

// Report is the sum of a daemon at a position.
type Report struct {
	Daemon uint64
	At     update.Position
	Sum    uint64
}

// AppendReport appends an update that reports a sum to the other daemons.
func AppendReport(b []byte, r Report) []byte {
	return update.AppendNumbers(b, update.VerbSum, r.Daemon, uint64(r.At), r.Sum)
}

// Sum is a digest of all answers, and of some entries.
func (s *State) Sum() uint64 { return s.sum }

// digest adds an answer to the sum.
func (s *State) digest(a *Applied) {
	value := uint32(0)
	if len(a.Answer.Value) > 0 {
		value = crc32.ChecksumIEEE(a.Answer.Value)
	}
	s.mix(s.at, uint64(a.Client), a.Number, uint64(a.Answer.Outcome), a.Answer.Version, uint64(value))
}

// mix adds words to the sum, as FNV-1a does with bytes.
func (s *State) mix(words ...uint64) {
	const prime = 1099511628211
	for _, w := range words {
		s.sum = (s.sum ^ w) * prime
	}
}

// advance continues to the next position.
func (s *State) advance() {
	s.at++
	if s.Index()%SumEvery == 0 {
		s.sumEntries()
	}
}

// cursor is the entry with which the next part begins. It may be gone by then.
type cursor struct{ space, object, key string }

// sumEntries adds the next part of the entries to the sum.
func (s *State) sumEntries() {
	from, left := s.unsummed, sumBytes
	for sp := range s.names.from(from.space) {
		if sp.name != from.space {
			from = cursor{}
		}
		for o := range sp.names.from(from.object) {
			if o.name != from.object {
				from.key = ""
			}
			if left <= 0 {
				s.unsummed = cursor{sp.name, o.name, ""}
				return
			}
			left -= sumObject
			if o.frozen != "" {
				continue // the update that froze it may have left different entries at each daemon
			}
			sum, n, next := o.entries.Sum([]byte(from.key), max(left, 1))
			s.mix(uint64(o.kind), uint64(sum))
			left -= n
			if next != nil {
				s.unsummed = cursor{sp.name, o.name, string(next)}
				return
			}
		}
	}
	s.unsummed = cursor{}
}

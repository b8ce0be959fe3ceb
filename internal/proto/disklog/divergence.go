// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"hash/crc32"
	"maps"
	"slices"
)

// Each store reports a hash of the results of its recent operations, and checks the reports of the others against its
// own results. It publishes its findings, because the other store may lack the results for the reverse check. A hash of
// all results would not do: it differs for ever after a release that changes the type of the results.

const (
	// MaxDiffers is how many differing stores an entry remembers. The oldest finding gives way.
	MaxDiffers = 8
	// maxResults is how many results a store keeps for comparisons. An interval from before them is not compared.
	maxResults = 1 << 18
	// maxPending is how many reports of one store wait for a slower store. Further ones are not compared.
	maxPending = 256
)

// An Interval has the hash of the results of the operations after From, up to To.
type Interval struct {
	From, To uint64
	Sum      uint32
}

// HashResult returns the contribution of an encoded result to an Interval.
func HashResult(index uint64, result []byte) uint32 {
	return uint32(mix(mix(1, index), uint64(crc32.Checksum(result, castagnoli))))
}

// Results compares the results of a store with the reports of others. The zero value has no results.
type Results struct {
	first   uint64                // index of sums[0]
	sums    []uint32              // running sums of the hashes
	pending map[uint32][]Interval // reports that are not compared yet, by generation
}

// Add takes the hashes of the operations up to an index.
func (r *Results) Add(index uint64, hashes []uint32) {
	from := index - uint64(len(hashes))
	if len(r.sums) == 0 || from != r.last() { // a start, or a transfer
		r.first, r.sums = from, append(r.sums[:0], 0)
	}
	if len(r.sums) > 2*maxResults {
		r.first += maxResults
		r.sums = slices.Delete(r.sums, 0, maxResults)
	}
	for _, hash := range hashes {
		r.sums = append(r.sums, r.sums[len(r.sums)-1]+hash)
	}
}

func (r *Results) last() uint64 { return r.first + uint64(max(len(r.sums), 1)-1) }

func (r *Results) between(from, to uint64) Interval {
	return Interval{from, to, r.sums[to-r.first] - r.sums[from-r.first]}
}

// After returns the report that follows another one. Without new results, it is the same.
func (r *Results) After(previous Interval) Interval {
	from := max(previous.To, r.first)
	if from >= r.last() {
		return previous
	}
	return r.between(from, r.last())
}

// Observe notes the report of another store with the same shape.
func (r *Results) Observe(s *Store) {
	queue := r.pending[s.Generation]
	if s.Results.From >= s.Results.To || len(queue) >= maxPending || slices.Contains(queue, s.Results) {
		return
	}
	if r.pending == nil {
		r.pending = map[uint32][]Interval{}
	}
	r.pending[s.Generation] = append(queue, s.Results)
}

// Compare checks the reports that the store has reached, and returns the sorted generations that differ. It forgets the
// other reports of stores that do not run.
func (r *Results) Compare(running []Store) (differing []uint32) {
	for _, generation := range slices.Sorted(maps.Keys(r.pending)) {
		differs := false
		queue := slices.DeleteFunc(r.pending[generation], func(theirs Interval) bool {
			isReached := theirs.To <= r.last()
			if isReached && theirs.From >= r.first {
				differs = differs || r.between(theirs.From, theirs.To) != theirs
			}
			return isReached
		})
		if differs {
			differing = append(differing, generation)
		}
		r.pending[generation] = queue
		if !slices.ContainsFunc(running, func(s Store) bool { return s.Generation == generation }) {
			delete(r.pending, generation)
		}
	}
	return differing
}

// Compared lowers the synced index of each store to the results that this store has had the chance to compare.
func (r *Results) Compared(stores []Store) []Store {
	for i := range stores {
		for _, waiting := range r.pending[stores[i].Generation] {
			stores[i].Synced = min(stores[i].Synced, waiting.From)
		}
	}
	return stores
}

// Disagree reports whether one of two stores has found that their results differ.
func Disagree(a, b *Store) bool {
	hasFinding := slices.Contains(a.Differs, b.Generation) || slices.Contains(b.Differs, a.Generation)
	return hasFinding && a.Follows() && b.Follows()
}

// Outvoters returns the stores that disagree with s if they are more than half of the stores that follow the log.
// Otherwise it returns nil. An outvoted store leaves while these remain, so at least two stores always stay.
func Outvoters(s *Store, stores []Store) (rivals []Store) {
	following := 0
	for i := range stores {
		if stores[i].Follows() {
			following++
		}
		if Disagree(s, &stores[i]) {
			rivals = append(rivals, stores[i])
		}
	}
	if len(rivals) < 2 || 2*len(rivals) <= following {
		return nil
	}
	return rivals
}

// Disputants returns the sorted names of the stores that put the results of s in doubt. Such a store serves no
// transfer. An outvoted store puts no other one in doubt, unless that one is outvoted too.
func Disputants(s *Store, stores []Store) (names []string) {
	isOutvoted := Outvoters(s, stores) != nil
	for i := range stores {
		other := &stores[i]
		if Disagree(s, other) && (isOutvoted || Outvoters(other, stores) == nil) {
			names = append(names, other.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Donors returns the stores that can send a snapshot with at least so many operations.
func Donors(base *Base, stores []Store, least uint64) (donors []Store) {
	for _, s := range stores {
		isNewEnough := s.Follows() && s.Mark.ID == base.ID && s.Index >= least
		if isNewEnough && s.Stuck == 0 && Disputants(&s, stores) == nil {
			donors = append(donors, s)
		}
	}
	return donors
}

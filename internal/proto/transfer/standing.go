// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"cmp"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/evs"
)

// A standing has further facts about a state's rank. It is zero in a History that release 0.7.0 has stored.
type standing struct {
	unearned  uint64     // the number of recent updates that a rival may have made
	marked    markedView // of the last earned update with the primary mark; zero: there is none, or it is unknown
	knowsMark bool       // marked is known, and not from a state that was unseen
}

// A markedView is the date of an update with the primary mark: the ring that gave the mark, and the index of the view
// if that began in this ring. These numbers rise, because each quorum has a daemon of the previous one. They begin
// again only if the daemons lose their ring numbers, and the state then begins an era.
type markedView struct{ era, number uint64 }

// viewNumber returns the ring number and the index of a view.
func viewNumber(id evs.ViewID) uint64 { return max(uint64(id[1])<<32|uint64(id[2]), 1) }

func (v markedView) next(number uint64) markedView {
	if number < v.number {
		v.era++
	}
	return markedView{v.era, number}
}

func (v markedView) compare(other markedView) int {
	return cmp.Or(cmp.Compare(v.era, other.era), cmp.Compare(v.number, other.number))
}

// merge adds the knowledge of another member with the same state.
func (s *standing) merge(other standing) {
	if *s == (standing{}) || (other != standing{} && other.unearned < s.unearned) {
		s.unearned = other.unearned
	}
	s.knowsMark = s.knowsMark || other.knowsMark
	if s.marked.compare(other.marked) < 0 {
		s.marked = other.marked
	}
}

const standingTag = 1

// A zero standing has no bytes. Numbers without a size are varints.
//
//	| standingTag 1 | flags 1 | unearned | era | number |
func (s standing) append(b []byte) []byte {
	if s == (standing{}) {
		return b
	}
	return appendNumbers(append(b, standingTag, packBits(s.knowsMark)), s.unearned, s.marked.era, s.marked.number)
}

func parseStanding(r *binfmt.Reader) (s standing) {
	if len(r.Rest) == 0 || r.Rest[0] != standingTag {
		return s
	}
	r.Byte()
	unpackBits(r.Byte(), &s.knowsMark)
	s.unearned = r.Uvarint()
	s.marked = markedView{r.Uvarint(), r.Uvarint()}
	return s
}

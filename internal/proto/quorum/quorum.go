// SPDX-License-Identifier: Apache-2.0

// Package quorum has the lists of voters, which replicas store in their logs and send to each other.
package quorum

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// List is a list of voters.
type List struct {
	Since  update.Position // it counts after this position; in an entry: the position of the list that it replaces
	Voters []Voter         // sorted by name
}

// Voter is a daemon that votes. A later daemon with the same name does not count as this voter.
type Voter struct {
	Name string
	ID   uint64 // see replica.Config; zero: any daemon of this name
}

// Vacant is the ID of a voter that does not count: its seat waits for a daemon of this name. See replica/seats.go.
const Vacant = 1<<64 - 1

// Is reports whether both are the same daemon. The ID zero matches any daemon of that name: see replica/seats.go.
func (v Voter) Is(o Voter) bool {
	mayBeSame := v.ID == o.ID || v.ID == 0 || o.ID == 0 // first, because a large ring compares many pairs
	return mayBeSame && v.ID != Vacant && o.ID != Vacant && v.Name == o.Name
}

// Names reports whether the list identifies this very daemon. If the list has only the name, an earlier daemon of this
// name could come back and vote with an old durable state.
func (v Voter) Names(o Voter) bool { return v.Is(o) && (v.ID == o.ID || o.ID == 0) }

// Majority reports whether more than half of the voters that count are in a set.
func (l List) Majority(in func(Voter) bool) bool {
	n := 0
	for _, v := range l.Voters {
		if v.ID != Vacant && in(v) {
			n++
		}
	}
	return n >= l.Need()
}

// HasName reports whether a daemon of this name is a voter, or has a vacant seat.
func (l List) HasName(name string) bool {
	return slices.ContainsFunc(l.Voters, func(v Voter) bool { return v.Name == name })
}

// Need is the least number of voters that is a majority.
func (l List) Need() int { return l.Count()/2 + 1 }

// Count is the number of voters that count.
func (l List) Count() (n int) {
	for _, v := range l.Voters {
		if v.ID != Vacant {
			n++
		}
	}
	return n
}

// AddsThird reports whether this list has three voters that count, and the previous one has two.
func (l List) AddsThird(previous List) bool { return l.Count() == 3 && previous.Count() == 2 }

// Names returns the names of the voters, and of the vacant seats.
func (l List) Names() (names []string) {
	for _, v := range l.Voters {
		names = append(names, v.Name)
	}
	return names
}

// Counting returns the names of the voters that count.
func (l List) Counting() (names []string) {
	for _, v := range l.Voters {
		if v.ID != Vacant {
			names = append(names, v.Name)
		}
	}
	return names
}

// IsFirstAlone reports whether data has begun with this list, and the list has one voter.
func (l List) IsFirstAlone() bool { return l.Since == 1 && len(l.Voters) == 1 }

// IsFirstSingle reports whether data has begun with this list of one voter, alone or beside other daemons. Beside
// others, its second entry repeats the list: see begin in package replica.
func (l List) IsFirstSingle() bool { return l.Since > 0 && l.Since <= 2 && len(l.Voters) == 1 }

// Append appends the list as replicas send it, and as files have it.
func (l List) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(l.Since))
	b = append(b, byte(len(l.Voters)))
	for _, v := range l.Voters {
		b = binfmt.AppendName(binary.BigEndian.AppendUint64(b, v.ID), v.Name)
	}
	return b
}

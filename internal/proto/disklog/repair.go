// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A Pending error is an obstacle that can end by itself, so the caller waits.
type Pending string

func (p Pending) Error() string { return string(p) }

// Adopt decides whether a new log may begin with the store of a member, and returns its base and that store. The
// transaction must check the versions of all entries.
func (l *Log) Adopt(name string, isForced bool, random uint64) (Base, Store, error) {
	if l.Born != 0 {
		return Base{}, Store{}, errors.New("the state machine exists, so nothing has changed; to replace its state, " +
			"call DeleteMachine first")
	}
	named := slices.DeleteFunc(l.reports(), func(s Store) bool { return s.Name != name })
	if len(named) != 1 {
		return Base{}, Store{}, Pending(fmt.Sprintf("%d programs with the name %q wait in OpenDiskMachine, and not "+
			"one; %s", len(named), name, l.listing()))
	}
	chosen := named[0]
	if !isForced {
		err := l.checkRivals(&chosen)
		if err != nil {
			return Base{}, Store{}, err
		}
	}
	copies := l.firstCopies(l.FirstRoster(nil))
	if copies == 0 { // the first entry of a program can precede its first list
		return Base{}, Store{}, Pending("no running program says how many copies it needs; set Members or Copies")
	}
	// The index rises, so that each other store needs a transfer.
	start := Point{Index: chosen.Index + 1, Chain: random, Version: chosen.Version}
	return Base{Mark: Mark{random | 1, random, start}, Copies: copies, Adopter: chosen.Run()}, chosen, nil
}

// checkRivals returns an error if another member may have operations that the chosen store lacks.
func (l *Log) checkRivals(chosen *Store) error {
	if chosen.IsEmpty {
		return fmt.Errorf("the store is empty; adopt another one, or force the adoption; %s", l.listing())
	}
	for _, s := range l.Stores {
		isDoubtful := s.ID != chosen.ID && !chosen.covers(s.Content)
		if isDoubtful && (s.isUnconfirmed() || chosen.isUnconfirmed()) {
			return fmt.Errorf("the daemons have lost updates, so the stores of %q and %q may both have writes that the "+
				"other one lacks; compare their data, and force the adoption; %s", chosen.Name, s.Name, l.listing())
		}
		if isDoubtful {
			return fmt.Errorf("the store of %q may be newer; adopt that one, move it aside, or force the adoption; %s",
				s.Name, l.listing())
		}
	}
	absent, isKnown := l.absent(nil)
	if !isKnown {
		return Pending("other members may have newer stores; start a program that lists them in Members, or force " +
			"the adoption; " + l.listing())
	}
	if len(absent) > 0 {
		return Pending(fmt.Sprintf("the members %q may have newer stores; start them, or force the adoption; %s",
			absent, l.listing()))
	}
	return nil
}

// HideEpoch marks the entry of a store that no log has confirmed since the daemons have noticed a fork. Its index then
// orders it against no other store.
func (s *Store) HideEpoch() { s.Epoch = s.ID }

func (s *Store) isUnconfirmed() bool { return s.Mark.ID != 0 && s.Epoch == s.ID }

// covers reports whether the marks give no reason to prefer the other content. Only an operator can judge content
// without a mark.
func (c Content) covers(other Content) bool {
	if c.ID == 0 || other.ID == 0 {
		return other.IsEmpty
	}
	isSameHistory := c.ID == other.ID && c.Epoch == other.Epoch
	return c.Point == other.Point || (isSameHistory && c.Index > other.Index)
}

// listing describes the running stores.
func (l *Log) listing() string {
	if len(l.Stores) == 0 {
		return "no store runs"
	}
	var parts []string
	for _, s := range l.Stores {
		parts = append(parts, fmt.Sprintf("%q %v", s.Name, s.Content))
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// Skip decides whether all stores may skip an operation, and returns the next base. applied is the highest index that
// the sender of an operation had committed. The transaction must check the versions of all entries, and renew
// update.BornKey, because the chain changes.
//
// The base begins an epoch that ends before the operation. So an absent store that has applied it is refused.
func (l *Log) Skip(index, applied, random uint64) (Base, error) {
	for _, s := range l.Stores {
		if s.Mark.ID == l.Base.ID {
			applied = max(applied, s.Index)
		}
	}
	switch {
	case l.Born == 0:
		return Base{}, errNoLog
	case index > l.Head.Index:
		return Base{}, fmt.Errorf("the log ends with operation %d; use the index from the error", l.Head.Index)
	case l.Base.Skipped(index):
		return Base{}, errors.New("it is already skipped; open the state machine again")
	case index <= max(applied, l.Base.Index):
		return Base{}, errors.New("a store has applied it; correct the programs that stop, or move their stores aside")
	case len(l.Base.Skips) >= maxSkips:
		return Base{}, fmt.Errorf("the log already has %d skipped operations; correct the programs", maxSkips)
	}
	for _, s := range l.Stores {
		if s.Follows() && s.Stuck != index {
			return Base{}, Pending(fmt.Sprintf("the store of %q runs, and may apply it; stop that program", s.Name))
		}
	}
	next := l.Base.NextEpoch(random, index-1)
	next.Skips = append(slices.Clone(next.Skips), index)
	return next, nil
}

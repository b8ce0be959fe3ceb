// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"errors"
	"fmt"
	"slices"
)

// A Refusal says why a store cannot follow the log. The program leaves such a store untouched.
type Refusal struct {
	Reason string
	// IsFork says that the store may hold the only copy of acknowledged operations. The program must remember that,
	// because a later trim can remove the proof.
	IsFork bool
}

// ErrRefused matches each Refusal.
var ErrRefused = errors.New("the store is refused")

// Error names both remedies, and the usual one first. Neither destroys a store.
func (r *Refusal) Error() string {
	const adopt = "delete the state machine, start again, call AdoptStore for %s, and move the other stores aside"
	if r.IsFork {
		return fmt.Sprintf("%s, so it may have the only copy of acknowledged writes. To keep them, "+adopt+
			". To continue WITHOUT them, move this store aside and start again", r.Reason, "the newest store")
	}
	return fmt.Sprintf("%s; to continue without its data, move this store aside and start again. To replace the "+
		"state of all members by it, "+adopt, r.Reason, "this store")
}

func (r *Refusal) Unwrap() error { return ErrRefused }

// Forked returns the refusal of a store whose operations contradict the log.
func Forked() *Refusal {
	return &Refusal{"the store has operations that the daemons' log has lost or skipped", true}
}

// Check decides whether a store may follow the log, at once or after a transfer. It returns nil if there is no log. The
// log must be as new as the store, and must watch the store's index. forked is the mark of an earlier refusal, or zero.
// That refusal lasts unless the chain confirms the store, also if a power failure has undone the last commits.
func (l *Log) Check(c Content, forked Mark) *Refusal {
	wasRefused := c.ID == forked.ID && c.Epoch == forked.Epoch && c.Index <= forked.Index
	switch {
	case l.Born == 0 || c.IsEmpty:
		return nil
	case c.ID == 0:
		return &Refusal{Reason: "the store has content without a mark, but the state machine exists"}
	case c.ID != l.Base.ID:
		return &Refusal{Reason: "the state machine has begun without this store: it belongs to another cluster, or " +
			"an operator has adopted another one"}
	case c.Index > l.Head.Index:
		return &Refusal{fmt.Sprintf("the store has %d operations, but the daemons' log ends at %d",
			c.Index, l.Head.Index), true}
	case l.hasWatched && l.atWatched == c.Point:
		return nil
	case l.hasWatched || wasRefused || !l.Base.Includes(c.Mark):
		return Forked()
	}
	return nil
}

// CheckAfterFork is the further check of a store that Check accepts, and that has followed no log since a fork. Only
// the chain, or a mark of the present epoch, proves that the log includes it.
func (l *Log) CheckAfterFork(c Content) *Refusal {
	if c.IsEmpty || l.hasWatched || (l.HasBegun() && c.Epoch == l.Base.Epoch) {
		return nil
	}
	return &Refusal{"the daemons have lost updates, and their log cannot confirm the store", true}
}

// MayReplace reports whether a snapshot may replace a store, whose operations must then all be in the snapshot.
func (l *Log) MayReplace(c Content) bool {
	return c.IsEmpty || (c.Index < l.Base.Index && l.Base.Includes(c.Mark))
}

// reports returns the entries whose programs have checked their stores against this log. Other entries remain from
// before a recovery or an import.
func (l *Log) reports() []Store {
	return slices.DeleteFunc(slices.Clone(l.Stores), func(s Store) bool { return s.Checked != l.Incarnation() })
}

// absent returns the sorted members without a report. Members come from the roster, own, and the reports' lists.
// Without any such list, isKnown is false, because then any member may be absent.
func (l *Log) absent(own []string) (names []string, isKnown bool) {
	reports := l.reports()
	listed := union(own, listedBy(reports))
	expected, running := l.expected(listed), namesOf(reports)
	return without(expected, running), len(expected)+len(within(listed, running)) > 0
}

// Begin decides on a log that has not begun. It returns the next base, or the reason to wait. members is the program's
// own list, and random makes the ID or the epoch. The transaction must check the versions of all entries.
//
// A new log needs an empty store at each member, because an absent member may have the data. After a recovery or an
// import, the next epoch needs each member too, because an absent one may have operations that the log has lost.
func (l *Log) Begin(members []string, random uint64) (Base, error) {
	absent, isKnown := l.absent(members)
	if l.Born != 0 {
		if !isKnown {
			return Base{}, errors.New("the daemons' data was recovered or imported, and other members may have " +
				"newer stores; start a program that lists them in Members")
		}
		if len(absent) > 0 {
			return Base{}, fmt.Errorf("the daemons' data was recovered or imported, and the members %q may have "+
				"newer stores; start them, and follow the advice of any refusal in their logs. If one is gone for "+
				"good, remove its voter, or call RemoveStore", absent)
		}
		next := l.Base.NextEpoch(random, l.Head.Index)
		if l.isForkPending() { // no index proves that the log includes a store that returns later
			next.Ends = nil
		}
		return next, nil
	}
	base := Base{Mark: Mark{ID: random | 1, Epoch: random}, Copies: max(l.firstCopies(l.FirstRoster(members)), 1)}
	for _, s := range l.Stores {
		if !s.IsEmpty {
			return Base{}, fmt.Errorf("the daemons have no log, and the store of %q %v; start the daemons with "+
				"their data, or call AdoptStore for the newest store", s.Name, s.Content)
		}
	}
	if len(members) == 0 {
		return Base{}, errors.New("the state machine does not exist; set Members to create it")
	}
	if len(absent) > 0 {
		return Base{}, fmt.Errorf("a new state machine needs all its members; start %q", absent)
	}
	return base, nil
}

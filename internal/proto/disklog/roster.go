// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"encoding/json"
	"fmt"
	"slices"
)

// RosterKey has the roster in JSON. An import drops it.
const RosterKey = "!roster"

// maxRemoved is how many removals a roster remembers. The log waits again for an older name that a program still lists.
const maxRemoved = 32

// A Roster names the members whose stores count as copies.
type Roster struct {
	Names []string `json:"names"` // sorted
	// Removed has the names that an operator has removed, oldest first. No program waits for them, even if it still
	// lists them.
	Removed []string `json:"removed"`
}

// Encode returns the value of RosterKey. It does not grow when a name leaves, so that succeeds in full data.
func (r *Roster) Encode() []byte {
	value, _ := json.Marshal(Roster{append([]string{}, r.Names...), append([]string{}, r.Removed...)}) // only strings
	return value
}

// ParseRoster reads the result of Encode.
func ParseRoster(value []byte) (r Roster, err error) {
	if json.Unmarshal(value, &r) != nil || len(r.Removed) > maxRemoved {
		return Roster{}, errFormat
	}
	r.Names = union(r.Names)
	return r, nil
}

// union returns the sorted names of several lists, each once.
func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

func has(sorted []string, name string) bool {
	_, isFound := slices.BinarySearch(sorted, name)
	return isFound
}

// without returns the names that a sorted list lacks.
func without(names, sorted []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return has(sorted, name) })
}

// within returns the names that a sorted list has.
func within(names, sorted []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !has(sorted, name) })
}

// namesOf returns the sorted names of the stores, each once.
func namesOf(stores []Store) (names []string) {
	for i := range stores {
		names = append(names, stores[i].Name)
	}
	return union(names)
}

// listedBy returns the sorted names that the programs of the stores list as members.
func listedBy(stores []Store) (names []string) {
	for i := range stores {
		if !slices.Equal(stores[i].Members, names) { // usually all lists are equal
			names = union(names, stores[i].Members)
		}
	}
	return names
}

// expected returns the sorted names of the roster, and the listed ones that no operator has removed.
func (l *Log) expected(listed []string) []string {
	return union(l.Roster.Names, without(listed, union(l.Roster.Removed)))
}

// FirstRoster returns the roster of a log that has none: all names that own or a report lists.
func (l *Log) FirstRoster(own []string) Roster {
	return Roster{Names: union(own, listedBy(l.reports()))}
}

// Members returns the sorted names that an operator can remove.
func (l *Log) Members() []string {
	if l.Born == 0 {
		return nil
	}
	return union(l.expected(listedBy(l.Stores)), l.refusedNames())
}

// FollowLists changes the roster as the reports call for. ok is false if it need not change.
func (l *Log) FollowLists(machine string) (t Transaction, ok bool) {
	next, ok := l.nextRoster()
	if !ok {
		return t, false
	}
	return l.setRoster(machine, next, without(l.Roster.Names, next.Names)), true
}

func (l *Log) nextRoster() (next Roster, ok bool) {
	if l.Born == 0 || l.BaseVersion == 0 { // an import writes the base last
		return Roster{}, false
	}
	if !l.HasRoster {
		next = l.FirstRoster(nil)
		return next, len(next.Names) > 0
	}
	reports := l.reports()
	listed := listedBy(reports)
	entering := within(readyNames(reports), listed)
	next = Roster{union(l.Roster.Names, entering), without(l.Roster.Removed, entering)}
	next.Names = without(next.Names, l.formerNames(next.Names, listed, reports))
	rest := within(next.Names, listed)
	if len(rest) < len(next.Names) && l.mayShrinkTo(rest, reports) {
		next.Names = rest
	}
	return next, !slices.Equal(next.Names, l.Roster.Names)
}

func readyNames(stores []Store) []string {
	return namesOf(slices.DeleteFunc(slices.Clone(stores), func(s Store) bool { return s.State != Ready }))
}

// mayShrinkTo reports whether the names that no report lists may leave. A minority of the roster can have outdated
// lists, and a brief entry may have listed any name.
func (l *Log) mayShrinkTo(rest []string, reports []Store) bool {
	running := within(namesOf(reports), l.Roster.Names)
	if len(running) < Majority(len(l.Roster.Names)) || slices.ContainsFunc(reports, Store.hasLostList) {
		return false
	}
	holders := namesOf(durableAmong(&l.Base, rest, reports))
	for _, s := range reports { // after a recovery, no store is ready before the absent names have left
		if s.State == Waiting && s.Mark.ID == l.Base.ID && s.Synced >= l.Base.Index && has(rest, s.Name) {
			holders = append(holders, s.Name)
		}
	}
	return len(union(holders)) >= max(Majority(len(rest)), min(l.Chosen(), len(rest)))
}

// Runs reports whether a store with a name has an entry.
func (l *Log) Runs(name string) bool { return has(namesOf(l.reports()), name) }

// ForcedWarning names the loss that a forced removal accepts.
const ForcedWarning = "the removed store may have the only copy of acknowledged writes; keep it"

// Remove takes the name of a stopped store out of the roster. Unless it is forced, another store must have the data.
// The warning names a loss that the removal accepts.
func (l *Log) Remove(machine, name string, isForced bool) (t Transaction, warning string, err error) {
	switch {
	case l.Born == 0 || l.BaseVersion == 0:
		return t, "", errNoLog
	case l.Runs(name):
		return t, "", Pending("its store runs; stop that program first")
	case !has(l.Members(), name):
		return t, "", fmt.Errorf("it has no such member; its members are [%s]", quoted(l.Members()))
	}
	warning, err = l.mayGiveUp(len(without(l.Roster.Names, []string{name})))
	if err != nil && !isForced {
		return t, "", err
	}
	if err != nil {
		warning = ForcedWarning
	}
	return l.Drop(machine, name), warning, nil
}

// Drop is Remove without its conditions.
func (l *Log) Drop(machine, name string) Transaction {
	old := l.Roster
	if !l.HasRoster {
		old = l.FirstRoster(nil)
	}
	gone := []string{name}
	removed := append(without(old.Removed, gone), name)
	next := Roster{without(old.Names, gone), removed[max(len(removed)-maxRemoved, 0):]}
	return l.setRoster(machine, next, gone)
}

// countsAll reports whether stores outside the roster count as copies, too.
func (l *Log) countsAll() bool { return !l.HasRoster || l.Base.Copies > len(l.Roster.Names) }

// Holders returns the stores that count as copies of the base, with the highest synced index first.
func (l *Log) Holders(stores []Store) []Store {
	if l.countsAll() {
		return Durable(&l.Base, stores)
	}
	return durableAmong(&l.Base, l.Roster.Names, stores)
}

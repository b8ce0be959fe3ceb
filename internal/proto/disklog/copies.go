// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"evensong/internal/proto/update"
)

// CopiesKey has the number of copies that an operator has chosen, or zero for a majority of the roster. Exports keep
// it. It has ten decimal digits, so that a change succeeds in full data. Logs of release 0.8.0 lack it.
const CopiesKey = "!copies"

// Majority returns the default number of copies for so many members.
func Majority(members int) int { return members/2 + 1 }

func writeChoice(machine string, copies int) update.Write {
	return Put(machine, CopiesKey, fmt.Appendf(nil, "%010d", copies))
}

func parseChoice(value []byte) (int, error) {
	copies, err := strconv.ParseUint(string(value), 10, 31)
	if err != nil {
		return 0, errFormat
	}
	return int(copies), nil
}

// setsCopies reports whether the program has a number in DiskConfig.Copies. A program of release 0.8.0 shows that only
// if the number is not the majority of its list.
func (s Store) setsCopies() bool {
	isDefault := s.Copies == 0 || s.hasLostList() || (len(s.Members) > 0 && s.Copies == Majority(len(s.Members)))
	return s.ChoosesCopies || !isDefault
}

// Chosen returns the number of copies that an operator has chosen, or zero if they follow the roster. Release 0.8.0
// changes only the base, so a number there that is not the default is a choice, too.
func (l *Log) Chosen() int {
	isOther := l.HasRoster && l.Base.Copies != Majority(len(l.Roster.Names))
	if l.choice != 0 || isOther || (!l.hasChoice && slices.ContainsFunc(l.Stores, Store.setsCopies)) {
		return max(l.choice, l.Base.Copies)
	}
	return 0
}

// copiesFor returns the copies for the next roster.
func (l *Log) copiesFor(next Roster) int {
	if chosen := l.Chosen(); chosen != 0 || (!l.HasRoster && !l.hasChoice) {
		return max(chosen, l.Base.Copies)
	}
	return Majority(len(next.Names))
}

// firstCopies returns the copies of a new log. It is zero if no program asks for any.
func (l *Log) firstCopies(r Roster) (copies int) {
	for _, s := range l.Stores {
		copies = max(copies, s.Copies)
		if len(s.Members) > 0 && !s.setsCopies() {
			copies = max(copies, Majority(len(r.Names)))
		}
	}
	return copies
}

// FirstChoice returns the write of CopiesKey for a new log with a base.
func (l *Log) FirstChoice(machine string, base *Base) update.Write {
	if slices.ContainsFunc(l.Stores, Store.setsCopies) {
		return writeChoice(machine, base.Copies)
	}
	return writeChoice(machine, 0)
}

// KeepChoice stores a choice that only the base or a program shows, and raises copies that release 0.8.0 has lowered.
// ok is false if neither is needed.
func (l *Log) KeepChoice(machine string) (t Transaction, ok bool) {
	chosen := l.Chosen()
	if l.Born == 0 || l.BaseVersion == 0 || chosen == 0 || (l.choice == chosen && l.Base.Copies == chosen) {
		return t, false
	}
	t = l.withCopies(machine, chosen)
	t.Writes = append(t.Writes, writeChoice(machine, chosen))
	return t, true
}

// SetCopies chooses the number of copies, which must not exceed the number of running stores. Zero returns to a
// majority of the roster.
func (l *Log) SetCopies(machine string, choice int) (Transaction, error) {
	copies, majority := choice, Majority(len(l.Roster.Names))
	if choice == 0 {
		copies = majority
	}
	switch running := len(l.Stores); {
	case l.Born == 0 || l.BaseVersion == 0:
		return Transaction{}, errNoLog
	case running == 0:
		return Transaction{}, errors.New("no store runs; start the members first")
	case choice == 0 && !l.HasRoster:
		return Transaction{}, errors.New("it has no roster; start a program that lists its members")
	case choice < 0 || choice > running:
		return Transaction{}, fmt.Errorf("%d stores run, so use 1 to %d copies, and not %d", running, running, choice)
	}
	t := l.withCopies(machine, copies)
	if l.hasChoice || copies == majority { // otherwise KeepChoice adds the key, so that full data cannot refuse this
		t.Writes = append(t.Writes, writeChoice(machine, choice))
	}
	return t, nil
}

func (l *Log) withCopies(machine string, copies int) Transaction {
	base := l.Base
	base.Copies = copies
	return Transaction{l.SameBase(machine), base.Writes(machine, l.BasePosition)}
}

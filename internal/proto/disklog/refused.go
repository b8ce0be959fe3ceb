// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"maps"
	"slices"

	"evensong/internal/proto/update"
)

// A refused store has no entry, and its program may have ended. So the program leaves a lasting note for operators.
// No decision depends on it.

const (
	// refusedKey and the name of a member is the key of such a note. Its value is forkNote, or empty.
	refusedKey = "!refused/"
	forkNote   = "fork"
	// maxRefused bounds the notes of a log. A further refusal shows only in its program's log.
	maxRefused = 32
)

type refusalNote struct {
	isFork  bool
	written uint64 // version of the note
}

func (l *Log) refusedNames() []string { return slices.Sorted(maps.Keys(l.refused)) }

// NoteRefusal returns the note that the store of a member is refused. ok is false if none is needed.
func (l *Log) NoteRefusal(machine, name string, isFork bool) (t Transaction, ok bool) {
	old, isKnown := l.refused[name]
	var value []byte
	if isFork {
		value = []byte(forkNote)
	}
	t.Checks = []update.Check{HasVersion(machine, update.BornKey, l.Born)}
	t.Writes = []update.Write{Put(machine, refusedKey+name, value)}
	if isKnown {
		return t, old.isFork != isFork
	}
	return t, l.Born != 0 && len(l.refused) < maxRefused
}

// ClearRefusals deletes the notes of the members that have since opened a store. ok is false if there are none.
func (l *Log) ClearRefusals(machine string) (t Transaction, ok bool) {
	for _, name := range l.refusedNames() {
		written := l.refused[name].written
		isNewer := func(s Store) bool { return s.Name == name && s.Written > written }
		if slices.ContainsFunc(l.reports(), isNewer) {
			t.Checks = append(t.Checks, HasVersion(machine, refusedKey+name, written))
			t.Writes = append(t.Writes, remove(machine, refusedKey+name))
		}
	}
	return t, t.Writes != nil
}

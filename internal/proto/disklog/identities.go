// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"encoding/json"
	"maps"
	"slices"

	"evensong/internal/proto/update"
)

// identitiesKey has the last ready store of each name on the roster, in JSON. An import drops it.
const identitiesKey = "!identities"

// An identity outlasts the entry of a store.
type identity struct {
	ID     uint64 `json:"id"`
	Daemon string `json:"daemon,omitempty"` // see Store.Daemon
	// Term is the last one in which the store has reported that it is ready. Programs of release 0.8.0 note none.
	Term uint64 `json:"term,omitempty"`
}

func parseIdentities(value []byte) (all map[string]identity, err error) {
	if json.Unmarshal(value, &all) != nil {
		return nil, errFormat
	}
	return all, nil
}

// NoteIdentities records the stores of the roster. ok is false if they are recorded.
func (l *Log) NoteIdentities(machine string) (t Transaction, ok bool) {
	next := map[string]identity{}
	for _, name := range l.Roster.Names {
		if known, isKnown := l.identities[name]; isKnown {
			next[name] = known
		}
	}
	for _, s := range l.reports() {
		if s.State == Ready && has(l.Roster.Names, s.Name) {
			known := identity{s.ID, s.Daemon, l.termOf(s.ID)}
			if s.Written > l.termsVersion { // an older entry may be from before a rollback
				known.Term = l.Term()
			}
			next[s.Name] = known
		}
	}
	if maps.Equal(next, l.identities) {
		return t, false
	}
	value, _ := json.Marshal(next) // it has only numbers and strings
	return Transaction{l.SameBase(machine), []update.Write{Put(machine, identitiesKey, value)}}, true
}

// termOf returns the recorded term of a store, or zero.
func (l *Log) termOf(id uint64) uint64 {
	for _, name := range l.Roster.Names {
		if known := l.identities[name]; known.ID == id {
			return known.Term
		}
	}
	return 0
}

// formerNames returns the sorted names of the roster whose stores are among the members under other names. A single
// member of release 0.8.0 has no identity, and its name often changes with its container. So it counts as renamed once
// no program lists it.
func (l *Log) formerNames(members, listed []string, reports []Store) []string {
	return slices.DeleteFunc(without(l.Roster.Names, namesOf(reports)), func(name string) bool {
		known, isKnown := l.identities[name]
		isSingle := !isKnown && len(l.Roster.Names) == 1 && !has(listed, name)
		return !slices.ContainsFunc(reports, func(s Store) bool {
			return (s.ID == known.ID || isSingle) && s.State == Ready && has(members, s.Name)
		})
	})
}

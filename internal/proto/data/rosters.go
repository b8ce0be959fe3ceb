// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"
	"strings"

	"evensong/internal/proto/binfmt"
)

// A roster is the map of a lock, an election or a split. Each program that takes part has an ephemeral entry there,
// and the lowest version holds the lock. A permanent entry would hold it forever. A deleted entry would let the next
// holder begin while the last one still works. So with rules 2, only its own session can write or delete an entry.

// The names of rosters begin with these.
const (
	LockPrefix  = "lock:"
	LeadPrefix  = "lead:"
	SplitPrefix = "split:"
)

// BrokenPrefix begins the key of an entry that stands in for a broken one: see WriteBreak.
const BrokenPrefix = "!broken/"

// IsRoster reports whether a map belongs to a lock, an election or a split.
func IsRoster(name string) bool { return isRoster([]byte(name)) }

func isRoster(name []byte) bool { return hasHolder(name) || bytes.HasPrefix(name, []byte(SplitPrefix)) }

// HasHolder reports whether a map belongs to a lock or an election.
func HasHolder(name string) bool { return hasHolder([]byte(name)) }

func hasHolder(name []byte) bool {
	return bytes.HasPrefix(name, []byte(LockPrefix)) || bytes.HasPrefix(name, []byte(LeadPrefix))
}

// Refusal returns why the locks or the roles refuse an operation in this state, and what to do; empty: they do not.
func (s *State) Refusal(update []byte) string {
	u, err := parse(update)
	if err != nil {
		return ""
	}
	return s.whyRefused(&u)
}

// whyRefused explains the outcome Refused.
func (s *State) whyRefused(u *update) string {
	denial := s.denial(u)
	if denial != nil {
		return DenialText(denial)
	}
	return s.refusal(u)
}

func (s *State) refusal(u *update) string {
	switch u.verb {
	case verbPut, verbSwap:
		if isRoster(u.object) {
			return s.refusalOf(u, &write{do: WritePut, kind: Map, object: u.object, key: u.key})
		}
	case verbDelete, verbRemove:
		return s.refusalOf(u, &write{do: WriteDelete, kind: Map, object: u.object, key: u.key})
	case verbTransact:
		r := binfmt.Reader{Rest: u.value}
		for range skipChecks(&r) {
			var w write
			w.read(&r)
			if r.Short {
				break
			}
			why := s.refusalOf(u, &w)
			if why != "" {
				return why
			}
		}
	default:
	}
	return ""
}

// refusalOf returns why a write is refused; empty: it is not.
func (s *State) refusalOf(u *update, w *write) string {
	switch {
	case w.do == WriteDeleteRange:
		return s.refusalOfRange(rangeOf(u, w))
	case w.kind != Map || w.do == WriteBreak || !isRoster(w.object):
		return ""
	case w.do == WritePut || w.do == WriteExpiring:
		return fmt.Sprintf("%q belongs to a lock, an election or a split, and takes only the entries of running programs; "+
			"use \"evensong lock\" or \"evensong elect\", or another name for the map", w.object)
	}
	o, _ := s.find(u.space, w.object, Map)
	if o == nil || o.kind != Map {
		return ""
	}
	e := o.entries.get(o.entries.find(w.key))
	if e.isPermanent() || e.client == u.client && e.lease == 0 {
		return ""
	}
	return whyHeld(o)
}

// refusalOfRange returns why the delete of a range is refused; empty: it is not.
func (s *State) refusalOfRange(r *Range) (why string) {
	for _, o := range s.objectsIn(r) {
		if o.kind == Log && r.Object == "" {
			return fmt.Sprintf("the space has the state machine %q; stop its programs, and delete it first with "+
				"\"evensong kv delete --machine\"", o.name)
		}
		if o.kind == Map && IsRoster(o.name) {
			r.scan(o, func(e entry) bool {
				if !e.isPermanent() {
					why = whyHeld(o)
				}
				return why == ""
			})
		}
		if why != "" {
			break
		}
	}
	return why
}

func whyHeld(o *object) string {
	why := fmt.Sprintf("%q has an entry that ends with its program; end that program", o.name)
	switch {
	case strings.HasPrefix(o.name, LockPrefix):
		why += `, or use "evensong lock --break". "evensong locks" names it`
	case strings.HasPrefix(o.name, LeadPrefix):
		why += `, or use "evensong elect --break". "evensong locks" names it`
	}
	return why
}

// breakEntry takes an entry of a lock or an election from its program. A program that is cut off learns that only
// when its session's lease ends. Until then, another entry with the same version keeps the next holder waiting.
func (s *State) breakEntry(o *object, key []byte) {
	held := o.entries.get(o.entries.find(key))
	if held.client == 0 {
		return
	}
	longest := s.SessionLease().Longest
	ttl := longest + longest/10 // by the slowest clock
	e := entry{
		key: fmt.Appendf(nil, "%s%x", BrokenPrefix, held.version), value: bytes.Clone(held.value), version: held.version,
		lease: s.grant(o.space, uint64(ttl.Milliseconds())),
	}
	p := o.entries.find(e.key)
	old := o.entries.get(p)
	s.remember(o, e.key, p)
	s.put(o, p, &old, &e)
	s.remember(o, key, o.entries.find(key))
	s.deleteKey(o, key) // last, because programs of 0.1.0 take their position from the last change
}

// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"
	"strings"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// A roster is the map of a lock, an election or a split. Each program that takes part has an ephemeral entry there,
// and the lowest version holds the lock. A permanent entry would hold it forever. A deleted entry would let the next
// holder begin while the last one still works. So only its own session can write or delete an entry.

// Refusal returns why the locks or the roles refuse an operation in this state, and what to do; empty: they do not.
func (s *State) Refusal(encoded []byte) string {
	u, err := update.Parse(encoded)
	if err != nil {
		return ""
	}
	return s.whyRefused(&u)
}

// whyRefused explains the outcome Refused.
func (s *State) whyRefused(u *update.Parsed) string {
	denial := s.denial(u)
	if denial != nil {
		return DenialText(denial)
	}
	return s.refusal(u)
}

func (s *State) refusal(u *update.Parsed) string {
	switch u.Verb {
	case update.VerbPut, update.VerbSwap:
		if update.IsRosterName(u.Object) {
			return s.refusalOf(u, &update.ParsedWrite{Do: update.WritePut, Kind: update.Map, Object: u.Object,
				Key: u.Key})
		}
	case update.VerbDelete, update.VerbRemove:
		return s.refusalOf(u, &update.ParsedWrite{Do: update.WriteDelete, Kind: update.Map, Object: u.Object,
			Key: u.Key})
	case update.VerbTransact:
		r := binfmt.Reader{Rest: u.Value}
		for range update.SkipChecks(&r) {
			var w update.ParsedWrite
			w.Read(&r)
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
func (s *State) refusalOf(u *update.Parsed, w *update.ParsedWrite) string {
	switch {
	case w.Do == update.WriteDeleteRange:
		return s.refusalOfRange(rangeOf(u, w))
	case w.Kind != update.Map || w.Do == update.WriteBreak || !update.IsRosterName(w.Object):
		return ""
	case w.Do == update.WritePut || w.Do == update.WriteExpiring:
		return s.Reader.Sprintf("%q belongs to a lock, an election or a split, and takes only the entries of "+
			"running programs; use %s, or another name for the map",
			w.Object, advice.Command(`"evensong lock" or "evensong elect"`))
	}
	o, _ := s.find(u.Space, w.Object, update.Map)
	if o == nil || o.kind != update.Map {
		return ""
	}
	e := o.entries.Get(o.entries.Find(w.Key))
	if e.IsPermanent() || (e.Client == u.Client && e.Lease == 0) {
		return ""
	}
	return s.whyHeld(o)
}

// refusalOfRange returns why the delete of a range is refused; empty: it is not.
func (s *State) refusalOfRange(r *Range) (why string) {
	for _, o := range s.objectsIn(r) {
		if o.kind == update.Log && r.Object == "" {
			return s.Reader.Sprintf("the space has the state machine %q; stop its programs, and delete it first "+
				"with %s", o.name, advice.Command(`"evensong kv delete --machine"`))
		}
		if o.kind == update.Map && update.IsRoster(o.name) {
			r.scan(o, func(e btree.Entry) bool {
				if !e.IsPermanent() {
					why = s.whyHeld(o)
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

func (s *State) whyHeld(o *object) string {
	why := fmt.Sprintf("%q has an entry that ends with its program; end that program", o.name)
	switch {
	case strings.HasPrefix(o.name, update.LockPrefix):
		why += ", or use " + advice.Command(`"evensong lock --break". "evensong locks" names it`).For(s.Reader)
	case strings.HasPrefix(o.name, update.LeadPrefix):
		why += ", or use " + advice.Command(`"evensong elect --break". "evensong locks" names it`).For(s.Reader)
	}
	return why
}

// breakEntry takes an entry of a lock or an election from its program. A program that is cut off learns that only
// when its session's lease ends. Until then, another entry with the same version keeps the next holder waiting.
func (s *State) breakEntry(o *object, key []byte) {
	held := o.entries.Get(o.entries.Find(key))
	if held.Client == 0 {
		return
	}
	longest := s.SessionLease().Longest
	ttl := longest + longest/10 // by the slowest clock
	e := btree.Entry{
		Key: fmt.Appendf(nil, "%s%x", update.BrokenPrefix, held.Version), Value: bytes.Clone(held.Value), Version: held.Version,
		Lease: s.grant(o.space, uint64(ttl.Milliseconds())),
	}
	p := o.entries.Find(e.Key)
	old := o.entries.Get(p)
	s.remember(o, e.Key, p)
	s.put(o, p, &old, &e)
	s.remember(o, key, o.entries.Find(key))
	s.deleteKey(o, key) // the order of the changes is frozen
}

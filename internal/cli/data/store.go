// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"evensong/internal/cli"
	"evensong/internal/cli/amount"
	"evensong/internal/cli/kv"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
)

// The keys of etcd's clients keep their numbers if the import finds their map empty. In any case, the first update
// lifts the revision of the store above that of the file and the clock.

// batchBytes bounds the lines of one update, unless it has only one. Other updates wait meanwhile.
const batchBytes = 256 << 10

// storeFile is the part of a file that only the store of etcd's clients has.
type storeFile struct {
	revision int64 // zero: the space has ordinary maps
	leases   []datajson.Line
	leaseAt  map[int64]int // index in leases, by ID
}

// storeFound describes the store before an import.
type storeFound struct {
	keys     int
	imported int // keys that are in the file, with the same numbers
	leases   map[int64]bool
}

func (f *storeFile) add(l *datajson.Line) error {
	_, twice := f.leaseAt[l.Lease]
	switch {
	case l.Revision != 0 && f.revision != 0:
		return errors.New("duplicate revision")
	case l.Revision != 0:
		f.revision = l.Revision
	case twice:
		return fmt.Errorf("duplicate lease %016x", uint64(l.Lease))
	default:
		f.leaseAt[l.Lease], f.leases = len(f.leases), append(f.leases, *l)
	}
	return nil
}

// fit checks the lines of the store. For another space, it turns them into ordinary entries.
func (s *space) fit() error {
	isStore := s.name == store.StoreSpace && s.revision != 0
	if isStore && store.Lifted(s.revision, 0) > store.MaxLift {
		return fmt.Errorf("its revision %d is too high, because revisions must stay below 2^53; lower the revisions "+
			"in the file, and add --edited", s.revision)
	}
	for i := range s.lines {
		l := &s.lines[i]
		at, granted := s.leaseAt[l.Lease]
		switch {
		case l.Lease != 0 && !granted:
			return fmt.Errorf("%.100s has the lease %016x, which the file lacks", name(l), uint64(l.Lease))
		case l.Mod > s.revision:
			return fmt.Errorf(`the "mod_revision" of %.100s is above the "revision" of the file`, name(l))
		case isStore:
		case l.NeedsStore():
			return fmt.Errorf("%.100s has a binary key, a key above 1 KiB or a value above 1 MiB; "+
				"that needs the space %q, and a line with its revision", name(l), store.StoreSpace)
		case granted:
			l.TTL, l.StoreFields = s.leases[at].TTL, datajson.StoreFields{}
		}
	}
	if !isStore {
		s.storeFile = storeFile{}
	}
	return nil
}

// inStore reports whether an entry goes into the store.
func (s *space) inStore(l *datajson.Line) bool { return s.revision != 0 && l.Map == store.StoreMap }

// observe notes a line of the space.
func (r *restore) observe(l *datajson.Line) {
	switch {
	case l.Granted != 0:
		r.before.leases[l.Lease] = true
	case r.inStore(l):
		r.before.keys++
		i, ok := r.index[entryOf(l)]
		if ok && (r.lines[i].StoreFields == l.StoreFields || r.lines[i].Mod == 0) {
			r.before.imported++
		}
	}
}

// keepsNumbers reports whether the map is empty, or has only keys from an earlier import of this file.
func (r *restore) keepsNumbers() bool {
	b := &r.before
	isDifferent := func(i int) bool { return r.inStore(&r.lines[i]) }
	return b.keys == b.imported && !slices.ContainsFunc(r.differ, isDifferent)
}

// hasKeys reports whether the file has etcd's keys for the space, with or without their revision.
func (s *space) hasKeys() bool {
	return s.revision != 0 || s.name == store.StoreSpace && s.kinds[store.StoreMap] == "map"
}

// liftedRevision returns the revision to which an import lifts the store; zero: neither the file nor the space has one.
func (s *space) liftedRevision(ctx context.Context, t Target) (int64, error) {
	if s.name != store.StoreSpace {
		return 0, nil
	}
	if s.revision == 0 {
		a, err := t.Ask(ctx, datajson.Request{Do: datajson.DoList, Space: s.name, Map: store.StoreMap, Limit: 1})
		switch {
		case a.Revision != 0:
		case a.Outcome == datajson.WrongKind:
			return 0, nil
		default:
			return 0, err
		}
	}
	a, err := t.Ask(ctx, datajson.Request{Do: datajson.DoStatus})
	if err != nil {
		return 0, err
	}
	clock := cmp.Or(a.Clock, uint64(time.Now().UnixMicro())) // a daemon of 0.2.0 does not send its clock
	if clock > store.MaxLift {
		return 0, fail(cli.ExitRefused, "revisions follow the clock, which shows the year %d, "+
			"and must stay below 2^53; set the clock", time.UnixMicro(int64(clock)).Year())
	}
	return store.Lifted(s.revision, clock), nil
}

// writeStore writes the leases and keys of etcd's clients.
func (r *restore) writeStore(ctx context.Context, t Target, replace bool) error {
	if r.lifted == 0 {
		return nil
	}
	var lines []*datajson.Line
	for i := range r.leases {
		if !r.before.leases[r.leases[i].Lease] {
			lines = append(lines, &r.leases[i])
		}
	}
	r.granted = len(lines)
	for i := range r.lines {
		if r.inStore(&r.lines[i]) && r.present[i] != same {
			lines = append(lines, &r.lines[i])
		}
	}
	slices.SortStableFunc(lines, func(a, b *datajson.Line) int { return cmp.Compare(a.Key, b.Key) }) // leases first
	q := datajson.Request{Do: datajson.DoImport, Space: r.name, Map: store.StoreMap, Revision: r.lifted}
	if len(lines) == 0 || !r.keepsNumbers() {
		a, err := t.Ask(ctx, q)
		if err != nil {
			return err
		}
		r.after = a.Revision
		q.Revision = 0
		q.Replace = replace
	}
	sent := map[*byte][]*datajson.Line{} // by the beginning of their text
	requests := func(yield func(datajson.Request) bool) {
		for batch, text := range batches(lines) {
			q.Lines, sent[&text[0]] = text, batch
			if !yield(q) {
				return
			}
		}
	}
	return t.AskAll(ctx, requests, func(q *datajson.Request, a *datajson.Answer) error {
		defer delete(sent, &q.Lines[0])
		return r.countBatch(sent[&q.Lines[0]], a)
	})
}

// batches yields the lines of each update, with their text.
func batches(lines []*datajson.Line) iter.Seq2[[]*datajson.Line, []byte] {
	return func(yield func([]*datajson.Line, []byte) bool) {
		for len(lines) > 0 {
			text, n := lines[0].Append(nil), 1
			most := min(len(lines), store.MaxImported)
			for ; n < most && len(text)+len(lines[n].Key)+len(lines[n].Value) < batchBytes; n++ {
				text = lines[n].Append(text)
			}
			if !yield(lines[:n], text) {
				return
			}
			lines = lines[n:]
		}
	}
}

// countBatch takes the answer to an update. It names the keys that another program has written first.
func (r *restore) countBatch(batch []*datajson.Line, a *datajson.Answer) error {
	if a.Outcome != datajson.Done {
		return kv.Outcome(a)
	}
	r.after = a.Revision
	for _, l := range batch {
		switch {
		case !l.IsEntry():
		case len(a.Entries) > 0 && a.Entries[0].AnyKey() == l.Key:
			r.late, a.Entries = append(r.late, name(l)), a.Entries[1:]
		case r.present[r.index[entryOf(l)]] == different:
			r.replaced++
			fallthrough
		default:
			r.written++
		}
	}
	return nil
}

// storeSummary describes the revisions and leases after the import.
func (r *restore) storeSummary() (text string) {
	if r.granted > 0 {
		text = "; granted " + amount.Of(r.granted, "lease")
	}
	switch {
	case r.lifted == 0:
		return text
	case r.revision == 0, r.written == 0:
	case r.keepsNumbers():
		text += "; etcd's keys keep their revisions"
	default:
		text += "; the imported keys have new revisions, because their map was not empty"
	}
	return fmt.Sprintf("%s; the store has revision %d", text, r.after)
}

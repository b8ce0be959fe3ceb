// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/dataclient"
)

// The keys of etcd's clients keep their numbers if the import finds their map empty. In any case, the first update
// raises the revision of the store above that of the file: see revisions.go.

// batchBytes bounds the lines of one update, unless it has only one. Other updates wait meanwhile.
const batchBytes = 256 << 10

// storeFile is the part of a file that only the store of etcd's clients has.
type storeFile struct {
	revision int64 // zero: the space has ordinary maps
	leases   []store.LeaseInfo
	leaseAt  map[int64]int // index in leases, by ID
	numbers  *table        // new revisions: see renumber. nil: the keys have those of the file

	needsStore   string // names the first entry that no other map can take
	largest      string // names the entry with the largest value
	largestBytes int
	other        string // names the entry with the largest value outside the map of the store
	otherBytes   int
	leasesLeft   map[int64]time.Duration // not nil: the space is not the store, and these become times to live
}

// storeFound describes the store before an import.
type storeFound struct {
	keys     int
	imported int // keys that are in the file, with the same values and numbers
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
		f.leaseAt[l.Lease] = len(f.leases)
		f.leases = append(f.leases, store.LeaseInfo{ID: l.Lease, TTL: l.Granted, Left: l.TTL})
	}
	return nil
}

// noteEntry checks an entry of the table against the leases and the revision, when the file has ended.
func (s *space) noteEntry(l *datajson.Line) error {
	_, granted := s.leaseAt[l.Lease]
	switch {
	case l.Lease != 0 && !granted:
		return fmt.Errorf("%.100s has the lease %016x, which the file lacks", name(l), uint64(l.Lease))
	case l.Mod > s.revision:
		return fmt.Errorf(`the "mod_revision" of %.100s is above the "revision" of the file`, name(l))
	case s.needsStore == "" && l.NeedsStore():
		s.needsStore = name(l)
	}
	isKey := objectOf(l) == update.StoreMap
	switch {
	case isKey && len(l.Value) > s.largestBytes:
		s.largest, s.largestBytes = name(l), len(l.Value)
	case !isKey && len(l.Value) > s.otherBytes:
		s.other, s.otherBytes = name(l), len(l.Value)
	}
	if isKey {
		s.storeMap = kindOf(l)
	}
	return checkSize(l.Key, len(l.Value))
}

// fit turns the keys of the store into ordinary entries, if they go to another space.
func (s *space) fit() error {
	if s.name == update.StoreSpace && s.revision != 0 {
		return nil
	}
	if s.needsStore != "" {
		return fmt.Errorf("%.100s has a binary key, or a key above 1 KiB; "+
			"that needs the space %q, and a line with its revision", s.needsStore, update.StoreSpace)
	}
	left := map[int64]time.Duration{}
	for _, l := range s.leases {
		left[l.ID] = l.Left
	}
	if s.largestBytes > s.otherBytes {
		s.other, s.otherBytes = s.largest, s.largestBytes
	}
	s.storeFile = storeFile{leasesLeft: left, other: s.other, otherBytes: s.otherBytes}
	return nil
}

// convert applies the results of fit and renumber to an entry of the table.
func (s *space) convert(l *datajson.Line, numbers *cursor) error {
	if l.Lease != 0 && s.leasesLeft != nil {
		l.TTL = s.leasesLeft[l.Lease]
		l.StoreFields = datajson.StoreFields{}
	}
	if l.Mod == 0 || numbers == nil {
		return nil
	}
	return readNumbers(numbers, &l.Create, &l.Mod)
}

// inStore reports whether an entry goes into the store.
func (s *space) inStore(l *datajson.Line) bool { return s.revision != 0 && l.Map == update.StoreMap }

// observe notes a line of the space.
func (r *restore) observe(l *datajson.Line) {
	switch {
	case l.Granted != 0:
		r.before.leases[l.Lease] = true
	case r.inStore(l):
		r.before.keys++
	}
}

// keepsNumbers reports whether the map is empty, or has only keys from an earlier import of this file.
func (r *restore) keepsNumbers() bool { return r.before.keys == r.before.imported }

// hasKeys reports whether the file has etcd's keys for the space, with or without their revision.
func (s *space) hasKeys() bool {
	return s.revision != 0 || (s.name == update.StoreSpace && s.storeMap == kindMap)
}

// writeStore writes the leases and keys of etcd's clients.
func (r *restore) writeStore(ctx context.Context, t Target, replace bool) error {
	if r.lifted == 0 {
		return nil
	}
	for _, l := range r.leases {
		if !r.before.leases[l.ID] {
			r.granted++
		}
	}
	q := datajson.Request{Do: datajson.DoImport, Space: r.name, Map: update.StoreMap, Revision: r.lifted}
	isComplete := r.granted+r.keysToWrite == 0
	if isComplete || !r.keepsNumbers() {
		a, err := t.Ask(ctx, q)
		r.after = a.Revision
		if err != nil || isComplete {
			return err
		}
		q.Revision = 0
		q.Replace = replace
	}
	sent := map[*byte]*batch{} // by the beginning of their text
	produce := func(send func(datajson.Request) error) error {
		return r.eachBatch(ctx, func(b *batch) error {
			q.Lines = b.text
			sent[&b.text[0]] = b
			return send(q)
		})
	}
	return askEach(ctx, t, produce, func(q *datajson.Request, a *datajson.Answer) error {
		defer delete(sent, &q.Lines[0])
		return r.countBatch(sent[&q.Lines[0]], a)
	})
}

// A batch has the lines of one update.
type batch struct {
	text  []byte
	lines int
	keys  []batchKey
}

type batchKey struct {
	key string
	is  state
}

// eachBatch calls visit for each update. The leases come first.
func (r *restore) eachBatch(ctx context.Context, visit func(*batch) error) error {
	b := &batch{}
	add := func(l *datajson.Line, is state) (err error) {
		isFull := b.lines == store.MaxImported || len(b.text)+len(l.Key)+len(l.Value) >= batchBytes
		if isFull && b.lines > 0 {
			err = visit(b)
			b = &batch{}
		}
		b.text = l.Append(b.text)
		b.lines++
		if l.IsEntry() {
			b.keys = append(b.keys, batchKey{l.Key, is})
		}
		return err
	}
	var err error
	for i := 0; i < len(r.leases) && err == nil; i++ {
		if !r.before.leases[r.leases[i].ID] {
			err = add(new(datajson.LeaseLine(r.leases[i])), absent)
		}
	}
	if err != nil {
		return err
	}
	err = r.eachChange(ctx, func(c *change) error {
		if !r.inStore(&c.Line) {
			return nil
		}
		return add(&c.Line, c.is)
	})
	if err != nil {
		return err
	}
	return visit(b)
}

// countBatch takes the answer to an update. It names the keys that another program has written first.
func (r *restore) countBatch(b *batch, a *datajson.Answer) error {
	if a.Outcome != datajson.Done {
		return dataclient.Outcome(a)
	}
	r.after = a.Revision
	for _, k := range b.keys {
		switch {
		case len(a.Entries) > 0 && a.Entries[0].AnyKey() == k.key:
			r.late.add(name(&datajson.Line{Map: update.StoreMap, Key: k.key}))
			a.Entries = a.Entries[1:]
		case k.is == different:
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
	case r.numbers != nil:
		text += "; etcd's keys have new revisions, in their old order"
	case r.keepsNumbers():
		text += "; etcd's keys keep their revisions"
	default:
		text += "; the imported keys have new revisions, because their map was not empty"
	}
	return fmt.Sprintf("%s; the store has revision %d", text, r.after)
}

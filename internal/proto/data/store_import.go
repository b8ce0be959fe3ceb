// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// An export has the keys of the store with their numbers, and the granted leases. An import brings them back in several
// updates, with or without these numbers.
//
//	import   6 · revision · replace 1 · leases · for each: id · time to live · time left, in milliseconds
//	           · keys · for each: key · value · create · mod · puts · lease · milliseconds

const (
	// MaxImported bounds the keys and leases of one update. Copies can take so many changes at once.
	MaxImported = update.MaxWrites
	// MaxRevision bounds the revision of an export, far below an overflow.
	MaxRevision = 1 << 61
)

// A StoredKey is a key in an export. Its Lease is a granted one.
type StoredKey struct {
	KeyValue
	TTL time.Duration // remaining time of a key without such a lease; zero: it is permanent
}

// An Import adds leases and keys to the store, and starts the store if necessary. Existing leases stay as they are.
type Import struct {
	// Revision zero makes ordinary puts, in one revision. Otherwise the keys keep their numbers, which must be lower.
	// The store then has at least this revision, and no history: no events could describe such keys.
	Revision int64
	Replace  bool // existing keys; only for ordinary puts
	Leases   []LeaseInfo
	Keys     []StoredKey // ascending; a key with the Mod zero gets new numbers
}

// Check returns why no daemon would apply the import; nil: it is valid.
func (m *Import) Check() error {
	switch {
	case m.Revision < 0 || m.Revision > 2*MaxRevision || m.Revision > 0 && m.Replace:
		return errors.New("the revision is out of range, or the import would replace keys with older numbers")
	case len(m.Leases)+len(m.Keys) > MaxImported:
		return fmt.Errorf("an import has at most %d keys and leases", MaxImported)
	}
	for _, l := range m.Leases {
		if l.ID == 0 || l.Left < time.Millisecond || l.Left > l.TTL || l.TTL > update.MaxTTL {
			return fmt.Errorf("the lease %x needs an ID, and a time left within its time to live", uint64(l.ID))
		}
	}
	for i := range m.Keys {
		switch k := &m.Keys[i]; {
		case len(k.Key) == 0 || len(k.Key) > MaxStoreKey || len(k.Value) > MaxLargeValue:
			return fmt.Errorf("a key has 1 to %d bytes, and a value at most %d", MaxStoreKey, MaxLargeValue)
		case i > 0 && bytes.Compare(m.Keys[i-1].Key, k.Key) >= 0:
			return fmt.Errorf("the key %.100q is out of order", k.Key)
		case k.TTL < 0 || k.TTL > update.MaxTTL || (k.TTL > 0 && k.Lease != 0):
			return fmt.Errorf("the key %.100q has a time to live that is out of range, or beside a lease", k.Key)
		case k.Create|k.Mod|k.Version != 0 && (min(k.Create, k.Version) < 1 || k.Create > k.Mod || k.Mod >= m.Revision):
			return fmt.Errorf("the numbers of the key %.100q do not fit the revision", k.Key)
		}
	}
	return nil
}

func (m *Import) append(b []byte) []byte {
	b = appendInts(append(appendInts(b, m.Revision), flags(m.Replace)), int64(len(m.Leases)))
	for _, l := range m.Leases {
		b = appendInts(b, l.ID, l.TTL.Milliseconds(), l.Left.Milliseconds())
	}
	b = appendInts(b, int64(len(m.Keys)))
	for i := range m.Keys {
		k := &m.Keys[i]
		b = appendInts(appendBytes(b, k.Key, k.Value), k.Create, k.Mod, k.Version, k.Lease, k.TTL.Milliseconds())
	}
	return b
}

func (r *storeReader) millis() time.Duration {
	n := r.int()
	r.demand(n >= 0 && n <= update.MaxTTL.Milliseconds())
	return time.Duration(n) * time.Millisecond
}

func (r *storeReader) imported() *Import {
	m := &Import{Revision: r.int(), Replace: r.Byte() != 0}
	for range min(r.count(), MaxImported+1) {
		m.Leases = append(m.Leases, LeaseInfo{ID: r.int(), TTL: r.millis(), Left: r.millis()})
	}
	for range min(r.count(), MaxImported+1) {
		kv := KeyValue{Key: r.bytes(), Value: r.bytes(), Create: r.int(), Mod: r.int(), Version: r.int()}
		kv.Lease = r.int()
		m.Keys = append(m.Keys, StoredKey{kv, r.millis()})
	}
	r.demand(m.Check() == nil)
	return m
}

// importStore applies an import. The KVs of the result name the existing keys that it has left alone.
func (s *State) importStore(m *Import, out *Result) error {
	st, sp := s.store, s.store.keys.space
	err := s.checkImport(m)
	if err != nil {
		return err
	}
	if m.Revision > 0 {
		// Skipping one revision puts the cursor of each watcher below the compaction.
		st.revision = max(st.revision+1, m.Revision-1)
	}
	for _, l := range m.Leases {
		if sp.lease(btree.LeaseID(l.ID)) == (lease{}) {
			s.grow(sp, leaseCost)
			ttl, left := uint64(l.TTL.Milliseconds()), uint64(l.Left.Milliseconds())
			s.addLease(sp, btree.LeaseID(l.ID), lease{ttl: ttl, deadline: s.deadline(left), granted: true})
		}
	}
	for i := range m.Keys {
		k := &m.Keys[i]
		p, old, e := s.importedEntry(k)
		switch {
		case old.Version != 0 && !m.Replace:
			out.KVs = append(out.KVs, KeyValue{Key: bytes.Clone(k.Key)})
		case k.TTL > 0:
			e.Lease = s.grant(sp, uint64(k.TTL.Milliseconds()))
			s.put(st.keys, p, &old, &e)
		case k.Lease == 0 || sp.lease(e.Lease).granted: // else the lease has ended meanwhile, and with it the key
			s.put(st.keys, p, &old, &e)
		}
	}
	if m.Revision > 0 {
		st.restart(st.revision + 1)
		s.mix(uint64(st.revision))
	}
	return nil
}

// checkImport returns why the store does not take an import, before anything changes.
func (s *State) checkImport(m *Import) error {
	o, growth := s.store.keys, 0
	for _, l := range m.Leases {
		switch old := o.space.lease(btree.LeaseID(l.ID)); {
		case old == (lease{}):
			growth += leaseCost
		case !old.granted:
			return ErrLeaseExists
		}
	}
	for i := range m.Keys {
		_, old, e := s.importedEntry(&m.Keys[i])
		if m.Keys[i].TTL > 0 {
			e.Lease = 1 // only its size counts here
		}
		if old.Version == 0 {
			growth += o.sizeOf(&e)
		} else if m.Replace {
			growth += o.sizeOf(&e) - o.sizeOf(&old)
		}
	}
	if growth > 0 && growth > s.Room() {
		return ErrFull
	}
	return nil
}

// importedEntry returns the place of a key, the entry there, and the new entry.
func (s *State) importedEntry(k *StoredKey) (p btree.Place, old, e btree.Entry) {
	p, old, e = s.entryFor(&Op{Keys: Keys{Key: k.Key}, Value: k.Value, Lease: k.Lease})
	e.Revisions = btree.Revisions{Create: k.Create, Mod: k.Mod, Puts: k.Version}
	if e.Value == nil {
		e.Value = []byte{} // in a Change, nil means deleted
	}
	return p, old, e
}

// HasStoreData reports whether an export of a space needs the revision of the store.
func (s *State) HasStoreData(space string) bool {
	return space == update.StoreSpace && s.store != nil &&
		s.store.keys.entries.Len()+s.store.keys.space.leases.Len() > 0
}

// ScanStore is ScanLasting for the map of the store.
func (s *State) ScanStore(from string, yield func(StoredKey) bool) {
	o := s.store.keys
	o.entries.From([]byte(from), func(e btree.Entry) bool {
		k := StoredKey{KeyValue: keyValueOf(&e)}
		if l := o.space.lease(e.Lease); e.Lease != 0 && !l.granted {
			k.Lease, k.TTL = 0, s.timeLeft(l)
		}
		return e.Client != 0 || yield(k)
	})
}

// ScanLeases yields the granted leases from an ID on, in the order of unsigned numbers. Left is rounded up to a tick.
func (s *State) ScanLeases(from int64, yield func(LeaseInfo) bool) {
	s.store.keys.space.leases.From(leaseKey(btree.LeaseID(from)), func(row btree.Entry) bool {
		l := readLease(row.Value)
		ttl := time.Duration(l.ttl) * time.Millisecond
		return !l.granted || yield(LeaseInfo{ID: int64(leaseIn(row.Key)), TTL: ttl, Left: s.timeLeft(l)})
	})
}

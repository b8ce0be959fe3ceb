// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"slices"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// The store is the data that etcd's clients see. It is an ordinary map with a history, so native programs copy and
// change it like any other. It begins when the first daemon announces a port for these clients, or with an import.
//
//	store.go          its start, its ports and its snapshot    store_history.go  revisions and their records
//	store_txn.go      transactions                             store_range.go    reads, also of the past
//	store_leases.go   leases that clients grant                store_update.go   the encoding of its updates
//	store_import.go   exports and imports                      store_lift.go     revisions follow the clock
//	store_events.go   events for watchers                      store_compact.go  compaction
//	store_auth*.go    users and roles                          store_rights.go   the rights of a caller

// Limits of the store. Native writes to its map keep MaxKey and MaxValue.
const (
	MaxStoreKey   = 1<<16 - 1 // the frames of copies have two bytes for its length
	MaxStoreValue = 3 << 19   // by default: see store_ceilings.go
	maxPorts      = 1024      // a further port takes the place of the first one
)

// A Store is the map of etcd's clients with its history. It belongs to its State, unless it is a view.
type Store struct {
	keys      *object
	id        uint64
	revision  int64
	compacted int64         // the history is complete from this revision on; -1: nothing is compacted
	requested Moment        // the last compaction of a client, or -1, and its next record to strip
	changes   uint32        // changes of keys in the present revision
	ports     []update.Port // sorted by name
	auth      *Auth         // nil: see noAuth
	isView    bool

	isGuarded     bool  // at least one port demands credentials
	othersCeiling int64 // see room_store.go

	byKey, byTime btree.Table // see store_history.go
	historyBytes  int
}

// Store returns the store; nil: it has not begun. The receiver may be nil.
func (s *State) Store() *Store {
	if s == nil {
		return nil
	}
	return s.store
}

// ID tells this store from those of other data.
func (st *Store) ID() uint64 { return st.id }

// Revision counts the updates that have changed keys. A tick counts once for each lease with keys that it
// ends. A new store has revision 1, unless the data is recovered.
func (st *Store) Revision() int64 { return st.revision }

// Compacted returns the oldest revision that reads and watches can have; -1: nothing is compacted.
func (st *Store) Compacted() int64 { return st.compacted }

// HistoryBytes is the size of the history. It does not count against the limit of the data. The receiver may be nil.
func (st *Store) HistoryBytes() int {
	if st == nil {
		return 0
	}
	return st.historyBytes
}

// Frozen returns why the map takes no more operations; empty: it does.
func (st *Store) Frozen() string { return st.keys.frozen }

// Ports returns the announced ports, sorted by name. A withdrawn one can stay without its URL. The list never changes.
func (st *Store) Ports() []update.Port { return st.ports }

// Port returns the port of a daemon. Its URL is empty if there is none. The receiver may be nil.
func (st *Store) Port(name string) update.Port {
	if st != nil {
		if i, found := st.findPort(name); found {
			return st.ports[i]
		}
	}
	return update.Port{Name: name}
}

// IsGuarded reports whether any port demands credentials. The receiver may be nil.
func (st *Store) IsGuarded() bool { return st != nil && st.isGuarded }

// IsClosed reports whether a port or the roles demand credentials. The receiver may be nil.
func (st *Store) IsClosed() bool { return st.IsGuarded() || st.Auth().Enabled }

func (st *Store) setPorts(ports []update.Port) {
	st.ports = ports
	st.isGuarded = slices.ContainsFunc(ports, func(p update.Port) bool { return p.Guarded })
}

func (st *Store) findPort(name string) (int, bool) {
	return slices.BinarySearchFunc(st.ports, name,
		func(p update.Port, name string) int { return cmp.Compare(p.Name, name) })
}

// announce applies the update of a port.
func (s *State) announce(p update.Port) {
	if s.store == nil && p.URL != "" && s.StoreObstacle() == "" {
		s.startStore()
	}
	st := s.store
	if st == nil {
		return
	}
	if p.URL == "" { // only an open port of that daemon opens the keys again
		p.Guarded = s.rules.protectsStore() && st.Port(p.Name).Guarded
	}
	st.ports = slices.DeleteFunc(slices.Clone(st.ports), func(old update.Port) bool { return old.Name == p.Name })
	if p.URL != "" || p.Guarded {
		st.ports = st.ports[max(len(st.ports)+1-maxPorts, 0):]
		i, _ := st.findPort(p.Name)
		st.ports = slices.Insert(st.ports, i, p)
	}
	st.setPorts(st.ports)
}

// StoreObstacle returns why the store cannot begin, and what to do; empty: it can.
func (s *State) StoreObstacle() string {
	kind := s.Kind(update.StoreSpace, update.StoreMap)
	if kind == 0 || kind == update.Map {
		return ""
	}
	return s.Reader.Sprintf("%q in the space %q is a %v, but etcd's keys need this name; delete it with %s",
		update.StoreMap, update.StoreSpace, kind, advice.Command(`"evensong kv delete"`))
}

// IsStoreUnused reports whether the space of the store exists only because the store has begun.
func (s *State) IsStoreUnused() bool {
	if s.store == nil || s.store.Auth().Exists() {
		return false
	}
	o := s.store.keys
	return o.entries.Len() == 0 && o.frozen == "" && o.space.leases.Len() == 0 && len(o.space.objects) == 1
}

// startStore gives the map a history. Its entries count as written once, at revision 1.
func (s *State) startStore() {
	o, _ := s.find([]byte(update.StoreSpace), []byte(update.StoreMap), update.Map)
	if o == nil {
		s.inTransaction = true // clients must be able to read and delete in full data, too
		o, _ = s.create([]byte(update.StoreSpace), []byte(update.StoreMap), update.Map)
		s.inTransaction = false
	}
	s.store = &Store{keys: o, id: uint64(registrationOf(uint64(s.epoch), s.at)), revision: 1, compacted: -1}
	s.store.requested.Revision = -1
	o.store = s.store
	if s.recovered {
		s.liftStore()
	}
}

// StoreView returns the store as it is. Later updates do not change the view, so any goroutine may read it.
func (s *State) StoreView() *Store {
	s.snapshots++
	v := *s.store
	v.keys = &object{entries: v.keys.entries.Clone()}
	v.byKey = v.byKey.Clone()
	v.byTime = v.byTime.Clone()
	v.isView = true
	return &v
}

// limitOf returns the limit of a space. The limit of all data alone bounds the space of the store.
func (s *State) limitOf(space string) int64 {
	if s.store != nil && space == update.StoreSpace {
		return max(s.limit, int64(s.spaceLimit))
	}
	return int64(s.spaceLimit)
}

// A snapshot has only one table of the history, from which Restore makes the other.

func (w *writer) store(st *Store, rules ruleSet) {
	if st == nil {
		w.uint64(0)
		return
	}
	w.uint64(uint64(st.revision))
	w.uint64(uint64(st.compacted + 1))
	w.uint64(st.id)
	w.uint64(uint64(len(st.ports)))
	for _, p := range st.ports {
		w.string(string(p.Encode(nil)))
	}
	w.uint64(uint64(st.byKey.Len()))
	w.entries(&st.byKey)
	if rules.hasUsers() {
		w.uint64(uint64(st.requested.Revision + 1))
		w.uint64(uint64(st.requested.Index))
		w.uint64(uint64(st.othersCeiling))
		w.auth(st.Auth())
	}
}

func (r *joined) store(s *State) bool {
	revision := int64(r.uvarint())
	if revision == 0 {
		return true
	}
	st := &Store{keys: s.named(update.StoreSpace, update.StoreMap), revision: revision, compacted: int64(r.uvarint()) - 1, id: r.uvarint()}
	hasMap := st.keys != nil && st.keys.kind == update.Map
	if !hasMap || revision < 0 || st.compacted < -1 || st.compacted > revision {
		return false
	}
	s.store, st.keys.store = st, st
	for range r.count() {
		st.ports = append(st.ports, update.ReadPort(&binfmt.Reader{Rest: r.take(r.count())}))
	}
	st.setPorts(st.ports)
	if !r.history(st) {
		return false
	}
	st.requested.Revision = -1
	if s.rules.hasUsers() {
		st.requested.Revision = int64(r.uvarint()) - 1
		st.requested.Index = uint32(r.uvarint())
		st.othersCeiling = int64(r.uvarint())
		isValid := r.auth(st)
		if !isValid {
			return false
		}
	}
	return st.requested.Revision >= -1 && st.requested.Revision <= st.compacted
}

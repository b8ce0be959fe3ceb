// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// CheckInvariants returns an error if the parts of the state contradict each other. It reads the whole state, so it is
// for tests. Call it between updates.
func (s *State) CheckInvariants() error {
	var err error
	if s.inTransaction || len(s.undo) > 0 || len(s.detached) > 0 {
		err = errors.New("a transaction has not ended")
	}
	for _, check := range []func() error{s.checkSpaces, s.checkTable, s.checkOwners, s.checkLocks, s.checkLeases, s.checkStore} {
		if err == nil {
			err = check()
		}
	}
	if err != nil {
		return fmt.Errorf("data at position %d: %w", s.at, err)
	}
	return nil
}

// checkSpaces checks that the sizes add up, and that clients list as many entries as are ephemeral.
func (s *State) checkSpaces() error {
	err := checkNames(&s.names, s.spaces)
	if err != nil {
		return fmt.Errorf("spaces: %w", err)
	}
	size, ephemerals := s.Staged(), 0
	for sp := range s.names.from("") {
		n, err := s.checkSpace(sp)
		if err != nil {
			return fmt.Errorf("space %q: %w", sp.name, err)
		}
		size += int64(sp.bytes)
		ephemerals += n
	}
	if size != s.bytes {
		return fmt.Errorf("the spaces have %d bytes, but the state counts %d", size, s.bytes)
	}
	for _, c := range s.table.rows {
		ephemerals -= len(c.ephemerals)
	}
	if ephemerals != 0 {
		return fmt.Errorf("clients list %d ephemeral entries that do not exist", -ephemerals)
	}
	return nil
}

// checkLocks checks the counts of the locks.
func (s *State) checkLocks() error {
	var locks, elections Locks
	for sp := range s.names.from("") {
		for o := range sp.names.from("") {
			if o.hasHolder {
				o.countIn(&locks, &elections).add(o.entries.Len(), 1)
			}
		}
	}
	if elections != s.elections {
		return fmt.Errorf("the elections are %+v, but the state counts %+v", elections, s.elections)
	}
	if locks != s.locks {
		return fmt.Errorf("the locks are %+v, but the state counts %+v", locks, s.locks)
	}
	return nil
}

// checkLeases checks that the tables of leases agree with each other, and with the entries.
func (s *State) checkLeases() error {
	listed := 0
	for sp := range s.names.from("") {
		leased, missing := 0, 0
		for o := range sp.names.from("") {
			o.entries.From(nil, func(e btree.Entry) bool {
				if e.Lease != 0 && o.frozen == "" {
					leased++
					if !sp.leased.Find(leasedKey(o.name, &e)).Found() {
						missing++
					}
				}
				return true
			})
		}
		sp.leases.From(nil, func(row btree.Entry) bool {
			if !sp.due.Find(dueKey(leaseIn(row.Key), readLease(row.Value))).Found() {
				missing++
			}
			return true
		})
		if missing > 0 || leased != sp.leased.Len() || !sp.hasOnlyUsedLeases() {
			return fmt.Errorf("space %q: %d entries have leases, but the tables list %d entries and %d leases, and lack %d rows",
				sp.name, leased, sp.leased.Len(), sp.leases.Len(), missing)
		}
		if sp.leases.Len() != sp.due.Len() {
			return fmt.Errorf("space %q has %d leases, but %d deadlines", sp.name, sp.leases.Len(), sp.due.Len())
		}
		if sp.due.Len() == 0 {
			continue
		}
		listed++
		first := slices.Concat(sp.due.FirstKey(), []byte(sp.name))
		if !bytes.Equal(first, sp.firstDue) || !s.due.Find(first).Found() {
			return fmt.Errorf("the state does not list the first deadline of space %q", sp.name)
		}
	}
	if listed != s.due.Len() {
		return fmt.Errorf("%d spaces have leases, but the state lists %d deadlines", listed, s.due.Len())
	}
	return nil
}

// checkStore checks that the tables of the history agree with each other.
func (s *State) checkStore() error {
	st := s.store
	if st == nil {
		return nil
	}
	size, wrong := 0, 0
	for it := st.byKey.Seek(nil); it.IsValid(); it.Next() {
		row := it.Entry()
		twin := st.byTime.Get(st.byTime.Find(momentOf(row.Key).append(nil)))
		if !st.isRecord(&row) || !bytes.Equal(twin.Value, slices.Concat(row.Value[:1], keyOf(row.Key))) {
			wrong++
		}
		size += recordCost + 2*len(row.Key) + len(row.Value) + len(it.Ref().Tail())
	}
	if wrong > 0 || size != st.historyBytes || st.byKey.Len() != st.byTime.Len() || st.changes > 0 {
		return fmt.Errorf("the history has %d and %d rows, %d wrong ones, %d open changes, and %d bytes, but counts %d",
			st.byKey.Len(), st.byTime.Len(), wrong, st.changes, size, st.historyBytes)
	}
	return nil
}

// checkNames checks that a sorted list has the same elements as a map.
func checkNames[V comparable](list *keys[V], byName map[string]V) error {
	n, last := 0, ""
	for _, block := range list.blocks {
		for _, e := range block {
			if n > 0 && e.key <= last || byName[e.key] != e.value {
				return fmt.Errorf("the name %q is out of order, or unknown", e.key)
			}
			n, last = n+1, e.key
		}
	}
	if n != len(byName) {
		return fmt.Errorf("%d of %d names are in the sorted list", n, len(byName))
	}
	return nil
}

// checkSpace returns the number of ephemeral entries of a sound space.
func (s *State) checkSpace(sp *space) (ephemerals int, err error) {
	err = checkNames(&sp.names, sp.objects)
	if err != nil {
		return 0, err
	}
	size, frozen := sp.cost(), false
	machineBytes := 0
	sp.leases.From(nil, func(row btree.Entry) bool {
		if readLease(row.Value).granted {
			size += leaseCost
		}
		return true
	})
	for o := range sp.names.from("") {
		if o.frozen != "" { // it has failed halfway, so its size is unknown
			frozen = true
			continue
		}
		if o.space != sp || o.isEmpty() || (o.kind == update.Counter) != (o.name == "") {
			return 0, fmt.Errorf("the %v %q is empty, or misplaced", o.kind, o.name)
		}
		n, tracked, err := s.checkEntries(o)
		if err != nil {
			return 0, fmt.Errorf("%v %q: %w", o.kind, o.name, err)
		}
		size, ephemerals = size+o.cost()+n, ephemerals+tracked
		if s.isExempt(o.kind) {
			machineBytes += o.cost() + n
		}
	}
	switch {
	case len(sp.objects) == 0:
		return 0, errors.New("it is empty")
	case size != sp.bytes && !frozen:
		return 0, fmt.Errorf("it has %d bytes, but counts %d", size, sp.bytes)
	case machineBytes != sp.machineBytes && !frozen:
		return 0, fmt.Errorf("%d bytes of state machines are exempt, but it counts %d", machineBytes, sp.machineBytes)
	}
	return ephemerals, nil
}

// checkEntries returns the size of the entries of a sound object, and how many are ephemeral.
func (s *State) checkEntries(o *object) (size, ephemerals int, err error) {
	err = o.entries.Check()
	if err != nil {
		return 0, 0, err
	}
	for it := o.entries.Seek(nil); it.IsValid(); it.Next() {
		e := it.Entry()
		switch {
		case e.Version == 0 || e.Version > s.at:
			return 0, 0, fmt.Errorf("the key %q has version %d", e.Key, e.Version)
		case e.Client == 0:
		case !s.table.rows[e.Client].hasEphemeral(ephemeral{o, string(e.Key)}):
			return 0, 0, fmt.Errorf("the client of the ephemeral key %q does not list it", e.Key)
		default:
			ephemerals++
		}
		size += o.sizeOf(&e)
	}
	return size, ephemerals, nil
}

// hasEphemeral reports whether a client exists and lists an ephemeral entry.
func (c *client) hasEphemeral(t ephemeral) bool {
	if c == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(c.ephemerals, t, ephemeral.compare)
	return found
}

// checkTable checks that each client is in both maps and in the right ring, with all its answers.
func (s *State) checkTable() error {
	t := &s.table
	holders := t.holders.all()
	all, answers := slices.Concat(holders, t.ring.all()), 0
	for i, c := range all {
		switch holds := i < len(holders); {
		case t.rows[c.registration] != c || t.ids[c.id] != c:
			return fmt.Errorf("client %x is in a ring, but not in the table", c.registration)
		case c.holds != holds || (len(c.ephemerals) > 0) != holds || c.newer.older != c:
			return fmt.Errorf("client %x with %d ephemeral entries is in the wrong ring, or badly linked", c.registration, len(c.ephemerals))
		case c.first == 0 || c.last+1-c.first != uint64(len(c.answers)):
			return fmt.Errorf("client %x has %d answers for operations %d to %d", c.registration, len(c.answers), c.first, c.last)
		}
		answers += len(c.answers)
	}
	if len(all) != len(t.rows) || len(all) != len(t.ids) || len(holders) != t.held || answers != t.answers {
		return fmt.Errorf("the rings have %d clients, %d holders and %d answers, but the table counts %d, %d and %d",
			len(all), len(holders), answers, len(t.rows), t.held, t.answers)
	}
	return nil
}

// checkOwners checks that each session has an owner, and each owner counts its sessions.
func (s *State) checkOwners() error {
	counted := map[update.Owner]owner{}
	for _, c := range slices.Concat(s.table.holders.all(), s.table.ring.all()) {
		switch h := s.owners[c.owner]; {
		case c.owner == 0 && len(c.ephemerals) == 0 && c.lease == 0:
		case h == nil:
			return fmt.Errorf("the session of client %x has no owner", c.registration)
		case c.since > h.aliveAt || h.aliveAt > s.at:
			return fmt.Errorf("client %x was attached at %d, and its owner was alive at %d", c.registration, c.since, h.aliveAt)
		default:
			recount := counted[c.owner]
			recount.count(c.lease, 1)
			counted[c.owner] = recount
		}
	}
	var err error
	s.Owners(func(id update.Owner, _ uint64) bool {
		actual, stored := counted[id], s.owners[id]
		if actual.clients == 0 || actual.clients != stored.clients || !maps.Equal(actual.leases, stored.leases) {
			err = fmt.Errorf("owner %x has %d clients, but counts %d; their short leases are %v, counted as %v",
				id, actual.clients, stored.clients, actual.leases, stored.leases)
		}
		return err == nil
	})
	return err
}

// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// A Stranger changes the objects of the programs in all further ways: with sessions, times to live, ranges, imports and
// requests of etcd's clients. It has no connection, and learns its next number from the log. Its updates are no calls.
// The history gets their changes when they commit.
type Stranger struct {
	h     *History
	r     *rand.Rand
	id    uint64
	names uint64
}

// NewStranger returns a stranger for the programs of a history.
func NewStranger(h *History, r *rand.Rand) *Stranger { return &Stranger{h: h, r: r, id: r.Uint64()} }

// Updates returns the next updates, for a daemon to submit in this order.
func (x *Stranger) Updates() [][]byte {
	s := x.h.newest
	if s == nil {
		return nil
	}
	client := s.Registration(x.id)
	if client == 0 {
		return [][]byte{update.AppendRegister(nil, x.id)}
	}
	last, _ := s.Client(client, x.id)
	o := update.Operation{Client: client, Number: last + 1, Confirmed: last, Space: x.h.space()}
	_, _, ephemerals, _ := s.Session(client)
	switch n := x.r.IntN(10); {
	case ephemerals > 0 && n < 5:
		return x.endSession(s, &o)
	case n == 5 && !x.h.machine: // the programs' state machine cannot begin again
		return x.replaceSpace(&o)
	case n > 5 && x.h.InStore:
		return x.changeStore(s, &o)
	}
	return [][]byte{x.changeObject(&o)}
}

func (x *Stranger) key() string { return keys[x.r.IntN(len(keys))] }

// value returns a value that no other update has.
func (x *Stranger) value() []byte {
	x.names++
	return fmt.Append(nil, "x", x.names)
}

// changeObject returns an update of the map or the counter.
func (x *Stranger) changeObject(o *update.Operation) []byte {
	w := update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: mapName, Key: x.key(), Value: x.value()}
	var writes []update.Write
	switch x.r.IntN(8) {
	case 0:
		o.Object = counterName
		return o.AppendDrop(nil)
	case 1:
		w.Do = update.WriteDeleteRange
		w.Key = ""
	case 2:
		for i := range 300 {
			writes = append(writes, update.Write{Do: update.WriteDelete, Kind: update.Map, Object: mapName, Key: fmt.Sprint(i)})
		}
		w.Do = update.WriteRestore
	case 3, 4:
		w.Do = update.WriteExpiring
		w.TTL = time.Millisecond
	}
	return o.AppendTransact(nil, nil, append(writes, w))
}

// endSession returns updates that end the session, and so delete its ephemeral entries.
func (x *Stranger) endSession(s *data.State, o *update.Operation) [][]byte {
	owner, since, _, _ := s.Session(o.Client)
	o.Object = mapName
	switch x.r.IntN(5) {
	case 0:
		return [][]byte{update.AppendLeave(nil, o.Client)}
	case 1:
		return [][]byte{update.AppendPart(nil, o.Client, since)}
	case 2:
		return [][]byte{update.AppendLost(nil, owner, s.At())}
	}
	// The first operation is too early. The second one confirms it, as if the daemons had lost it.
	o.Number++
	early := o.AppendCancel(nil)
	o.Confirmed = o.Number
	o.Number++
	return [][]byte{early, o.AppendCancel(nil)}
}

// replaceSpace returns the delete of the whole space, or the steps of an exact import.
func (x *Stranger) replaceSpace(o *update.Operation) (updates [][]byte) {
	if x.r.IntN(2) == 0 {
		return [][]byte{o.AppendTransact(nil, nil, []update.Write{{Do: update.WriteDeleteRange, Kind: update.Map}})}
	}
	e := data.ExactEntry{Kind: update.Map, Object: mapName}
	e.Key = []byte(x.key())
	e.Value = x.value()
	size := data.ExactSize(o.Space, slices.Values([]data.ExactEntry{e}))
	for _, step := range []data.ExactStep{
		{Do: data.ExactBegin, ID: x.names, Size: size},
		{Do: data.ExactAdd, ID: x.names, Entries: data.AppendExactEntry(nil, &e, "")},
		{Do: data.ExactCommit, ID: x.names, Batches: 1},
	} {
		updates = append(updates, o.AppendExact(nil, step.Append(nil)))
		o.Number++
	}
	return updates
}

// changeStore returns a put of etcd's clients. An import of no keys begins the store.
func (x *Stranger) changeStore(s *data.State, o *update.Operation) [][]byte {
	u := data.StoreUpdate{Do: data.StoreImport, Import: &data.Import{Revision: 1}}
	if s.Store() != nil {
		u = data.StoreUpdate{Do: data.StoreTxn}
		u.Txn.Then = []data.Op{{Kind: data.OpPut, Keys: data.Keys{Key: []byte(x.key())}, Value: x.value()}}
	}
	return [][]byte{o.AppendStore(nil, u.Append(nil))}
}

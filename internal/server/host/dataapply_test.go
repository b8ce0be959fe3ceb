// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testwait"
)

// TestDataProgress: a blocked goroutine is busy. One that is idle, or that a panic has ended, is not.
func TestDataProgress(t *testing.T) {
	d := bareCore(t, nil).data
	for range maxInFlight {
		d.inFlight <- struct{}{}
	}
	go d.run()
	defer d.close()
	await := func(steps uint64, busy bool) {
		testwait.Until(t, func() bool {
			s, b := d.progress()
			return s == steps && b == busy
		}, "steps ", steps, ", busy ", busy)
	}
	d.put([]dataserver.Input{{Kind: dataserver.InputSnapshot}, {Kind: dataserver.InputSnapshot}})
	await(2, true)
	<-d.inFlight
	await(2, false)
	d.put([]dataserver.Input{{Kind: 255}})
	<-d.done
	await(2, false)
}

// The loop leaves updates that can change many entries to the goroutine, however short they are.
func TestLongUpdatesLeaveTheLoop(t *testing.T) {
	o := update.Operation{Client: 1, Number: 1, Space: "s"}
	puts := slices.Repeat([]update.Write{{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k"}}, loopKeys)
	store := func(u data.StoreUpdate) []byte { return o.AppendStore(nil, u.Append(nil)) }
	txn := func(t data.Txn) []byte { return store(data.StoreUpdate{Do: data.StoreTxn, Txn: t}) }
	renew := func(n int) []byte { return store(data.StoreUpdate{Do: data.StoreRenew, Leases: make([]int64, n)}) }
	key := data.Keys{Key: []byte("a")}
	keys := data.Keys{Key: []byte("a"), End: []byte("b")}
	put := []data.Op{{Kind: data.OpPut, Keys: key}}
	for name, x := range map[string]struct {
		update []byte
		short  bool
	}{
		"no update": {nil, true},
		"put":       {o.AppendTransact(nil, nil, []update.Write{{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k"}}), true},
		"most keys": {o.AppendTransact(nil, nil, puts), true},
		"more keys": {o.AppendTransact(nil, []update.Check{{Kind: update.Map, Object: "m", Key: "k"}}, puts), false},
		"range":     {o.AppendTransact(nil, nil, []update.Write{update.DeleteSpace()}), false},
		"tick":      {data.AppendTick(nil, 1, 0), false},

		"store: write":         {txn(data.Txn{If: []data.Compare{{Keys: key, Field: data.FieldMod}}, Then: put}), true},
		"store: many puts":     {txn(data.Txn{Else: slices.Repeat(put, 9)}), false},
		"store: comparison":    {txn(data.Txn{If: []data.Compare{{Keys: keys, Field: data.FieldMod}}}), false},
		"store: range":         {txn(data.Txn{Then: []data.Op{{Kind: data.OpDelete, Keys: keys}}}), false},
		"store: nested":        {txn(data.Txn{Then: []data.Op{{Kind: data.OpTxn, Txn: &data.Txn{}}}}), false},
		"store: renewals":      {renew(100), true},
		"store: many renewals": {renew(loopKeys), false},
		"store: revoke":        {store(data.StoreUpdate{Do: data.StoreRevoke}), false},
	} {
		got := isShort([]dataserver.Input{{Kind: dataserver.InputEntries, Entries: [][]byte{x.update}}})
		if got != x.short {
			t.Errorf("%s: short is %t", name, got)
		}
	}
}

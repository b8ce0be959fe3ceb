// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testwait"
)

func keyCall(do dataserver.CallVerb, kind data.OpKind, value string) *dataserver.Call {
	op := data.Op{Kind: kind, Keys: data.Keys{Key: []byte("k")}, Value: []byte(value)}
	update := data.StoreUpdate{Do: data.StoreTxn, Txn: data.Txn{Then: []data.Op{op}}}
	return &dataserver.Call{Do: do, Update: update, Leased: true}
}

func keyRead() *dataserver.Call { return keyCall(dataserver.CallRead, data.OpRange, "") }

// submitCall gives the loop a call. The function that it returns waits for the end of the call.
func (k *keeper) submitCall(c *dataserver.Call) (await func() error) {
	done := make(chan struct{})
	k.host.Submit(c, func() { close(done) })
	return func() error {
		k.t.Helper()
		select {
		case <-done:
		case <-time.After(time.Minute):
			k.t.Fatal("a call has not ended\n", &k.log)
		}
		return c.Finish()
	}
}

// startStore starts a daemon whose store has the key k.
func startStore(t *testing.T) *keeper {
	k := &keeper{t: t, dir: t.TempDir()}
	k.run("memory")
	testwait.Until(t, func() bool {
		c := &dataserver.Call{Do: dataserver.CallStatus, Port: update.Port{Name: "a", URL: "http://a"}}
		return k.submitCall(c)() == nil && c.Status.Err == nil
	}, "a store\n", &k.log)
	if err := k.submitCall(keyCall(dataserver.CallUpdate, data.OpPut, "old"))(); err != nil {
		t.Fatal(err)
	}
	return k
}

// readLatest renews the lease until ReadLatest answers, and returns the value of k.
func (k *keeper) readLatest() string {
	k.t.Helper()
	var c *dataserver.Call
	testwait.Until(k.t, func() bool {
		c = keyRead()
		return k.submitCall(keyRead())() == nil && k.host.ReadLatest(c)
	}, "a read without the loop\n", &k.log)
	return string(c.Result.Results[0].KVs[0].Value)
}

func TestReadLatest(t *testing.T) {
	k := startStore(t)
	if got := k.readLatest(); got != "old" {
		t.Errorf("read %q", got)
	}
	put := keyCall(dataserver.CallUpdate, data.OpPut, "new")
	if k.host.ReadLatest(put) {
		t.Fatal("ReadLatest has taken an update")
	}
	if err := k.submitCall(put)(); err != nil {
		t.Fatal(err)
	}
	if got := k.readLatest(); got != "new" {
		t.Errorf("read %q after the put", got)
	}
	// A blocked loop cannot withdraw its page, so only the clock ends the lease.
	do(t, k.host, func() {
		core := k.host.core
		time.Sleep(core.ownPage.shown.Load().Until - time.Since(core.start))
		if c := keyRead(); k.host.ReadLatest(c) || c.Result != nil {
			t.Errorf("after the end of the lease, the result is %+v", c.Result)
		}
	})
}

// While a reader has the state, the loop continues. The goroutine gets its inputs, and keeps their order.
func TestLoopDoesNotWaitForReader(t *testing.T) {
	k := startStore(t)
	d := k.host.core.data
	d.using.Lock()
	first := k.submitCall(keyCall(dataserver.CallUpdate, data.OpPut, "first"))
	do(t, k.host, func() {})
	second := k.submitCall(keyCall(dataserver.CallUpdate, data.OpPut, "second"))
	do(t, k.host, func() {})
	d.using.Unlock()
	if err1, err2 := first(), second(); err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	if got := k.readLatest(); got != "second" {
		t.Errorf("read %q", got)
	}
}

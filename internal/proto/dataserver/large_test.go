// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
)

func largePut(bytes int) *Call {
	return writeCall(data.Op{Kind: data.OpPut, Keys: data.Keys{Key: []byte("k")}, Value: make([]byte, bytes)})
}

func TestLargeWrites(t *testing.T) {
	w := openPorter(t)
	many := slices.Repeat([]data.Op{{Kind: data.OpDelete, Keys: data.Keys{Key: []byte("none")}}}, data.MaxTxnOps)
	for _, c := range []*Call{largePut(data.MaxStoreValue + 1), largePut(data.MaxLargeValue), writeCall(many...)} {
		w.wantError(w.do(c), nil)
	}
}

func TestLargeWriteIsNotRepeatedEarly(t *testing.T) {
	w := openPorter(t)
	w.put("small")
	w.begin(largePut(data.MaxLargeValue))
	w.wait(40 * time.Second) // twice what a link of 4 Mbit/s needs
	early := len(w.updates)
	w.wait(time.Second)
	if early != 1 || len(w.updates) != 2 {
		t.Errorf("%d updates after 40 s, and %d after 41 s", early, len(w.updates))
	}
}

// A large write gets the time for its bytes, but only while updates commit.
func TestLargeWriteGetsItsTravelTime(t *testing.T) {
	for commits, want := range map[bool]time.Duration{true: 8 * time.Second, false: 5 * time.Second} {
		w := openPorter(t)
		w.put("small")
		w.begin(largePut(1_000_000))
		g := w.m.gateway
		g.status.Commits = commits
		w.wait(want - time.Second)
		early := g.abandoned
		w.wait(time.Second)
		if early != 0 || g.abandoned != 1 {
			t.Errorf("commits %v: %d writes are abandoned after %v, and %d a second earlier", commits, g.abandoned, want, early)
		}
	}
}

// A transaction of the HTTP API comes without a body, and gets the time for its bytes too.
func TestParsedTransactionIsNotRepeatedEarly(t *testing.T) {
	w := openPorter(t)
	w.put("small")
	put := datajson.Step{Do: datajson.DoPut, Map: "m", Key: "k", Bytes: make([]byte, 1_000_000)}
	r := datajson.Request{Do: datajson.DoTransact, Space: "s", Then: []datajson.Step{put}}
	var fx Effects
	w.m.gateway.HandleJSONRequest(w.now, &JSONRequest{Parsed: &r, Pass: RootPass}, &fx)
	w.wait(3 * time.Second)
	if len(fx.Updates) != 1 || len(w.updates) != 0 {
		t.Errorf("%d transmissions, and %d retransmissions after 3 s", len(fx.Updates), len(w.updates))
	}
}

// Writes behind a large one wait for its travel time, and get their own time after its answer.
func TestWritesBehindLargeWrite(t *testing.T) {
	w := openPorter(t)
	w.put("small")
	calls := []*Call{largePut(data.MaxLargeValue), largePut(1), largePut(data.MaxLargeValue), largePut(1)}
	for _, c := range calls {
		w.begin(c)
	}
	for i, travel := range []time.Duration{17 * time.Second, time.Second / 2, 17 * time.Second, time.Second / 2} {
		w.wait(travel)
		if calls[i].Err != nil {
			t.Fatalf("write %d: %v", i, calls[i].Err)
		}
		next := w.updates[0]
		w.updates = w.updates[1:]
		w.apply(next)
		if calls[i].Result == nil {
			t.Fatalf("write %d has no result: %v", i, calls[i].Err)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"testing"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
)

// A flood of calls costs one wake-up for each input, and no input exceeds its bound.
func TestMailboxBatchesCalls(t *testing.T) {
	wakeups := 0
	m := &mailbox{wake: func() { wakeups++ }}
	var sent, taken []*dataserver.Call
	for range 2*node.MaxCalls + 1 {
		c := &dataserver.Call{}
		sent = append(sent, c)
		m.postCall(c)
	}
	m.post(func() {})
	for turn, want := range []struct{ functions, calls int }{{1, node.MaxCalls}, {0, node.MaxCalls}, {0, 1}} {
		if wakeups != turn+1 {
			t.Fatalf("%d wake-ups before turn %d", wakeups, turn)
		}
		queue, calls := m.take()
		if len(queue) != want.functions || len(calls) != want.calls {
			t.Fatalf("turn %d has %d functions and %d calls, want %+v", turn, len(queue), len(calls), want)
		}
		taken = append(taken, calls...)
	}
	if !slices.Equal(taken, sent) || wakeups != 3 {
		t.Errorf("the calls have changed their order, or %d wake-ups are not 3", wakeups)
	}
	if !m.post(func() {}) || wakeups != 4 {
		t.Error("a function in the empty mailbox has not woken the loop")
	}
	m.take()
	m.close()
	m.postCall(sent[0])
	if m.post(func() {}) || wakeups != 4 {
		t.Error("the closed mailbox takes mail")
	}
}

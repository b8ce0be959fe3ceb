// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"errors"
	"io"
	"strconv"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testlong"
	"evensong/vsync"
)

// perBudget is the number of bulk updates that fill a budget.
const perBudget = budgetBytes / (bulkBytes + 256)

func smallBudget(r *vsync.Replica) { r.MaxBacklog = budgetBytes }

// beforeApply calls f before each update of load, and removes the padding.
func beforeApply(f func()) func(*vsync.Replica) {
	return func(r *vsync.Replica) {
		smallBudget(r)
		apply := r.Apply
		r.Apply = func(m *vsync.Message) {
			if len(m.Data) > bulkBytes {
				m.Data = m.Data[bulkBytes:]
				f()
			}
			apply(m)
		}
	}
}

// pause returns a function that takes time, until the test ends.
func (w *world) pause(d time.Duration) func() {
	return func() {
		select {
		case <-time.After(d):
		case <-w.t.Context().Done():
		}
	}
}

// blocker returns a function that blocks until resume is called, or the test ends.
func (w *world) blocker() (block, resume func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	return func() { <-ctx.Done() }, cancel
}

// load sends up to n large updates without a pause.
func (w *world) load(ctx context.Context, m *member, n int) (sent int, err error) {
	for ; sent < n; sent++ {
		m.count++
		data := append(make([]byte, bulkBytes), strconv.Itoa(m.count)...)
		w.wait(func() { err = m.Send(ctx, "g", data) })
		if err != nil {
			break
		}
	}
	return sent, err
}

func (w *world) mustLoad(m *member, n int) {
	sent, err := w.load(w.t.Context(), m, n)
	if err != nil && w.t.Context().Err() == nil {
		w.t.Errorf("PACED: update %d fails: %v", sent, err)
	}
}

func TestSendLeavesSpaceForAnswers(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		a := w.holder("a", beforeApply(func() {}), func(r *vsync.Replica) { r.MaxBacklog = 0 })
		w.holder("b", beforeApply(w.pause(5*time.Second)))
		noError(w.t, a.Join(w.t.Context(), "other"))
		ctx, cancel := context.WithTimeout(w.t.Context(), 4*time.Second)
		defer cancel()
		sent, err := w.load(ctx, a, 10*perBudget)
		if sent < perBudget/20 || sent > perBudget/16+2 || !errors.Is(err, context.DeadlineExceeded) {
			w.t.Errorf("PACED: %d updates of a budget of %d, then %v", sent, perBudget, err)
		}
		begin := time.Now()
		w.wait(func() { noError(w.t, a.Send(w.t.Context(), "other", nil)) })
		if time.Since(begin) > 0 {
			w.t.Error("PACED: another group waits too")
		}
	})
}

// A joiner needs a slow Save and a slow Load during a bulk load, and another sender still gets its turn.
func TestJoinDuringBulkLoad(t *testing.T) {
	testlong.Test(t, "a long simulation")
	inWorld(t, distant, func(w *world) {
		slow := func(r *vsync.Replica) {
			beforeApply(w.pause(3 * time.Second))(r) // half of a budget takes longer than Timeout
			save, load := r.Save, r.Load
			r.Save = func(to io.Writer) error { w.pause(40 * time.Second)(); return save(to) }
			r.Load = func(from io.Reader) error { w.pause(40 * time.Second)(); return load(from) }
		}
		a := w.holder("a", slow)
		go w.locked(func() { w.mustLoad(a, 4*perBudget) })
		w.sleep(time.Second)
		b := w.join("b", slow)
		w.sleep(6 * time.Minute)
		begin := time.Now()
		w.mustLoad(b, 1)
		if !b.ready || time.Since(begin) > 10*time.Second {
			w.t.Errorf("LIVE: ready is %v, and an update waits for %v; %v", b.ready, time.Since(begin), b.err)
		}
		w.sleep(12 * time.Minute)
		w.settle()
		w.checkComplete(a)
		w.checkComplete(b)
		noError(w.t, errors.Join(a.warnings, b.warnings))
	})
}

func TestStalledHolderIsLeftBehind(t *testing.T) {
	testlong.Test(t, "a long simulation")
	inWorld(t, distant, func(w *world) {
		block, resume := w.blocker()
		a, b := w.holder("a", beforeApply(block)), w.holder("b", beforeApply(func() {}))
		begin := time.Now()
		for range 5 { // each view makes the stalled holder a candidate again
			w.mustLoad(b, 3*perBudget)
			w.holder("c", beforeApply(func() {}))
		}
		if a.Buffered() > perBudget+20 || time.Since(begin) > 40*time.Second {
			w.t.Errorf("BOUNDED: %d callbacks wait after %v", a.Buffered(), time.Since(begin))
		}
		resume()
		w.settle()
		w.checkComplete(b)
		w.wantError(a.warnings, vsync.ErrStalled, "fetches the state again")
		if a.ended || a.replaced != 1 {
			w.t.Errorf("SURVIVES: %d replacements, error %v", a.replaced, a.err)
		}
	})
}

func TestSendFailsIfAllHoldersStall(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		block, resume := w.blocker()
		a, b := w.holder("a", beforeApply(block)), w.holder("b", beforeApply(block))
		sent, err := w.load(w.t.Context(), a, 10*perBudget)
		w.wantError(err, vsync.ErrStalled, "#a0#a does not return from a callback")
		if sent < perBudget || sent > perBudget+1 {
			w.t.Errorf("PACED: %d updates for a budget of %d", sent, perBudget)
		}
		w.sleep(5 * time.Minute)
		resume()
		w.settle()
		w.checkComplete(a)
		w.checkComplete(b)
	})
}

func TestCallbacksSendDuringBulkLoad(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		for _, host := range hosts {
			m := w.add(host)
			replies := 1000
			w.run(m, beforeApply(func() {
				w.pause(50 * time.Millisecond)()
				replies++
				noError(w.t, m.Send(w.t.Context(), "g", []byte(strconv.Itoa(replies))))
			}))
		}
		w.settle()
		begin := time.Now()
		w.mustLoad(w.members[0], 4*perBudget)
		if time.Since(begin) > 13*time.Second {
			w.t.Errorf("PACED: the callbacks have waited for themselves; the load took %v", time.Since(begin))
		}
		w.settle()
		w.checkComplete(w.members[1])
	})
}

// Each Send that waits blocks Apply. The member must not stall anew for each update.
func TestSendUnderTheMutexOfApply(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		mutex := make(chan bool, 1)
		a := w.holder("a", beforeApply(func() {
			mutex <- true
			w.pause(10 * time.Millisecond)()
			<-mutex
		}))
		var err error
		for begin := time.Now(); err == nil && time.Since(begin) < 30*time.Second; {
			w.wait(func() { mutex <- true })
			_, err = w.load(w.t.Context(), a, 2)
			<-mutex
		}
		w.wantError(err, vsync.ErrStalled, "without a lock")
		w.settle()
		w.checkComplete(a)
	})
}

func TestOnlyHoldersEvict(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		noError(w.t, w.connect("a").Join(w.t.Context(), "g")) // it answers no flush
		b := w.join("b", func(r *vsync.Replica) { r.Event = nil })
		w.sleep(2 * time.Minute)
		if b.ready {
			w.t.Fatal("SURVIVES: the joiner has evicted a member")
		}
		w.wantError(b.warnings, nil, "may have the only copy")
	})
	inWorld(t, distant, func(w *world) {
		w.holder("a")
		noError(w.t, w.connect("c").Join(w.t.Context(), "g"))
		w.join("b")
		w.sleep(30 * time.Second)
		w.settle()
	})
}

func TestDroppedMessagesAreReported(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		a, outsider := w.holder("a"), w.connect("b", client.WithName("pub"))
		for range 100 {
			noError(w.t, outsider.Send(w.t.Context(), "g", nil))
		}
		w.settle()
		w.wantError(a.warnings, nil, "dropped a message of #pub#b, because only members can send")
		w.wantError(a.warnings, nil, "dropped 99 more messages")
	})
}

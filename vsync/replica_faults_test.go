// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"io"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testlong"
	"evensong/vsync"
)

func beforeSave(f func()) func(*vsync.Replica) {
	return func(r *vsync.Replica) {
		save := r.Save
		r.Save = func(to io.Writer) error { f(); return save(to) }
	}
}

// when returns a function that calls f only while the test has set a flag.
func (w *world) when(flag *bool, f func()) func() {
	return func() {
		var isSet bool
		w.locked(func() { isSet = *flag })
		if isSet {
			f()
		}
	}
}

// A holder is suspended, and two programs join shortly after each other.
func TestTwoViewsBesideSuspendedHolder(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, gap := range []time.Duration{50, 100, 150, 2000} {
		inWorld(t, distant, func(w *world) {
			block, _ := w.blocker()
			w.holder("a", beforeApply(block))
			b := w.holder("b", beforeApply(func() {}))
			w.mustLoad(b, 3*perBudget)
			c, d := w.add("c"), w.add("c")
			w.run(c)
			w.sleep(gap * time.Millisecond)
			w.run(d)
			w.sleep(4 * time.Minute)
			_, err := w.load(w.t.Context(), b, 1)
			if err != nil || !d.ready {
				t.Errorf("LIVE: gap %d ms: Send: %v; joiner: %v", gap, err, d.err)
			}
		})
	}
}

// A stalled holder misses one update in a partition.
func TestStalledLoserDoesNotBlockTheGroup(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		block, _ := w.blocker()
		w.holder("a", beforeApply(block))
		b := w.holder("b", beforeApply(func() {}))
		w.mustLoad(b, 1)
		w.sleep(time.Second)
		w.split("a")
		w.send(b)
		w.sleep(time.Second)
		w.heal()
		c := w.join("c")
		w.sleep(2 * time.Minute)
		w.mustLoad(b, 2*perBudget)
		noError(w.t, c.err)
	})
}

// The network fails again during a merge. The minority has only applied the majority's update under the mark.
func TestInterruptedMergeLendsNoMark(t *testing.T) {
	for _, update := range []bool{false, true} {
		inWorld(t, distant, func(w *world) {
			var all []vsync.Candidate
			w.primary = true
			slow := false
			for _, host := range []string{"a", "c", "c"} {
				w.holder(host, w.choices(&all), beforeSave(w.when(&slow, w.pause(5*time.Second))))
			}
			a, c := w.members[0], w.members[1]
			w.split("c")
			w.sleep(5 * time.Second)
			w.send(a)
			w.send(c)
			w.sleep(time.Second)
			slow = true
			w.heal()
			w.sleep(time.Second)
			if update {
				w.send(a)
			}
			w.sleep(time.Second)
			w.split("c")
			w.sleep(10 * time.Second)
			w.heal()
			w.settle()
			if a.replaced > 0 {
				t.Errorf("CHOICE: update %v: the primary side loses: %+v", update, all)
			}
		})
	}
}

// churn lets all members at a host send in each of several views.
func (w *world) churn(host string, senders []*member, views int) {
	for range views / 2 {
		extra := w.join(host)
		for range 2 {
			w.sleep(500 * time.Millisecond)
			for _, m := range senders {
				w.send(m)
			}
			w.sleep(200 * time.Millisecond)
			w.wait(extra.Abort)
		}
	}
}

func TestConflictAfterManySendersAndViews(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const views = 16 // with 20 senders, more than a lineage remembers by sender
	inWorld(t, distant, func(w *world) {
		var all []vsync.Candidate
		w.primary = true
		a := w.holder("a", w.choices(&all))
		for range 20 {
			w.holder("c", w.choices(&all))
		}
		w.split("c")
		w.sleep(5 * time.Second)
		for range 100 {
			w.send(a)
		}
		w.churn("c", w.members[1:21], views)
		w.heal()
		w.settle()
		if a.replaced > 0 {
			t.Errorf("CHOICE: %d views: the primary side loses: %+v", views, all[1])
		}
	})
}

// An empty, older origin applies one update of the winner, loses its session, and returns much later.
func TestEmptyOriginStaysEmpty(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const views = 16 // with 20 senders, more than a lineage remembers by sender
	inWorld(t, distant, func(w *world) {
		var h vsync.History
		w.split("c")
		empty := w.join("a", withHistory(&h))
		w.sleep(5 * time.Second)
		block, resume := w.blocker()
		slow := false
		for range 20 {
			w.holder("c", beforeSave(w.when(&slow, block)))
		}
		c := w.members[1]
		slow = true
		w.heal()
		w.sleep(time.Second)
		w.send(c)
		w.sleep(time.Second)
		w.wait(empty.Abort)
		resume()
		w.churn("c", w.members[1:21], views)
		before := len(c.state.Entries)
		w.comeBack(empty, "a", &h)
		if c.replaced > 0 {
			t.Errorf("SURVIVES: %d views: %d of %d updates remain", views, len(c.state.Entries), before)
		}
	})
}

func TestReturningHolderEvicts(t *testing.T) {
	testlong.Test(t, "a long simulation")
	inWorld(t, distant, func(w *world) {
		var h vsync.History
		old := w.holder("a", withHistory(&h))
		w.wait(old.Abort)
		w.sleep(time.Second)
		noError(w.t, w.connect("c").Join(w.t.Context(), "g"))
		w.sleep(time.Second)
		m := w.join("a", withHistory(&h))
		w.sleep(10 * time.Minute)
		if !m.ready {
			t.Errorf("LIVE: the only holder is not ready; ended %v, %v", m.ended, m.err)
		}
	})
}

func TestBrokenDonorIsReplaced(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, hangs := range []bool{true, false} {
		inWorld(t, distant, func(w *world) {
			block, _ := w.blocker()
			w.split("c")
			w.holder("b")
			w.holder("a", beforeSave(func() {
				if !hangs {
					panic("a bug")
				}
				block()
			}))
			c := w.holder("c")
			w.heal()
			w.sleep(10 * time.Minute)
			if c.replaced == 0 {
				t.Errorf("LIVE: hangs %v: the loser has no snapshot beside a healthy holder", hangs)
			}
		})
	}
}

func TestOtherMessagesDuringSave(t *testing.T) {
	testlong.Test(t, "a long simulation")
	inWorld(t, distant, func(w *world) {
		a := w.holder("a", smallBudget, beforeSave(w.pause(40*time.Second)))
		other := w.dial("a", "other")
		go func() {
			for range other.Events(w.t.Context()) { //nolint:errcheck // an error ends the loop
			}
		}()
		noError(w.t, a.Join(w.t.Context(), "other"))
		noError(w.t, other.Join(w.t.Context(), "other"))
		b := w.join("b")
		w.sleep(time.Second)
		for range 1500 {
			w.wait(func() { _ = other.Multicast(w.t.Context(), "other", client.FIFO, 0, make([]byte, bulkBytes)) })
			w.sleep(20 * time.Millisecond)
		}
		w.sleep(time.Minute)
		if a.ended {
			t.Errorf("SURVIVES: holder: %v; joiner: %v", a.err, b.err)
		}
	})
}

func TestSendUnderTheMutexOfSave(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		mutex := make(chan bool, 1)
		lock := func() { mutex <- true; <-mutex }
		a := w.holder("a", beforeApply(lock), beforeSave(lock))
		mutex <- true
		b := w.join("b", beforeApply(func() {}))
		w.sleep(time.Second)
		begin := time.Now()
		w.mustLoad(a, perBudget*3/4)
		took := time.Since(begin)
		<-mutex
		w.sleep(10 * time.Second)
		if b.err != nil {
			t.Errorf("LIVE: the load takes %v; joiner: %v", took, b.err)
		}
	})
}

func TestBulkLoadInReadyFails(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.holder("a", beforeApply(func() {}))
		b := w.add("b")
		var err error
		w.run(b, beforeApply(func() {}), func(r *vsync.Replica) {
			ready := r.Ready
			r.Ready = func() { ready(); w.locked(func() { _, err = w.load(w.t.Context(), b, perBudget+5) }) }
		})
		w.sleep(2 * time.Minute)
		w.wantError(err, vsync.ErrStalled, "send from another goroutine")
		if b.replaced > 0 {
			t.Errorf("LIVE: %d replacements", b.replaced)
		}
	})
}

// Senders that do not wait fill a holder's queue during a flush. Their answers wait behind it.
func TestFullHolderEvictsNoMember(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		ctx := w.t.Context()
		block, resume := w.blocker()
		a := w.holder("a", beforeApply(block))
		for members := 2; members <= 3; members++ {
			sender, err := vsync.Wrap(w.connect("b"))
			noError(w.t, err)
			w.t.Cleanup(sender.Abort)
			noError(w.t, sender.Join(ctx, "g"))
			go floodBeforeFlush(ctx, sender, 3)
			w.until("a view", func() bool { return len(a.view.Members) == members })
		}
		noError(w.t, w.dial("c", "joiner").Join(ctx, "g"))
		w.sleep(40 * time.Second)
		resume()
		w.sleep(10 * time.Second)
		if a.ended || len(a.view.Members) != 4 {
			w.t.Errorf("SURVIVES: the holder has the view %v, and the error %v", a.view, a.err)
		}
	})
}

// floodBeforeFlush answers each flush request. In a view of the given size, it first sends two budgets in one update.
func floodBeforeFlush(ctx context.Context, c *vsync.Conn, size int) {
	var view *vsync.View
	for ev := range c.Events(ctx) { //nolint:errcheck // an error ends the loop
		switch ev := ev.(type) {
		case *vsync.View:
			view = ev
		case *vsync.FlushRequest:
			if len(view.Members) == size {
				_ = c.Send(ctx, "g", make([]byte, 2*budgetBytes))
			}
			time.Sleep(time.Second) // so that all answers follow the update
			_ = c.Flush(ctx, "g")
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/vsync"
)

// distant makes a transfer long enough to interrupt it.
var distant = scenario.Config{Delay: 10 * time.Millisecond}

// holder starts a member whose state has one message.
func (w *world) holder(daemon string, edits ...func(*vsync.Replica)) *member {
	m := w.join(daemon, edits...)
	w.until("the state", func() bool { return m.ready })
	w.send(m)
	w.sleep(time.Second)
	return m
}

// midTransfer waits until the donor has sent a part of its next snapshot.
func (w *world) midTransfer(donor *member) {
	before := donor.saves
	w.until("a snapshot", func() bool { return donor.saves > before })
	w.sleep(50 * time.Millisecond)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func (w *world) wantError(got, want error, text string) {
	w.t.Helper()
	if (want != nil && !errors.Is(got, want)) || !strings.Contains(fmt.Sprint(got), text) {
		w.t.Fatalf("REPORTED: got %v, want %v with %q", got, want, text)
	}
}

func TestReplicasStartTogether(t *testing.T) {
	for seed := range testseed.Of(t, 3, 20) {
		inWorld(t, scenario.Config{Seed: seed}, func(w *world) {
			for _, m := range []*member{w.add("a"), w.add("b"), w.add("c")} {
				w.run(m, func(r *vsync.Replica) {
					record := r.Event
					r.Event = func(ev vsync.Event) { // sends before any member has a state
						record(ev)
						w.locked(func() { w.send(m) })
					}
				})
			}
			w.settle()
			sent := 0
			for _, m := range w.members {
				w.checkComplete(m)
				sent += m.count
			}
			if len(w.applied) != sent {
				w.t.Errorf("ONCE: %d of %d messages applied", len(w.applied), sent)
			}
		})
	}
}

func TestReplicasJoinTogether(t *testing.T) {
	for seed := range testseed.Of(t, 3, 20) {
		inWorld(t, scenario.Config{Seed: seed}, func(w *world) {
			w.holder("c")
			a, b := w.add("a"), w.join("b")
			w.sleep(time.Duration(seed%20) * 50 * time.Microsecond)
			w.run(a)
			w.settle()
			w.checkComplete(a)
			w.checkComplete(b)
		})
	}
}

func TestDonorCrashes(t *testing.T) {
	for seed := range testseed.Of(t, 3, 20) {
		inWorld(t, scenario.Config{Seed: seed, Delay: distant.Delay}, func(w *world) {
			w.paddingBytes = 300_000
			w.holder("b")
			donor := w.holder("a")
			w.traffic = true
			c := w.join("c")
			w.until("the view", func() bool { return c.view != nil })
			w.sleep(time.Duration((seed-1)*7%20) * 15 * time.Millisecond)
			w.wait(donor.Abort)
			w.settle()
			w.checkComplete(c)
		})
	}
}

func TestAllHoldersCrash(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.paddingBytes = 1 << 20
		a, b := w.holder("a"), w.join("b")
		w.midTransfer(a)
		w.wait(a.Abort)
		w.settle()
		w.wantError(b.err, vsync.ErrStateLost, "")
	})
}

func TestLoserKeepsItsStateIfTheWinnerCrashes(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.paddingBytes = 4 << 20
		w.split("a")
		a, b := w.holder("a"), w.holder("b")
		w.heal()
		w.until("a snapshot", func() bool { return a.saves > 0 })
		w.send(a)
		w.send(b)
		w.until("both updates", func() bool { return len(a.state.Entries) == 3 })
		w.wait(a.Abort)
		w.settle()
		w.wantError(b.gap, vsync.ErrUpdatesMissing, "at least 2,")
		if b.ended || b.replaced > 0 || len(b.state.Entries) != 2 {
			w.t.Errorf("ONCE: entries %v, error %v", b.state.Entries, b.err)
		}
	})
}

func TestTransferResumes(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.paddingBytes = 10 << 20
		a, b := w.holder("a"), w.join("b")
		w.traffic = true
		w.midTransfer(a)
		visitors := 0
		for ; !b.ready && visitors < 50; visitors++ {
			if a.saves > 2 {
				w.t.Fatalf("LIVE: the transfer has begun %d times", a.saves)
			}
			visitor := w.join("c")
			w.sleep(200 * time.Millisecond)
			w.wait(visitor.Abort)
			w.sleep(200 * time.Millisecond)
		}
		if !b.ready || visitors < 2 {
			w.t.Fatalf("LIVE: ready is %v after %d visitors", b.ready, visitors)
		}
		w.settle()
		w.checkComplete(b)
	})
}

// One member at daemon a merges with two members at daemon b.
func TestMergeChoice(t *testing.T) {
	type candidates = []vsync.Candidate
	for _, tc := range []struct {
		name             string
		choose           func(me string, all candidates) int
		untouched, aWins bool
	}{
		{name: "larger side"},
		{name: "untouched", untouched: true, aWins: true},
		{name: "by summary", aWins: true, choose: func(_ string, all candidates) int {
			slices.SortFunc(all, func(x, y vsync.Candidate) int { return bytes.Compare(x.Summary, y.Summary) })
			return 0
		}},
		{name: "each prefers the other", aWins: true, choose: func(me string, all candidates) int {
			return slices.IndexFunc(all, func(c vsync.Candidate) bool { return !slices.Contains(c.Members, me) })
		}},
		{name: "out of range", choose: func(string, candidates) int { return -1 }},
	} {
		inWorld(t, distant, func(w *world) {
			a, b := w.add("a"), w.add("b")
			for _, m := range []*member{a, b, w.add("b")} {
				w.run(m, func(r *vsync.Replica) {
					r.Summary = func() []byte { return []byte(m.PrivateGroup()) }
					if tc.choose != nil {
						r.Choose = func(all candidates) int { return tc.choose(m.PrivateGroup(), all) }
					}
				})
			}
			w.settle()
			w.split("a")
			w.sleep(time.Second)
			a.replaced, b.replaced = 0, 0
			w.send(a)
			w.send(a)
			if !tc.untouched {
				w.send(b)
			}
			w.sleep(time.Second)
			w.heal()
			w.settle()
			winner := b.state.Entries[0].Sender
			if (winner == a.PrivateGroup()) != tc.aWins || a.replaced+b.replaced != 1 {
				w.t.Errorf("CHOICE: %s: %s wins, with %d replacements", tc.name, winner, a.replaced+b.replaced)
			}
		})
	}
}

func TestJoinerNeverWins(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		c := w.join("c")
		w.settle()
		w.join("a")
		w.join("b")
		w.settle()
		if c.state.Origin != c.PrivateGroup() {
			w.t.Errorf("CHOICE: %s wins", c.state.Origin)
		}
	})
}

func TestSaveAndLoadFail(t *testing.T) {
	broken := errors.New("disk broken")
	inWorld(t, distant, func(w *world) {
		a := w.holder("a", func(r *vsync.Replica) { r.Save = func(io.Writer) error { return broken } })
		b := w.join("b")
		w.settle()
		w.wantError(a.warnings, broken, "save state")
		w.wantError(b.err, nil, `#a0#a reports "disk broken"`)
		w.checkComplete(a)
	})
	inWorld(t, distant, func(w *world) {
		w.holder("b")
		a := w.join("a", func(r *vsync.Replica) { r.Load = func(io.Reader) error { return broken } })
		w.sleep(time.Second)
		w.wantError(a.err, broken, "load state")
		w.checkComplete(w.holder("c"))
	})
}

func TestBacklogIsBounded(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.paddingBytes = 1 << 20
		a, b := w.holder("a"), w.join("b", func(r *vsync.Replica) { r.MaxBacklog = 1000 })
		w.midTransfer(a)
		for range 5 {
			w.send(a)
		}
		w.settle()
		w.wantError(b.err, vsync.ErrBacklogFull, "MaxBacklog")
		w.checkComplete(a)
	})
}

// A receiver stalls with all chunks in its queue, or with a part of them. It must not block the next member.
func TestStalledReceiver(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, size := range []int{0, 1 << 20} {
		inWorld(t, distant, func(w *world) {
			w.paddingBytes = size
			b, c := w.add("b"), w.add("c")
			a := w.add("a")
			w.run(a, beforeSave(func() {
				if a.saves == 0 {
					flood := make([]byte, 2<<20) // the session reads until it has twice its budget
					noError(w.t, a.Unicast(w.t.Context(), "g", b.PrivateGroup(), client.Agreed, 0, flood))
				}
			}))
			w.sleep(time.Second)
			w.run(c)
			w.run(b, func(r *vsync.Replica) {
				r.MaxBacklog = 1 << 20
				record := r.Event
				r.Event = func(ev vsync.Event) {
					record(ev)
					if _, ok := ev.(*vsync.Message); ok {
						time.Sleep(45 * time.Second)
					}
				}
			})
			w.sleep(40 * time.Second)
			w.wantError(a.warnings, vsync.ErrTransferTimeout, b.PrivateGroup())
			if !c.ready {
				w.t.Error("LIVE: the stalled receiver blocks another one")
			}
			w.sleep(time.Minute)
			w.settle()
			if a.saves != 2 || b.ended {
				w.t.Errorf("LIVE: %d snapshots, error %v", a.saves, b.err)
			}
		})
	}
}

func TestMemberWithoutReplica(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		a, plain := w.holder("a"), w.dial("c", "plain")
		noError(w.t, plain.Join(w.t.Context(), "g"))
		w.sleep(time.Second)
		noError(w.t, plain.Multicast(w.t.Context(), "g", client.Agreed, vsync.MinMessageType, []byte("hello")))
		noError(w.t, plain.Multicast(w.t.Context(), "g", client.FIFO, 0, []byte("1")))
		noError(w.t, plain.Unicast(w.t.Context(), "g", a.PrivateGroup(), client.Agreed, 0, []byte("2")))
		b := w.join("b")
		w.send(a)
		w.sleep(65 * time.Second)
		w.wantError(b.err, vsync.ErrTransferTimeout, "no answer from #plain#c;")
		w.wantError(a.warnings, vsync.ErrTransferTimeout, "malformed state transfer message from #plain#c")
		if a.ended || len(a.state.Entries) != 2 {
			w.t.Errorf("ONCE: entries %v, error %v", a.state.Entries, a.err)
		}
	})
}

func TestReplicaRefusalsAndEnds(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		ctx, a := w.t.Context(), w.holder("a")
		w.wantError(vsync.Replica{}.Run(ctx, a.Conn, "g"), vsync.ErrIllegalParam, "set Apply")
		w.wantError(w.replica(a).Run(ctx, a.Conn, "g"), vsync.ErrIllegalParam, "call Run first")
		w.wantError(w.replica(a).Run(ctx, a.Conn, "h"), vsync.ErrIllegalParam, "already has a Replica")
		w.wantError(a.Multicast(ctx, "g", client.Agreed|client.SelfDiscard, 0, nil), vsync.ErrIllegalService, "")
		w.wantError(a.Multicast(ctx, "g", client.Agreed, vsync.MinMessageType, nil), vsync.ErrIllegalMessageType, "")
		long := w.join("b", func(r *vsync.Replica) { r.Summary = func() []byte { return make([]byte, 1025) } })
		early := w.add("c")
		noError(w.t, early.Join(ctx, "g"))
		w.sleep(time.Second)
		w.run(early)
		w.settle()
		w.wantError(long.err, nil, "summary too long")
		w.checkComplete(early)
		noError(w.t, a.Leave(ctx, "g"))
		w.wait(func() { early.Close() })
		w.settle()
		if len(w.running()) > 0 || a.err != nil || early.err != nil {
			w.t.Errorf("%d members run; Leave gives %v, and Close %v", len(w.running()), a.err, early.err)
		}
	})
}

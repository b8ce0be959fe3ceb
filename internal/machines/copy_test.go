// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

// A total adds numbers. It panics at a negative one.
type total struct{ Sum int }

func (x *total) Apply(_ Moment, n int) int {
	if n < 0 {
		panic("negative")
	}
	x.Sum += n
	return x.Sum
}

func newTotal() *total { return new(total) }

// replayOf returns the replay of the program "me", at the start of a log.
func replayOf[M appliable[Op, R], Op, R any](t *testing.T, fresh func() M) *replay {
	t.Helper()
	rules, err := newRules(statecodec.JSON{}, typeOf(fresh))
	if err != nil {
		t.Fatal(err)
	}
	return newReplay(rules, "me", 0, 1, DefaultLimits())
}

// A trimmed range takes its answers with it.
func TestAnswersTrimmed(t *testing.T) {
	a := &answers{got: map[string][]byte{}}
	for _, key := range []string{"a/000000", "a/000001", "b/000000"} {
		a.Set([]byte(key), []byte("x"), 1, false)
	}
	a.Set([]byte("a/"), []byte("a0"), 2, true)
	if got := a.names(); !slices.Equal(got, []string{"b"}) {
		t.Error(got)
	}
}

// A copy that has restored a later snapshot says that it cannot answer. Questions after the snapshot reach it as
// usual.
func TestAskMissed(t *testing.T) {
	r := replayOf(t, newDiary)
	apply := func(e logEntry) effects {
		t.Helper()
		fx, err := r.apply(&e)
		if err != nil {
			t.Fatal(err)
		}
		return fx
	}
	asks := func(at uint64) logEntry { return logEntry{at: at, key: questionKey + "q", value: []byte(`{}`)} }
	for _, step := range []struct {
		copies      bool // a new copy begins, with a snapshot of position 50
		at          uint64
		asked, lost bool
	}{
		{false, 20, true, false},
		{true, 20, false, false},
		{false, 30, true, true},
		{false, 50, true, true},
		{false, 51, true, false},
		{true, 51, false, false},
	} {
		if step.copies {
			base := []logEntry{{at: 50, key: update.BaseKey, value: []byte(`{"Position":50}`)}}
			if fx := apply(logEntry{start: true, first: base}); fx.fetch != (step.at == 20) {
				t.Errorf("at %d, the copy fetches the snapshot: %t", step.at, fx.fetch)
			} else if fx.fetch {
				stored := &snapshot{info: update.SnapshotInfo{Position: 50}, pieces: [][]byte{[]byte(`{"Lines":[]}`)}}
				if err := r.restore(stored); err != nil {
					t.Fatal(err)
				}
			}
		}
		if fx := apply(asks(step.at)); (fx.ask != nil) != step.asked || fx.missed != step.lost {
			t.Errorf("MISSED: question at %d: %+v", step.at, fx)
		}
	}
}

// A copy that has dropped its oldest results still compares whole batches.
func TestManyBatchesUnderWay(t *testing.T) {
	r := replayOf(t, newTotal)
	e := update.Envelope{Number: 1}
	for range 7 {
		e.Add(0, []byte("1"))
	}
	sums := []uint32{0}
	var err error
	for err == nil && r.recent[0].at == 0 {
		_, err = r.apply(&logEntry{at: r.at + 1, value: e.Append(nil)})
		sums = append(sums, r.sum)
	}
	got := r.results()
	if err != nil || got.Sum != sums[got.Seen]-sums[got.Since] {
		t.Errorf("the results %+v begin inside a batch: %v", got, err)
	}
}

// The log grows with a large state, as far as the next snapshot leaves room.
func TestLogBounds(t *testing.T) {
	for _, row := range []struct {
		state, budget int // MiB, as the bounds
		room, limit   int
	}{
		{state: 1, budget: 1000, room: 64, limit: 64},
		{state: 120, budget: 1000, room: 64, limit: 64},
		{state: 130, budget: 1000, room: 260, limit: 260},
		{state: 400, budget: 1000, room: 98, limit: 196},
		{state: 500, budget: 1000, room: 2, limit: 64},
		{state: 20, budget: 64, room: 10, limit: 64},
	} {
		r := replay{limits: DefaultLimits(), base: update.SnapshotInfo{Bytes: row.state << 19, SideBytes: row.state << 19}}
		r.measured.Store(&budget{bytes: row.budget << 20})
		if r.logRoom() != row.room<<20 || r.logLimit() != row.limit<<20 {
			t.Errorf("FULL: %+v: the room is %d MiB, and the limit %d", row, r.logRoom()>>20, r.logLimit()>>20)
		}
	}
}

// The log leaves room for the next snapshot, and a snapshot begins before the log has used that room.
func TestLogRoom(t *testing.T) {
	for _, state := range []int{0, 10, 65, 96, 110, 124} {
		r := replay{limits: DefaultLimits(), base: update.SnapshotInfo{Bytes: state << 20}, retry: 1 << 20}
		r.bytes = r.logRoom()
		if !r.needsSnapshot() || r.bytes > r.limits.MaxLog || 2*r.base.Bytes+r.bytes > update.SpaceBytes {
			t.Errorf("FULL: a state of %d MiB has room for %d bytes; snapshot: %t", state, r.bytes, r.needsSnapshot())
		}
	}
}

// A copy stops when an import has replaced its state machine. A call that is under way must not reach the new one.
func TestStoppedCopyKeepsItsCondition(t *testing.T) {
	f := &machineCopy{replay: &replay{}}
	start := func(born uint64) error {
		return f.advance(&logEntry{start: true, first: []logEntry{{key: update.BornKey, at: born}}})
	}
	if err := start(7); err != nil {
		t.Fatal(err)
	}
	if err := start(9); !errors.Is(err, ErrStopped) || !errors.Is(err, errRestored) {
		t.Fatalf("RESTORED: the copy gets %v", err)
	}
	if version := f.same()[0].Version; version != 7 {
		t.Errorf("its operations go to the state machine of position %d", version)
	}
}

// Wait sees a change that comes between its look at the state and its sleep.
func TestWaitMissesNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &logCopy{queue: newQueue()}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		looks := 0
		err := f.waitUntil(ctx, func() bool {
			looks++
			f.move()
			return looks == 2
		})
		if err != nil {
			t.Errorf("MISSED: %v", err)
		}
	})
}

// A snapshot has pieces of a bounded size, for writes of any size.
func TestSnapshotPieces(t *testing.T) {
	var all bytes.Buffer
	s := newSnapshot(true)
	for i := range 40 {
		b := bytes.Repeat([]byte{byte(i)}, i*i*700)
		all.Write(b)
		_, _ = s.Write(b)
	}
	for _, p := range s.pieces {
		if len(p) > pieceBytes || len(p) > update.MaxSmallValue {
			t.Errorf("a piece has %d bytes", len(p))
		}
	}
	if !bytes.Equal(bytes.Join(s.pieces, nil), all.Bytes()) {
		t.Error("the pieces differ from what was written")
	}
}

// A reader can get the lock after Apply has panicked, and before the copy has stopped. It must not see that state.
func TestNoReadAfterPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := openOn(t, newMemoryHost().space(t, Config{}), newTotal)
		e := update.Envelope{Number: 1, Sender: []byte("other"), Operation: []byte("-1")}
		_ = o.advance(&logEntry{at: 1000, value: e.Append(nil)}) // as run does, just before it stops the copy
		read := o.Read(t.Context(), func(*total) {})
		waited := o.Wait(t.Context(), func(*total) bool { return true })
		_, limited := o.waitFor(t.Context(), time.Second, func() bool { return true })
		if !errors.Is(read, ErrStopped) || !errors.Is(waited, ErrStopped) || !errors.Is(limited, ErrStopped) {
			t.Errorf("Read: %v; Wait: %v; waitFor: %v", read, waited, limited)
		}
	})
}

// A copy that stops because it differs writes nothing into a state machine that was deleted meanwhile.
func TestDeleteDiffering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newMemoryHost()
		o := openOn(t, h.space(t, Config{}), newTotal)
		h.stalled = make(chan struct{})
		o.fail(errDiffers)
		synctest.Wait()
		_, err := h.commit(nil, update.DeleteMachine(o.name), nil)
		close(h.stalled)
		synctest.Wait()
		if left := h.keys(o.name); left != nil || err != nil {
			t.Errorf("the entries %q are left: %v", left, err)
		}
	})
}

// A snapshot that is missing because its machine was deleted is no fault.
func TestDeletedDuringFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newMemoryHost()
		o := openOn(t, h.space(t, Config{}), newTotal)
		late := newMachineCopy(o.space, o.name, o.rules, 0, 0)
		late.born.Store(o.born.Load())
		_, err := h.commit(nil, update.DeleteMachine(o.name), nil)
		if err = errors.Join(err, late.catchUp()); !errors.Is(err, errRestored) {
			t.Error(err)
		}
	})
}

// A late attempt to drop the pieces of a crashed writer spares a newer snapshot.
func TestLateRemovalOfOrphans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newMemoryHost()
		o := openOn(t, h.space(t, Config{}), newTotal)
		outdated := o.usage()
		_, err := o.Do(t.Context(), 1)
		o.startStoring(o.claim)
		synctest.Wait()
		o.dropOrphans(outdated)
		s, fetchErr := o.fetch(t.Context())
		if err = errors.Join(err, fetchErr); err != nil || s.info.Position <= outdated.base {
			t.Errorf("LOST: the snapshot after %d is %+v: %v", outdated.base, s, err)
		}
	})
}

// A countedTotal counts its living states.
type countedTotal struct {
	total
	living *int
}

func (x *countedTotal) Freeze() func(io.Writer) error { return func(io.Writer) error { return nil } }
func (x *countedTotal) Restore(io.Reader) error       { return nil }
func (x *countedTotal) Discard()                      { *x.living-- }

func TestFrozenStateIsKept(t *testing.T) {
	living := 0
	fresh := func() any {
		living++
		return &countedTotal{living: &living}
	}
	states, err := newStates(statecodec.JSON{}, fresh, func(any) {})
	if err != nil {
		t.Fatal(err)
	}
	write, err := states.freeze()
	_, overlap := states.freeze()
	if err != nil || overlap == nil {
		t.Fatal(err, overlap)
	}
	states.replace(fresh())
	whileFrozen := living
	if err = write(io.Discard); err != nil || whileFrozen != 2 || living != 1 {
		t.Errorf("DISCARD: %d states live while a replaced one is frozen, and %d afterwards: %v", whileFrozen, living, err)
	}
}

// A copy that stops while it claims a snapshot does not remain the writer.
func TestStoppedClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMemoryHost().space(t, Config{})
		stopped := openOn(t, s, newTotal)
		stopped.fail(ErrSlow)
		synctest.Wait()
		stopped.claim()
		if openOn(t, s, newTotal).usage().isWriting {
			t.Error("FULL: the stopped copy is the writer")
		}
	})
}

// Nor does a copy that stops while the outcome of its claim is unknown.
func TestStoppedClaimWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newMemoryHost()
		s := h.space(t, Config{})
		stopped := openOn(t, s, newTotal)
		h.isLate = true
		stopped.claim()
		stopped.fail(ErrSlow)
		synctest.Wait()
		if openOn(t, s, newTotal).usage().isWriting {
			t.Error("FULL: the stopped copy is the writer")
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// ticker is a daemon whose updates commit when the test says so.
type ticker struct {
	*Machine
	now      time.Duration
	put      update.Operation
	underWay [][]byte
}

// newTicker returns a daemon whose clock has run for 2 s, because of a long time to live.
func newTicker() *ticker {
	w := &ticker{Machine: New(1 << 32), now: time.Second}
	w.setCommits(true)
	w.apply(liveRules, update.AppendRegister(nil, 1))
	w.put = update.Operation{Client: w.state.Registration(1), Space: "main"}
	w.putTTL("long", time.Hour)
	w.run(2 * time.Second)
	return w
}

func (w *ticker) input(in Input) {
	var fx Effects
	in.Now = w.now
	w.HandleInput(&in, &fx)
	w.underWay = append(w.underWay, fx.Updates...)
}

func (w *ticker) setCommits(commits bool) {
	w.input(Input{Kind: InputStatus, Status: Status{Commits: commits}, Epoch: 1000})
}

func (w *ticker) apply(updates ...[]byte) { w.input(Input{Kind: InputEntries, Entries: updates}) }

func (w *ticker) putTTL(key string, ttl time.Duration) {
	w.put.Number++
	write := update.Write{Do: update.WriteExpiring, Kind: update.Map, Object: "m", Key: key, TTL: ttl}
	w.apply(w.put.AppendTransact(nil, nil, []update.Write{write}))
}

// pass lets time pass, and commits nothing.
func (w *ticker) pass(d time.Duration) {
	w.now += d
	w.input(Input{Kind: InputTime})
}

// run lets time pass. Each update commits within 10 ms.
func (w *ticker) run(d time.Duration) {
	for end := w.now + d; w.now < end; {
		updates := w.underWay
		w.underWay = nil
		w.apply(updates...)
		w.pass(10 * time.Millisecond)
	}
}

// stall lets time pass. The daemon runs, but nothing commits.
func (w *ticker) stall(d time.Duration) {
	for end := w.now + d; w.now < end; {
		w.pass(10 * time.Millisecond)
	}
}

// delayTick waits for the next tick, and commits it after wait has let d pass.
func (w *ticker) delayTick(wait func(time.Duration), d time.Duration) {
	for len(w.underWay) == 0 {
		w.pass(10 * time.Millisecond)
	}
	wait(d)
	updates := w.underWay
	w.underWay = nil
	w.apply(updates...)
}

// wantLife runs until the entry "k" has ended.
func (w *ticker) wantLife(t *testing.T, least, most time.Duration) {
	t.Helper()
	start := w.now
	for w.state.TTL("main", "m", "k") > 0 && w.now-start <= most {
		w.run(10 * time.Millisecond)
	}
	if life := w.now - start; life < least || life > most {
		t.Errorf("DATA-11: the entry has lived for %v, want %v to %v", life, least, most)
	}
}

// A put can commit just before a tick that has waited through an outage. The entry ends neither early nor late.
func TestPutBesideLateTick(t *testing.T) {
	for _, isBefore := range []bool{true, false} {
		w := newTicker()
		w.pass(data.TickTime)
		w.stall(time.Minute)
		if !isBefore {
			w.run(time.Second)
		}
		w.putTTL("k", 2*time.Second)
		w.wantLife(t, 2*time.Second, 3*time.Second)
	}
}

// One input has a tick that shortens the stride, a put, and another tick. The time that the daemon has counted under
// the long stride must not count for the entry.
func TestPutBetweenTicks(t *testing.T) {
	w := newTicker()
	for range 8 {
		w.delayTick(w.stall, 3*time.Second)
	}
	w.stall(time.Minute)
	w.underWay = nil
	now := w.state.Clock().Now
	w.put.Number++
	write := update.Write{Do: update.WriteExpiring, Kind: update.Map, Object: "m", Key: "k", TTL: 2 * time.Second}
	w.apply(
		data.Tick{Daemon: 2, Seen: now, Step: 1}.Append(nil),
		w.put.AppendTransact(nil, nil, []update.Write{write}),
		data.Tick{Daemon: 2, Seen: now + 1, Step: 700}.Append(nil),
	)
	w.wantLife(t, 2*time.Second, 3*time.Second)
}

// Short outages add up to no time, and the time between them counts fully.
func TestRepeatedOutages(t *testing.T) {
	w := newTicker()
	w.putTTL("k", 10*time.Second)
	for range 20 {
		w.run(300 * time.Millisecond)
		w.setCommits(false)
		w.pass(time.Second)
		w.setCommits(true)
	}
	w.wantLife(t, 4*time.Second, 5*time.Second)
}

// An outage that the daemon does not notice counts for at most a stride.
func TestUnnoticedOutage(t *testing.T) {
	w := newTicker()
	w.putTTL("k", 10*time.Second)
	w.stall(time.Minute)
	w.wantLife(t, 9*time.Second, 11*time.Second)
}

// Slow commits do not delay an entry that is put shortly after them.
func TestPutAfterSlowCommits(t *testing.T) {
	for slow := range 8 {
		for _, calm := range []time.Duration{50 * time.Millisecond, time.Second} {
			w := newTicker()
			for range slow {
				w.delayTick(w.stall, 3*time.Second)
			}
			w.run(calm)
			w.putTTL("k", 2*time.Second)
			w.wantLife(t, 2*time.Second, 3*time.Second)
		}
	}
}

// One tick that waits through an outage is not a slow commit.
func TestPutAfterOneSlowCommit(t *testing.T) {
	for after := 10 * time.Millisecond; after < time.Second; after += 50 * time.Millisecond {
		w := newTicker()
		w.delayTick(w.stall, time.Minute)
		w.run(after)
		w.putTTL("k", 2*time.Second)
		w.wantLife(t, 2*time.Second, 3*time.Second)
	}
}

// A tick from before a short outage commits just after its copy was sent. That is no fast commit.
func TestOutageKeepsCommitTime(t *testing.T) {
	w := newTicker()
	for range 5 {
		w.delayTick(w.stall, time.Second)
	}
	w.setCommits(false)
	w.stall(3 * time.Second)
	w.setCommits(true)
	w.run(20 * time.Millisecond)
	commit := millis(w.state.Clock().Commit)
	if commit < 500*time.Millisecond {
		t.Errorf("DATA-11: the state expects commits of %v", commit)
	}
}

// Pauses of the sender beside its ticks do not count. It runs for 500 ms before each one.
func TestRepeatedPauses(t *testing.T) {
	w := newTicker()
	w.putTTL("k", 10*time.Second)
	for range 10 {
		w.delayTick(w.pass, time.Minute)
	}
	w.wantLife(t, 5*time.Second, 6*time.Second)
}

// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// waitRig is one daemon whose updates commit at once, with a client that sends a KEEP twice a second.
type waitRig struct {
	t       *testing.T
	m       *Machine
	now     time.Duration
	due     time.Duration
	timers  time.Duration // the lease that its timers need
	log     [][]byte
	asked   time.Duration
	expired int           // answers with a lease that has run out
	leaseAt time.Duration // of the first other answer
}

func newWaitRig(t *testing.T, timers time.Duration) *waitRig {
	return &waitRig{t: t, m: New(1 << 32), now: time.Second, timers: timers}
}

func (r *waitRig) do(in Input) {
	var fx Effects
	in.Now = r.now
	r.m.HandleInput(&in, &fx)
	r.due = fx.Deadline
	for _, f := range fx.Frames {
		h, _ := frame.ParseNativeHeader(f.Bytes)
		if h.Type == frame.NativeKept {
			k, _ := frame.ParseNativeKept(f.Bytes[frame.NativeHeaderSize:])
			r.kept(time.Duration(k.Time) * time.Millisecond)
		}
	}
	if len(fx.Updates) > 0 {
		r.commit(fx.Updates...)
	}
}

func (r *waitRig) kept(lease time.Duration) {
	switch {
	case lease == 0:
		r.t.Fatal("the registration has ended")
	case later(lease) < r.now-r.asked:
		r.expired++
	case r.leaseAt == 0:
		r.leaseAt = r.now
	}
}

func (r *waitRig) commit(updates ...[]byte) {
	r.log = append(r.log, updates...)
	r.do(Input{Kind: InputEntries, Entries: updates})
}

// begin gives the daemon a log of an epoch. If the log has an earlier epoch, start is the position after the change.
func (r *waitRig) begin(epoch update.Epoch, start update.Position, log ...[]byte) {
	r.log = nil
	r.do(Input{
		Kind: InputStatus, Epoch: epoch, Status: Status{Commits: true}, EpochStart: start, Lease: r.timers,
	})
	r.commit(log...)
}

// restart replaces the daemon by one that gets a snapshot.
func (r *waitRig) restart(epoch update.Epoch) {
	snapshot := r.m.State().Snapshot()
	r.m = New(2 << 32)
	r.do(Input{Kind: InputStatus, Epoch: epoch, Status: Status{Commits: true}, Snapshot: snapshot, Lease: r.timers})
}

// wantLeaseAfter requires the first lease soon after a time, and answers to all KEEPs before it.
func (r *waitRig) wantLeaseAfter(want time.Duration) {
	r.t.Helper()
	began := r.now
	r.leaseAt = 0
	r.expired = 0
	r.commit(update.AppendRegister(nil, uint64(r.now)))
	client := r.m.State().Registration(uint64(r.now))
	r.do(Input{Kind: InputConnOpened, Conn: 1})
	for ; r.leaseAt == 0 && r.now < began+2*time.Minute; r.now += 10 * time.Millisecond {
		if (r.now-began)%(time.Second/2) == 0 {
			r.asked = r.now
			r.do(Input{Kind: InputKeepalive, Conn: 1, Request: 1, Client: client})
		}
		if r.due != 0 && r.now >= r.due {
			r.do(Input{Kind: InputTime})
		}
	}
	took := r.leaseAt - began
	isAnswered := r.expired >= int(want/(time.Second/2))
	if took < want || took > want+time.Second || !isAnswered {
		r.t.Errorf("WAIT: the first lease comes after %v and %d other answers, want %v", took, r.expired, want)
	}
}

// newData returns the first updates of an epoch that begins with some rules, and their raise.
func newData(epoch update.Epoch, rules uint64) [][]byte {
	return [][]byte{update.AppendBegin(nil, epoch), update.AppendRules(nil, rules), data.AppendLockWait(nil), liveRules}
}

// After data has begun, no program gets a lease while one from before can last.
func TestLockWait(t *testing.T) {
	const long = 60 * time.Second // more than MaxKeepalives KEEPs
	old := [][]byte{update.AppendBegin(nil, 1000), update.AppendRules(nil, 3), update.AppendSessionLease(nil, long)}
	t.Run("all rules", func(t *testing.T) {
		for rules := uint64(1); rules <= data.Rules; rules++ {
			r := newWaitRig(t, 0)
			r.begin(1000, 0, newData(1000, rules)...)
			r.restart(1000)
			r.wantLeaseAfter(later(SessionTime))
			r.restart(1000)
			r.wantLeaseAfter(0)
		}
	})
	t.Run("own timers", func(t *testing.T) {
		for rules := uint64(1); rules <= data.Rules; rules++ {
			r := newWaitRig(t, long)
			r.begin(1000, 0, newData(1000, rules)...)
			r.wantLeaseAfter(later(long))
		}
	})
	t.Run("lease of the chosen log", func(t *testing.T) {
		r := newWaitRig(t, 0)
		r.begin(9001, 4, slices.Concat(old, newData(9001, 3))...)
		r.wantLeaseAfter(later(long))
	})
	t.Run("lease of the replaced data, at another daemon", func(t *testing.T) {
		r := newWaitRig(t, 0)
		r.begin(1000, 0, old...)
		r.begin(9001, 0, newData(9001, data.Rules)...)
		other := newWaitRig(t, 0)
		other.begin(9001, 0, r.log...)
		other.wantLeaseAfter(later(long))
	})
	t.Run("return after the wait", func(t *testing.T) {
		r := newWaitRig(t, 0)
		r.begin(1000, 0, old[0], liveRules)
		r.begin(9000, 3, old[0], liveRules, update.AppendBegin(nil, 9000))
		r.wantLeaseAfter(0)
	})
}

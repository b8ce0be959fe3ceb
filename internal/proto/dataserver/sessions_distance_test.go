// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"testing"
	"time"

	"evensong/internal/proto/data"
)

func TestEstimatedLease(t *testing.T) {
	const s, lan = time.Second, 450 * time.Millisecond
	for _, x := range []struct{ set, delay, lease, earlier time.Duration }{
		{lan, 0, 3 * s, 3 * s},
		{lan, s, 5 * s, 6 * s},
		{lan, time.Minute, MaxEstimatedLease, MaxEstimatedLease},
		{9 * s, 0, 27 * s, 27 * s},
		{9 * s, s, 27 * s, 27 * s},
	} {
		pause := x.set + x.delay
		lease, earlier := EstimatedLease(pause, x.delay), EarlierLease(pause, x.delay, 0, false)
		if lease != x.lease || earlier != x.earlier {
			t.Errorf("%+v: the lease is %v, and the earlier one %v", x, lease, earlier)
		}
	}
}

// The wait for the leases of absent voters outlasts a restart, and leaves no long lease behind.
func TestWaitForAbsentVoters(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		r := newWaitRig(t, 0)
		r.do(Input{Kind: InputStatus, Epoch: 1001, Status: Status{Commits: true}, Earlier: MaxEstimatedLease})
		r.commit(newData(1001, data.Rules)...)
		if restarts {
			r.restart(1001)
		}
		r.wantLeaseAfter(later(MaxEstimatedLease))
		if lease := r.m.lease(); lease.Longest != SessionTime {
			t.Errorf("restart %t: the lease after the wait is %+v", restarts, lease)
		}
	}
}

// A session whose lease runs out after a rise of the delay gets that time for its renewal, but only once.
func TestRisingDelayEndsNoSession(t *testing.T) {
	const began, delay = time.Minute, 15 * time.Second
	w := newDaemon(t)
	client := w.holder(began, 7)
	w.keep(began, 1, client)
	for after := time.Duration(0); after <= delay; after += time.Second {
		w.input(began+after, Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000, Delay: delay})
		w.input(began+after, Input{Kind: InputTime})
		if w.holds(client) != (after < delay) {
			t.Errorf("%v after the rise, the client holds: %t", after, w.holds(client))
		}
	}
}

// That time has the bound of a lease.
func TestGraceIsBounded(t *testing.T) {
	const began = time.Minute
	l := newLeases(1)
	l.setDelay(began, time.Hour, true)
	if l.grace != began+MaxEstimatedLease {
		t.Errorf("the grace is %v", l.grace-began)
	}
}

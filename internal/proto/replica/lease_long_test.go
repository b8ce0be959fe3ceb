// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/rtt"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// wantLease gives a replica the estimates with which it asks for a lease of some length.
func wantLease(m *Machine, length time.Duration) {
	m.SetDistance(Distance{RoundTrip: time.Second, Pause: length})
	m.lease.tickTimes = rtt.Estimator{}
}

// misjudge gives a replica arbitrary estimates. Safety must not depend on them.
func (w *world) misjudge(m *Machine) { wantLease(m, leaseTime<<w.r.IntN(7)) }

// abandon lets a daemon renew its lease, also near a review of the bound. Then the others go on without it, some of
// them after a restart.
func (w *world) abandon(one int) {
	all := uint8(1<<len(w.daemons) - 1)
	w.late = 0
	w.slow = 0
	c := w.regroup(all)
	w.settle(c, 3)
	w.pass(waitOf(data.MaxReadLease))
	w.settle(c, 3)
	for range 1 + w.r.IntN(4) {
		w.pass([...]time.Duration{0, leaseTime, time.Second, reviewTime}[w.r.IntN(4)])
		w.slow = all * uint8(w.r.IntN(4)/3)
		w.latest(one)
		w.settle(c, 1+w.r.IntN(4))
	}
	restarts := w.r.IntN(3)
	for d := range w.daemons {
		if d == one || w.r.IntN(2) >= restarts {
			continue
		}
		if w.r.IntN(2) == 0 {
			w.compact(d)
		}
		if w.durable[d] && w.r.IntN(2) == 0 {
			w.crash(d)
		} else {
			w.stop(d)
		}
	}
	w.slow = 0
	c = w.regroup(all &^ (1 << one))
	for range 3 {
		w.settle(c, 3)
		w.wait()
	}
}

// TestModelLongLeases plays schedules in which the leases and their bound change all the time.
func TestModelLongLeases(t *testing.T) {
	play := func(seed uint64, verbose bool) *world {
		return newWorldWith(seed, verbose, func(w *world) {
			w.leased = true
			w.distant = true
			w.ordered = 0
		}).play(slices.Concat([]action{{4, (*world).abandon}}, actions))
	}
	few := testlong.Size[uint64](t, 30, 150)
	eachSchedule(t, few, 5000, play)
}

// pass lets time pass, and delivers the messages of the replicas' timers.
func (r *ringOf) pass(length time.Duration) {
	const step = 10 * time.Millisecond
	for range length / step {
		r.passed += step
		for _, m := range r.all {
			var fx Effects
			m.Advance(r.now(), &fx)
			r.order(m, &fx)
		}
	}
}

// lease lets a replica ask for a lease, and returns the length that it gets.
func (r *ringOf) lease(m *Machine, length time.Duration) time.Duration {
	var fx Effects
	wantLease(m, length)
	m.Read(r.now(), Read{}, 0, &fx)
	r.order(m, &fx)
	return m.Page(r.now(), 0, 0).Until - r.now()
}

// restart returns the next run of a replica, which starts at the present time.
func (r *ringOf) restart(m *Machine) *Machine {
	m.cfg.Now = r.now()
	return restarted(m, Sound)
}

// mustOutlast requires that updates commit after the lease of an absent daemon, and not before.
func (r *ringOf) mustOutlast(holder *Machine) {
	r.t.Helper()
	for ; r.now() < holder.lease.until; r.pass(10 * time.Millisecond) {
		if slices.ContainsFunc(r.all, func(m *Machine) bool { return m.State() == StateStarted }) {
			r.t.Fatalf("DATA-10: updates commit %v before the end of a lease", holder.lease.until-r.now())
		}
	}
	r.pass(waitOf(data.MaxReadLease))
	r.mustRun()
}

func (r *ringOf) mustRun() {
	r.t.Helper()
	for _, m := range r.all {
		if m.State() != StateStarted {
			r.t.Fatalf("LIVE: %s is %v", m.cfg.Me, m.State())
		}
	}
}

// threeVoters returns a ring of three.
func threeVoters(t *testing.T) (r *ringOf, a, b, c *Machine) {
	t.Helper()
	r = &ringOf{t: t, direct: true}
	r.form(replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3))
	return r, r.all[0], r.all[1], r.all[2]
}

// orderedVoters returns a ring of three that acknowledge their writes in the order.
func orderedVoters(t *testing.T) (r *ringOf, a, b, c *Machine) {
	t.Helper()
	r = &ringOf{t: t}
	r.form(replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3))
	return r, r.all[0], r.all[1], r.all[2]
}

// Old rules have no bound for leases, so a lease stays short until their raise.
func TestLongLeaseNeedsBound(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	r.form(oldReplicas()...)
	a := r.all[0]
	for _, step := range []struct {
		rules uint64
		want  time.Duration
	}{{4, leaseTime}, {data.LiveRules, data.MaxReadLease}} {
		r.pass(waitOf(data.MaxReadLease))
		r.order(a, &Effects{Sends: []Send{{Payload: AppendUpdate(nil, update.AppendRules(nil, step.rules))}}})
		got := r.lease(a, time.Hour)
		if got != step.want {
			t.Errorf("DATA-10: with rules %d, the lease lasts %v, want %v", step.rules, got, step.want)
		}
	}
}

// An operator chooses a replica that knows neither the tick nor its bound.
func TestLongLeaseBeforeRecovery(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		r, a, b, c := threeVoters(t)
		r.form(a, b)
		r.lease(a, data.MaxReadLease)
		r.form(c)
		r.choose(c, "c", 9000)
		if restarts {
			r.form(r.restart(c))
		}
		r.mustOutlast(a)
	}
}

// All voters lose their data while a daemon without a vote has a lease.
func TestLongLeaseBeforeBootstrap(t *testing.T) {
	r, a, b, c := threeVoters(t)
	d := replicaOf("d", 4)
	r.form(a, b, c, d)
	r.lease(d, 2*time.Second)
	voters := []*Machine{replicaOf("a", 5), replicaOf("b", 6), replicaOf("c", 7)}
	for _, m := range voters {
		m.SetNamed([]string{"a", "b", "c", "d"})
	}
	r.form(voters...)
	r.mustOutlast(d)
	if !voters[0].BeganWithoutAll() {
		t.Error("locks do not wait for the lease of the absent daemon")
	}
}

// Updates wait neither for the bound, nor for a daemon that has returned, nor for the restart of one voter.
func TestNoNeedlessWait(t *testing.T) {
	r, a, b, c := threeVoters(t)
	r.lease(a, data.MaxReadLease)
	r.form(a, b)
	r.mustRun()
	r.lease(a, data.MaxReadLease)
	r.form(b, c)
	r.form(a, b, c)
	r.mustRun()
	r.form(a, b, r.restart(c))
	r.mustRun()
}

// The bound stays while a daemon needs it, and falls afterwards.
func TestBoundFalls(t *testing.T) {
	r, a, b, _ := threeVoters(t)
	r.lease(a, time.Second)
	length := a.Len()
	for range 100 {
		r.pass(time.Second)
		r.lease(a, time.Second)
	}
	if a.Len() != length {
		t.Errorf("steady leases have caused %d updates", a.Len()-length)
	}
	r.pass(4 * reviewTime)
	durable, _, _ := b.DurableState()
	if durable.forgottenLease() != leaseTime || b.Deadline() != 0 {
		t.Errorf("LIVE: the bound is %v, and the deadline %v", b.bound(), b.Deadline())
	}
}

// A tick crosses the update that lowers the bound. The other voters restart at the worst moment.
func TestTickBesideLowerBound(t *testing.T) {
	for _, isTickFirst := range []bool{true, false} {
		r, a, b, c := threeVoters(t)
		r.lease(a, data.MaxReadLease)
		r.pass(time.Second)
		var tick Effects
		wantLease(a, data.MaxReadLease)
		a.lease.sendTick(r.now(), a.bound(), &tick)
		lower := func() {
			update := update.AppendLowerReadBound(nil, leaseTime, b.bound().Since)
			r.order(b, &Effects{Sends: []Send{{Payload: AppendUpdate(nil, update)}}})
		}
		if isTickFirst {
			r.order(a, &tick)
			lower()
			r.pass(leaseTime)
			r.form(r.restart(b), r.restart(c))
			r.mustOutlast(a)
			continue
		}
		lower()
		before := a.lease.until
		r.order(a, &tick)
		if a.lease.until > before {
			t.Errorf("DATA-10: a lease of %v begins after the bound has fallen", a.lease.until-r.now())
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"
	"time"
)

// A quorum confirms a read while an update waits for its delivery. Only a calm replica reports that early.
func TestEarlyAnswer(t *testing.T) {
	for name, meanwhile := range map[string]func(r *ringOf, a *Machine){
		"calm": func(_ *ringOf, a *Machine) { a.HandlePreviewed(1) },
		"a message that the replica has not seen": func(*ringOf, *Machine) {},
		"an uncommitted list": func(r *ringOf, a *Machine) {
			r.order(a, r.proposeRemoval(a, "c"))
			a.HandlePreviewed(1)
		},
		"a disk error": func(r *ringOf, a *Machine) {
			r.failDisk(r.all[2], DiskFull)
			a.HandlePreviewed(1)
		},
	} {
		r := directRing(t, 3)
		a, b := r.all[0], r.all[1]
		var question Effects
		a.Ask(r.now(), Read{Conn: 1}, 1, &question)
		if p := a.Page(r.now(), 0, 0); p.Until != 0 || p.Position != uint64(a.Len()) {
			t.Errorf("DATA-10: after a question, the page is %+v", p)
		}
		if name == "calm" {
			a.HandleReceived(AppendUpdate(nil, []byte("x")))
		}
		meanwhile(r, a)
		fx := r.tell(b, a, r.tell(a, b, &question))
		if (len(fx.Confirmed) == 1) != (name == "calm") || len(fx.Reads) > 0 {
			t.Errorf("DATA-2: %s: early answers %v, final answers %v", name, fx.Confirmed, fx.Reads)
		}
		a.HandleSignal(fx)
		if len(fx.Reads) != 1 || fx.Reads[0].Position != 0 {
			t.Errorf("LIVE: %s: the end of the configuration gives back %v", name, fx.Reads)
		}
	}
}

// deliverOwn delivers the messages of a replica only to itself.
func (r *ringOf) deliverOwn(m *Machine, now time.Duration, sent, out *Effects) {
	r.t.Helper()
	for _, s := range sent.Sends {
		if err := m.HandleMessage(now, now, m.cfg.Me, s.Payload, out); err != nil {
			r.t.Fatal(err)
		}
	}
}

// Open questions are bounded. If their datagrams are lost, each read gets its answer through the order.
func TestLostQuestions(t *testing.T) {
	r := directRing(t, 3)
	a := r.all[0]
	var late, out Effects
	for range maxQuestions + 1 {
		a.Ask(r.now(), Read{Conn: 1}, 0, &Effects{})
	}
	a.Advance(a.Deadline(), &late)
	r.deliverOwn(a, r.now(), &late, &out)
	if len(out.Reads) != maxQuestions || out.Reads[0].Position != a.Len() || a.Reading() {
		t.Errorf("LIVE: the reads get %v", out.Reads)
	}
}

// The voters change after an early answer, so that its quorum is too small. The final answer comes through the order.
func TestVotersChangeAfterEarlyAnswer(t *testing.T) {
	r := directRing(t, 4)
	a, b := r.all[0], r.all[1]
	var question, late, out Effects
	a.HandleReceived(AppendUpdate(nil, []byte("x")))
	a.Ask(r.now(), Read{Conn: 1}, 1, &question)
	a.HandlePreviewed(1)
	early := r.tell(b, a, r.tell(a, b, &question))
	r.update(a)
	err := r.addVoter(a, "d")
	for _, m := range r.all {
		holds := r.write(m)
		r.order(m, holds)
		r.tell(m, a, holds)
	}
	if err != nil || len(early.Confirmed) != 1 || !a.Agreed() {
		t.Fatalf("error %v, early answers %v, the list is committed: %t", err, early.Confirmed, a.Agreed())
	}
	now := r.now() + time.Minute
	a.Advance(now, &late)
	r.deliverOwn(a, now, &late, &out)
	a.HandleDelivered(1, &out)
	if len(out.Reads) != 1 || out.Reads[0].Position != a.Len() {
		t.Errorf("LIVE: the read gets %v", out.Reads)
	}
}

// The owner's IDs are random, so no bit of them may mark a question of Ask.
func TestOrderedReadIndexWithAnyID(t *testing.T) {
	for _, id := range []uint64{1, askedID + 1, 1<<64 - 1} {
		r := directRing(t, 3)
		a := r.all[0]
		var late, out Effects
		a.ReadIndex(r.now(), id, 0, &Effects{})
		now := r.now() + time.Minute
		a.Advance(now, &late)
		r.deliverOwn(a, now, &late, &out)
		for _, m := range r.all { // with failing disks, the replica asks only in the order
			r.failDisk(m, DiskFails)
		}
		var ordered Effects
		a.ReadIndex(now, id, 0, &ordered)
		err := a.HandleMessage(now, now, "a", ordered.Sends[0].Payload, &out)
		if err != nil || len(out.ReadIndexes) != 2 {
			t.Errorf("LIVE: two requests with the ID %#x get %v, %v", id, out.ReadIndexes, err)
		}
	}
}

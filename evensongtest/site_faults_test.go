// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// A siteFault happens to the last site, or to the last daemons. Its function returns when the fault is over.
type siteFault struct {
	name string
	run  func(x *siteTrial)
}

const siteFaultTime = 12 * time.Second

var siteFaults = []siteFault{
	{"none", func(*siteTrial) { time.Sleep(siteFaultTime) }},
	{"uplink down for 1 s", func(x *siteTrial) { x.cutUplink(time.Second) }},
	{"uplink down for 5 s", func(x *siteTrial) { x.cutUplink(5 * time.Second) }},
	{"uplink 600 ms late", func(x *siteTrial) { x.delayUplink(600 * time.Millisecond) }},
	{"two get 600 ms late", (*siteTrial).delayTwoGradually},
	{"one hung", func(x *siteTrial) {
		x.inject(hang, x.last(1)...)
		time.Sleep(siteFaultTime)
		x.inject((*daemon).resume, x.last(1)...)
	}},
	{"one dead, uplink late", func(x *siteTrial) {
		x.inject((*daemon).crash, x.last(1)...)
		time.Sleep(25 * time.Second)
		x.delayUplink(600 * time.Millisecond)
	}},
}

func (x *siteTrial) last(n int) []*daemon { return x.daemons[len(x.daemons)-n:] }

func (x *siteTrial) cutUplink(length time.Duration) {
	site := x.last(x.sizes[len(x.sizes)-1])
	crosses := func(from, to *network.Machine) bool { return from.Uplink != to.Uplink }
	x.inject(func(d *daemon) { d.Drops = crosses }, site...)
	time.Sleep(length)
	x.inject(func(d *daemon) { d.Drops = nil }, site...)
}

func (x *siteTrial) delayUplink(more time.Duration) {
	x.inject(func(d *daemon) { d.Uplink.Delay += more }, x.last(1)...)
	time.Sleep(siteFaultTime)
	x.inject(func(d *daemon) { d.Uplink.Delay -= more }, x.last(1)...)
}

func (x *siteTrial) delayTwoGradually() {
	const steps = 60
	for range steps {
		x.inject(func(d *daemon) { d.Far += 5 * time.Millisecond }, x.last(2)...)
		time.Sleep(siteFaultTime / steps)
	}
	x.inject(func(d *daemon) { d.Far = 0 }, x.last(2)...)
}

// siteScore is the result of a trial between sites.
type siteScore struct {
	messages, views int64
	pause           time.Duration
}

// play runs one trial under a load that fits the uplinks. Both ends of the ring hold locks that the other end waits
// for, with the default lease and a short one. The layout of nine daemons has non-voters.
func (f siteFault) play(t *testing.T, seed uint64, hasGroups bool) (got siteScore) {
	synctest.Test(t, func(t *testing.T) {
		x := layout{sizes: [][]int{{3, 2}, {3, 3, 3}}[seed%2], trip: millis(20, 40, 80)[seed%3]}.start(t, seed, nil)
		first, last := x.daemons[0], x.last(2)[0]
		stop := func() int64 { return 0 }
		if hasGroups {
			x.join()
			stop = x.members[0].sendEvery(t, 50*time.Millisecond)
		}
		locks := append(x.contend(first, last), x.contend(last, first)...)
		updates := newProgram(t, x.Cluster, first).update(t, "k", new(atomic.Bool))
		byteTime := 8 * time.Microsecond / []time.Duration{2, 10}[seed/2%2] // Mbit/s
		x.inject(func(d *daemon) { d.Uplink.ByteTime = byteTime }, x.daemons...)
		time.Sleep(time.Second)
		began := time.Now()
		f.run(x)
		time.Sleep(8 * time.Second)
		sent := stop()
		got.pause = updates.note()
		x.inject(func(d *daemon) { d.Uplink.ByteTime = 0 }, x.daemons...)
		time.Sleep(8 * time.Second) // a backlog is no loss
		if hasGroups {
			got.messages = missedBy(x.members, sent)
			got.views = x.members[0].views.Load()
		}
		for _, s := range locks {
			s.took(t, began)
		}
		x.awaitAll()
	})
	return got
}

// contend takes two locks at one daemon, and waits for them at another. The second has a short lease.
func (x *siteTrial) contend(at, nextAt *daemon) (locks []*succession) {
	for i, options := range [][]replicated.Option{nil, {replicated.WithLease(time.Second)}} {
		name := fmt.Sprint(at.Name, i)
		s := &succession{holder: &program{Space: x.Open(at.Name, "sites", options...), c: x.Cluster}}
		s.first = s.holder.hold(name)
		for deadline := time.Now().Add(time.Minute); s.first.began.Load() == nil; time.Sleep(updateInterval) {
			if time.Now().After(deadline) {
				x.t.Fatalf("the program at %s does not get a free lock", at.Name)
			}
		}
		next := &program{Space: x.Open(nextAt.Name, "sites"), c: x.Cluster}
		s.next = next.hold(name)
		locks = append(locks, s)
	}
	return locks
}

// TestSiteFaults offers the rows to the search. No lock has two holders, and the daemons meet again.
func TestSiteFaults(t *testing.T) {
	testlong.Test(t, "a long simulation")
	rows := uint64(len(siteFaults))
	for seed := range testseed.Of(t, 4, 168) {
		siteFaults[seed%rows].play(t, seed, seed/4%2 == 0)
	}
}

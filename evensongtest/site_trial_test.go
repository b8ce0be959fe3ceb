// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/node"
	"evensong/internal/sim/network"
)

// A layout describes sites whose daemons share an uplink. The ring is ordered by site.
type layout struct {
	sizes []int
	trip  time.Duration
	mbit  int // of each uplink, whose queue holds 50 ms; zero: no limit
}

var narrowLayouts = []layout{{[]int{3, 3, 3}, 40 * time.Millisecond, 2}, {[]int{8, 8}, 40 * time.Millisecond, 10}}

// A siteTrial is a cluster with a layout.
type siteTrial struct {
	*Cluster
	layout
	t       *testing.T
	uplinks []network.Lane
	members []*groupMember
}

// A groupMember counts its events.
type groupMember struct {
	*client.Conn
	views, messages atomic.Int64
	isClosed        atomic.Bool
}

// names returns the names of the daemons. Their first letter is the site.
func (l layout) names() (names []string) {
	for site, size := range l.sizes {
		for i := range size {
			names = append(names, fmt.Sprintf("%c%d", 'a'+site, i+1))
		}
	}
	return names
}

// start starts all daemons together, behind their uplinks. They have no data, unless tune is nil.
func (l layout) start(t *testing.T, seed uint64, tune func(*node.Config)) *siteTrial {
	names := l.names()
	x := &siteTrial{Cluster: Config{Seed: seed}.Start(t, names...), layout: l, t: t}
	x.uplinks = make([]network.Lane, len(l.sizes))
	x.Crash(names...)
	x.inject(func(d *daemon) {
		d.Uplink = &x.uplinks[d.Name[0]-'a']
		*d.Uplink = network.Lane{Delay: l.trip / 2, Queue: 50 * time.Millisecond}
		if l.mbit > 0 {
			d.Uplink.ByteTime = 8 * time.Microsecond / time.Duration(l.mbit)
		}
		if tune != nil {
			d.durable, d.faults.configure = nil, tune
		}
	}, x.daemons...)
	began := time.Now()
	x.Restart(names...)
	x.awaitAll()
	t.Logf("%v: the ring has formed after %v", l, time.Since(began))
	return x
}

// join gives a group a member at each daemon, and waits until the timers have adapted.
func (x *siteTrial) join() {
	x.members = x.joinGroup(x.t, 10*time.Second+time.Duration(x.seed%100)*37*time.Millisecond)
}

// joinGroup gives a group a member at each daemon. Their views count after a wait.
func (c *Cluster) joinGroup(t *testing.T, wait time.Duration) (members []*groupMember) {
	for _, d := range c.daemons {
		m := &groupMember{Conn: c.Dial(d.Name)}
		members = append(members, m)
		go m.count(t)
	}
	time.Sleep(wait)
	for _, m := range members {
		m.views.Store(0)
	}
	return members
}

// missedBy returns how many of the sent messages the members lack, in sum. A closed connection does not count.
func missedBy(members []*groupMember, sent int64) (missed int64) {
	for _, m := range members {
		if !m.isClosed.Load() {
			missed += sent - m.messages.Load()
		}
	}
	return missed
}

// sendEvery sends small messages in the background. The returned function stops that, and returns their number.
func (m *groupMember) sendEvery(t *testing.T, interval time.Duration) (stop func() int64) {
	var sent atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for m.Send(t.Context(), "g", make([]byte, 100)) == nil {
			sent.Add(1)
			select {
			case <-ctx.Done():
				return
			case <-time.After(interval):
			}
		}
	}()
	return func() int64 {
		cancel()
		synctest.Wait()
		return sent.Load()
	}
}

func (m *groupMember) count(t *testing.T) {
	defer m.isClosed.Store(true)
	err := m.Join(t.Context(), "g")
	if err != nil {
		t.Error(err)
	}
	for e := range m.Events(t.Context()) { //nolint:errcheck // an error ends the loop
		switch e.(type) {
		case *client.View:
			m.views.Add(1)
		case *client.Message:
			m.messages.Add(1)
		}
	}
}

// idleRate returns the kbit/s on the first uplink.
func (x *siteTrial) idleRate() (rate int) {
	const seconds = 20
	x.inject(func(d *daemon) { d.Uplink.Offered = 0 }, x.daemons[0])
	time.Sleep(seconds * time.Second)
	x.inject(func(d *daemon) { rate = d.Uplink.Offered * 8 / seconds / 1000 }, x.daemons[0])
	return rate
}

// awaitAll waits until the running daemons have one ring. Unlike the cluster's methods, it also waits for late ones.
func (c *Cluster) awaitAll() {
	for end := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		c.net.Lock()
		running := slices.DeleteFunc(slices.Clone(c.daemons), func(d *daemon) bool { return d.node == nil })
		isApart := func(d *daemon) bool { return len(d.node.Configuration().Members) != len(running) }
		areApart := slices.ContainsFunc(running, isApart)
		c.net.Unlock()
		if !areApart {
			return
		}
		if time.Now().After(end) {
			c.t.Fatal("LIVE-1: the daemons do not meet again")
		}
	}
}

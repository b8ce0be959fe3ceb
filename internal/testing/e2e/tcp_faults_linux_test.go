// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"evensong/replicated"
)

// All UDP is dropped. Each fault hits the daemon of the lock's holder, and lasts until another program has the lock.
func TestTCPFaults(t *testing.T) {
	t.Parallel()
	directAndProxied(t, func(t *testing.T, c *tcpCluster) {
		wantNoUDP := c.dropUDP()
		c.started()
		if c.daemons[0].said("uses a different configuration") {
			t.Error("the same list of peers counts as a different configuration")
		}
		k := c.startContest(20*time.Millisecond, c.daemons...)
		var d *daemon
		faults := []fault{
			{"kill", func() { d.kill() }, func() { d.start() }},
			{"pause", func() { d.hold() }, func() { d.resume() }},
			{"partition", func() { c.net.split(d.i) }, func() { c.net.split() }},
		}
		for _, f := range faults {
			d = k.awaitHolder(nil).at
			t.Log(f.text, d.name)
			f.begin()
			c.awaitWithout(d)
			k.awaitHolder(d)
			f.end()
			c.settled(20 * time.Second)
			k.awaitWrites()
			if slices.ContainsFunc(c.daemons, func(d *daemon) bool { return d.said("long packets get lost") }) {
				t.Errorf("a %s counts as a path that drops long packets", f.text)
			}
		}
		if c.proxies != nil {
			c.restartProxyOfHolder(k)
		}
		k.finish()
		c.judge(20 * time.Second)
		wantNoUDP()
	})
}

// restartProxyOfHolder kills a proxy, and starts it again. That may change the view, but must not cost the lock.
func (c *tcpCluster) restartProxyOfHolder(k *contest) {
	term, began := k.awaitHolder(nil), time.Now()
	c.proxies[term.at.i].Kill()
	c.startProxy(term.at)
	k.awaitWrites()
	c.settled(20 * time.Second)
	if term.ctx.Err() != nil {
		c.t.Errorf("the restart of a proxy has cost the lock; stalls: %v", c.stalls(began))
	}
	c.t.Logf("%d view changes for the restart of a proxy", c.viewChanges(began))
}

// All UDP is dropped. Reads and writes are linearizable under brief random faults, which include one-way cuts.
func TestTCPHistories(t *testing.T) {
	t.Parallel()
	directAndProxied(t, func(t *testing.T, c *tcpCluster) {
		wantNoUDP := c.dropUDP()
		c.started()
		histories := number(t, "EVENSONG_E2E_HISTORIES", 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(histories)*time.Minute)
		defer cancel()
		var maps []*replicated.Map[int64]
		for _, d := range c.daemons {
			opts := []replicated.Option{onlyAt(d)}
			if d.i == 0 {
				opts = append(opts, replicated.WithLatest())
			}
			maps = append(maps, openHistories(ctx, t, "unix:"+d.socket(), opts))
		}
		c.judgeHistories(ctx, maps, histories)
		c.judge(time.Minute)
		wantNoUDP()
	})
}

// Sixteen daemons form a ring without UDP, and again after a kill.
func TestTCPSixteen(t *testing.T) {
	c := newTCPCluster(t, 16)
	wantNoUDP := c.dropUDP()
	c.startLarge()
	c.flow(c.members, largeWait)
	d := c.representative()
	d.kill()
	c.awaitWithout(d)
	c.restart(d)
	c.judge(largeWait)
	wantNoUDP()
}

// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// mixture gives the programs of an office different leases, and adds the faults that concern them.
type mixture struct {
	*office
	end     time.Duration // of its faults
	handles []handle
	exits   int // exits that a daemon has seen
	short   int // faults of a holder whose session had a short lease
}

// A handle is a daemon's handle of the process of a program.
type handle struct {
	h      *host
	life   int
	client update.Registration
}

func (m *mixture) prepare(o *office, end time.Duration) {
	m.office = o
	w, r := o.w, o.r
	leases := []uint32{1000, 0, 2000, 1000, 1300}
	for i, p := range o.programs {
		p.terms = frame.NativeTermsInfo{LeaseMillis: leases[i], OnExit: r.IntN(2) == 0}
		p.c.home = o.programs[i/3*3].c.home // so that a lost daemon has sessions with different leases
	}
	w.bound = func(h *host, b node.Binding) { m.handles = append(m.handles, handle{h, h.life, b.Client}) }
	m.end = end - 6*time.Second
	at := func() time.Duration { return time.Duration(r.Int64N(int64(m.end))) }
	w.at(at(), m.slowDown)
	for _, fault := range []func(*locker){m.kill, m.strand, m.strand, m.move, m.move} {
		isLong := r.IntN(3) > 0
		w.at(at(), func() { m.hitHolder(isLong, fault) })
	}
}

// hitHolder waits for a holder whose lease is long or short, as isLong says, and injects a fault. The holder then keeps
// the lock for as long as it can.
func (m *mixture) hitHolder(isLong bool, fault func(*locker)) {
	i := slices.IndexFunc(m.programs, (*locker).holds)
	if i < 0 || !m.programs[i].commits || (m.programs[i].terms.LeaseMillis == 1000) == isLong {
		if m.w.now < m.end {
			m.w.after(20*time.Millisecond, func() { m.hitHolder(isLong, fault) })
		}
		return
	}
	p := m.programs[i]
	wants, until := p.wants, m.w.now+3*time.Second
	p.wants = func() bool { return m.w.now < until || wants() }
	if h := m.w.hosts[p.c.host]; h.node != nil && h.applier.State() != nil {
		if h.applier.State().ShortLease(update.Registration(p.client)) != 0 {
			m.short++
		}
	}
	fault(p)
}

// kill ends the process of the holder. Daemons with its handle learn that soon, and another process begins.
func (m *mixture) kill(p *locker) {
	client := update.Registration(p.client)
	p.c.hang(true)
	p.forget(p.began)
	p.c.dialLater(time.Second)
	for _, k := range m.handles {
		if k.client == client {
			m.w.after(time.Duration(m.r.Int64N(int64(5*time.Millisecond))), func() { m.reportExit(k) })
		}
	}
}

func (m *mixture) reportExit(k handle) {
	h := k.h
	h.deliver()
	n, ok := h.node.(present)
	if ok && h.life == k.life && !h.paused && m.w.failure == nil {
		m.exits++
		n.HandleExit(h.clock(), k.client, &h.fx)
		h.perform()
	}
}

// slowDown lets the expected pause of the ring grow for a while.
func (m *mixture) slowDown() {
	h := m.w.hosts[m.r.IntN(len(m.w.hosts))]
	before, slow := h.file, h.file
	slow.edited, slow.ring = true, m.w.ring
	slow.ring.TokenTimeout = max(m.w.ring.TokenTimeout, time.Duration(400+m.r.IntN(600))*time.Millisecond)
	h.edit(slow)
	m.w.after(time.Duration(m.r.Int64N(int64(5*time.Second))), func() { h.edit(before) })
}

// strand lets the daemon of the holder hang. Its programs count on their leases, and the others wait for the lock.
func (m *mixture) strand(p *locker) {
	h := m.w.hosts[p.c.host]
	h.pause()
	if h.paused {
		m.w.after(4*time.Second, h.resume)
	}
}

// move lets the holder continue at another daemon with another lease. It soon loses that connection, too.
func (m *mixture) move(p *locker) {
	if p.terms.LeaseMillis == 1000 {
		p.terms.LeaseMillis = 2500
	} else {
		p.terms.LeaseMillis = 1000
	}
	p.c.home = m.r.IntN(len(m.w.hosts))
	p.c.hang(true)
	p.c.dialLater(time.Millisecond)
	m.w.after(time.Duration(m.r.Int64N(int64(400*time.Millisecond))), func() {
		p.c.hang(true)
		p.c.dialLater(3 * time.Second)
	})
}

// TestMixedLeases is TestLocks for programs with short leases and the release on exit, beside others (DATA-8).
func TestMixedLeases(t *testing.T) {
	var turns, exits, short atomic.Int64
	few := testlong.Size[uint64](t, 1, 4)
	testseed.Each(t, few, 20, func(seed uint64) string {
		var m mixture
		n, _, bad := runLocks(seed, m.prepare)
		turns.Add(int64(n))
		exits.Add(int64(m.exits))
		short.Add(int64(m.short))
		return bad
	})
	t.Logf("the lock had %d holders; %d had a fault during a short lease, and daemons saw %d exits",
		turns.Load(), short.Load(), exits.Load())
	if testseed.Several() && (turns.Load() < 100 || short.Load() == 0) {
		t.Error("too few holders, or no fault during a short lease")
	}
}

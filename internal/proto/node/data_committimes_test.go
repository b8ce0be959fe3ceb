// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// above returns the number of updates that took longer than a bound. With zero, it returns all.
func (h CommitTimes) above(bound time.Duration) (n uint64) {
	for _, k := range h.Buckets[slices.Index(CommitBounds[:], bound)+1:] {
		n += k
	}
	return n
}

// A daemon counts the updates of its own clients, with the wait for the disks, and also after a membership change.
func TestCommitTimes(t *testing.T) {
	c := durableCluster(t, "a", "b", "c")
	write := func() {
		for i, n := range c.nodes {
			_, mark := n.m.Replica().Since(replica.Mark{})
			n.m.HandleDataWritten(c.Now, mark, &n.fx)
			c.after(i)
		}
		c.Pass(20 * time.Millisecond)
	}
	x, id := c.dialData(0, "x"), uint64(0)
	update := func() {
		id++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, id)))
	}
	for round := range 2 {
		for range 5 {
			write()
		}
		own, other := c.nodes[0].m.CommitTimes(), c.nodes[1].m.CommitTimes()
		for range 3 {
			update()
			c.Pass(10 * time.Millisecond)
		}
		c.Pass(300 * time.Millisecond)
		if got := c.nodes[0].m.CommitTimes(); got != own {
			t.Errorf("round %d: before the disks have written: %+v, want %+v", round, got, own)
		}
		write()
		got := c.nodes[0].m.CommitTimes()
		slow, slower := got.above(250*time.Millisecond)-own.above(250*time.Millisecond), got.above(500*time.Millisecond)-own.above(500*time.Millisecond)
		if sum := got.Seconds - own.Seconds; slow != 3 || slower != 0 || sum < 0.9 || sum > 1.1 {
			t.Errorf("round %d: %+v after %+v, want three updates of about 0.33 s", round, got, own)
		}
		if got := c.nodes[1].m.CommitTimes(); got != other {
			t.Errorf("round %d: another daemon has counted them: %+v", round, got)
		}
		c.side[0] = 1
		update() // it never commits
		c.Pass(5 * time.Second)
		c.side[0] = 0
		c.Pass(5 * time.Second)
	}
}

// More batches than the ring holds lose no update, and a log that was cut does not block later batches.
func TestCommitTimerBounds(t *testing.T) {
	var timer commitTimer
	const n = 3 * timedBatches
	for i := range uint64(n) {
		timer.submit(time.Duration(i))
		timer.order(update.Position(i + 1))
	}
	timer.commit(time.Second, n, n)
	timer.submit(time.Second)
	timer.order(n + 1)
	timer.commit(time.Second, 0, 0)
	timer.submit(2 * time.Second)
	timer.order(1)
	timer.commit(2*time.Second, 1, 1)
	if h := timer.times; h.above(0) != n+1 || h.above(500*time.Millisecond) != n {
		t.Errorf("%+v, want %d slow updates and a fast one", h, n)
	}
}

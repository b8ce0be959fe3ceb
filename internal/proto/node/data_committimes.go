// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// CommitBounds are the upper bounds of the buckets of CommitTimes.
var CommitBounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 10 * time.Second,
}

// CommitTimes is a histogram of the times from the submission of an update at this daemon to its commit.
type CommitTimes struct {
	Buckets [len(CommitBounds) + 1]uint64 // updates above the bound before; the last bucket has no upper bound
	Seconds float64                       // sum of all times
}

// CommitTimes returns the histogram of all updates that this daemon has submitted.
func (m *Machine) CommitTimes() CommitTimes { return m.data.timer.times }

// timedBatches bounds the batches that wait for their commit. Further updates join the last batch.
const timedBatches = 256

// commitTimer measures commit times. The updates of one input are a batch, and get the time of its last update.
//
// An update carries no time. So the timer assumes that the daemon's updates enter the log in the order of their
// submission. The order can let one session pass another; the two updates then exchange their starts.
type commitTimer struct {
	times   CommitTimes
	batches [timedBatches]timedBatch // a ring buffer
	// Batches from first up to logged are in the log. Those from logged up to end are on their way there.
	first, logged, end uint
}

type timedBatch struct {
	at               time.Duration // time of the submission
	updates, ordered uint32
	position         update.Position // in the log, after its last update
}

func (t *commitTimer) batch(i uint) *timedBatch { return &t.batches[i%timedBatches] }

// submit notes that the daemon submits an update.
func (t *commitTimer) submit(now time.Duration) {
	last := t.batch(t.end - 1)
	if t.first != t.end && last.at == now || t.end-t.first == timedBatches {
		last.updates++
		t.logged = min(t.logged, t.end-1)
		return
	}
	*t.batch(t.end) = timedBatch{at: now, updates: 1}
	t.end++
}

// order notes that an update of this daemon was delivered. length is that of the log afterwards.
func (t *commitTimer) order(length update.Position) {
	if t.logged == t.end {
		return
	}
	b := t.batch(t.logged)
	b.ordered++
	if b.ordered == b.updates {
		b.position = length
		t.logged++
	}
}

// commit counts the batches that are committed. It drops batches that the log has lost.
func (t *commitTimer) commit(now time.Duration, committed, length update.Position) {
	for ; t.first != t.logged; t.first++ {
		b := t.batch(t.first)
		switch {
		case b.position <= committed:
			t.times.Add(now-b.at, b.updates)
		case b.position <= length:
			return
		}
	}
}

// abandon drops the batches that are not in the log when a configuration begins. Their clients send them again.
func (t *commitTimer) abandon() { t.end = t.logged }

// Add counts updates that took the same time.
func (h *CommitTimes) Add(took time.Duration, updates uint32) {
	i, _ := slices.BinarySearch(CommitBounds[:], took)
	h.Buckets[i] += uint64(updates)
	h.Seconds += float64(took) * float64(updates) * 1e-9
}

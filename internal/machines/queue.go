// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync"

	"evensong/internal/proto/update"
	"evensong/internal/shared/inbox"
)

// endKey marks the end of an update in the queue. Its position is the count of the progress. No entry of the log has
// this key.
const endKey = "!"

// A queue has the entries that the copy has not applied.
type queue struct {
	lock    sync.Mutex
	copy    bool                // entries of a new copy arrive
	kept    map[string]logEntry // of those, by key, and with the deleted ones
	fresh   []logEntry          // the others, until show
	waiting []logEntry
	taken   []logEntry // the result of take, whose memory waiting gets next
	bytes   int
	copied  int           // the part of bytes that came with the last new copy; it does not mean that Apply is slow
	ready   chan struct{} // has an element if something waits

	ended <-chan struct{} // closes with life
	life  context.Context // its cause says why the queue has ended
	stop  context.CancelCauseFunc
}

func newQueue() queue {
	life, stop := context.WithCancelCause(context.Background())
	return queue{ready: make(chan struct{}, 1), ended: life.Done(), life: life, stop: stop}
}

func (q *queue) Begin() {
	q.lock.Lock()
	defer q.lock.Unlock()
	q.copy, q.kept, q.fresh = true, map[string]logEntry{}, nil
}

func (q *queue) Set(key, value []byte, version uint64, deleted bool) {
	q.lock.Lock()
	defer q.lock.Unlock()
	e := logEntry{at: version, deleted: deleted}
	if len(key) == 0 || key[0] != '!' { // empty: a range of operations
		if deleted { // a snapshot includes it
			return
		}
	} else {
		e.key = string(key)
		if q.copy && q.kept[e.key].at >= version {
			return
		}
	}
	if !deleted {
		e.value = append(make([]byte, 0, len(value)), value...)
	}
	if q.copy && e.key != "" {
		q.kept[e.key] = e
	} else {
		q.fresh = append(q.fresh, e)
	}
}

// show passes the entries of whole updates on, and counts them in p. It returns by how many bytes the copy is behind.
func (q *queue) show(p *progress) (behind int) {
	q.lock.Lock()
	defer q.lock.Unlock()
	isCopy := q.copy
	before := q.bytes
	if isCopy {
		start := logEntry{start: true}
		for _, e := range q.kept {
			switch {
			case e.deleted:
			case e.key == update.BaseKey || e.key == update.BornKey || strings.HasPrefix(e.key, update.CopyKey):
				start.first = append(start.first, e)
			default:
				q.fresh = append(q.fresh, e)
			}
		}
		// A part can repeat a change that came before it.
		order := func(a, b logEntry) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.key, b.key)) }
		slices.SortFunc(q.fresh, order)
		q.fresh = slices.CompactFunc(q.fresh, func(a, b logEntry) bool { return order(a, b) == 0 })
		q.waiting = append(q.waiting, start)
		q.copy, q.kept = false, nil
	}
	first := uint64(math.MaxUint64)
	for i := range q.fresh {
		q.bytes += len(q.fresh[i].value)
		first = min(first, q.fresh[i].at)
	}
	if isCopy {
		q.copied, first = q.bytes-before, 0
	}
	q.waiting = append(append(q.waiting, q.fresh...), logEntry{key: endKey, at: p.arrive(max(first, 1))})
	clear(q.fresh)
	q.fresh = q.fresh[:0]
	if cap(q.fresh) > maxReused {
		q.fresh = nil
	}
	inbox.Wake(q.ready)
	return q.bytes - q.copied
}

// pass returns a channel that closes when the goroutine that takes the entries has handled all that are here.
func (q *queue) pass() <-chan struct{} {
	reached := make(chan struct{})
	q.lock.Lock()
	defer q.lock.Unlock()
	q.waiting = append(q.waiting, logEntry{reached: func() { close(reached) }})
	inbox.Wake(q.ready)
	return reached
}

// maxReused bounds the entries whose memory a queue keeps.
const maxReused = 1024

// take waits for entries; nil: the queue has ended. They are valid until the next call.
func (q *queue) take() []logEntry {
	clear(q.taken)
	if cap(q.taken) > maxReused {
		q.taken = nil
	}
	for {
		select {
		case <-q.ready:
		case <-q.ended:
			return nil
		}
		q.lock.Lock()
		q.taken, q.waiting, q.bytes = q.waiting, q.taken[:0], 0
		q.copied = 0
		q.lock.Unlock()
		if len(q.taken) > 0 {
			return q.taken
		}
	}
}

// why is the error that ended the queue.
func (q *queue) why() error { return context.Cause(q.life) }

// SPDX-License-Identifier: Apache-2.0

// Package virtual has the parts of a network in virtual time. The simulator and evensongtest plan their events with its
// queue. The tests of single protocol layers run their machines on its network.
package virtual

import (
	"math"
	"slices"
	"time"
)

// Never is the time of no event.
const Never = time.Duration(math.MaxInt64)

// Queue holds events until their time comes. Events of the same time leave it in the order in which they came. The zero
// value is empty.
//
// It is a heap with four children for each entry. With the many short delays of a simulation, that is faster than two.
type Queue[E any] struct {
	heap  []entry[E]
	count uint64
}

type entry[E any] struct {
	at    time.Duration
	order uint64
	event E
}

func (a *entry[E]) before(b *entry[E]) bool { return a.at < b.at || a.at == b.at && a.order < b.order }

// Next returns the time of the next event, or Never.
func (q *Queue[E]) Next() time.Duration {
	if len(q.heap) == 0 {
		return Never
	}
	return q.heap[0].at
}

// Push plans an event.
func (q *Queue[E]) Push(at time.Duration, event E) {
	q.count++
	e := entry[E]{at, q.count, event}
	q.heap = append(q.heap, e)
	i := len(q.heap) - 1
	for i > 0 {
		up := (i - 1) / 4
		if !e.before(&q.heap[up]) {
			break
		}
		q.heap[i] = q.heap[up]
		i = up
	}
	q.heap[i] = e
}

// Pop removes the next event. The queue must not be empty.
func (q *Queue[E]) Pop() (at time.Duration, event E) {
	top := q.heap[0]
	k := len(q.heap) - 1
	last := q.heap[k]
	q.heap[k] = entry[E]{}
	q.heap = q.heap[:k]
	if k == 0 {
		return top.at, top.event
	}
	i := 0
	for {
		first := 4*i + 1
		if first >= k {
			break
		}
		best := first
		for c := first + 1; c < min(first+4, k); c++ {
			if q.heap[c].before(&q.heap[best]) {
				best = c
			}
		}
		if !q.heap[best].before(&last) {
			break
		}
		q.heap[i] = q.heap[best]
		i = best
	}
	q.heap[i] = last
	return top.at, top.event
}

// Remove removes the events for which gone returns true. It asks for them in no special order.
func (q *Queue[E]) Remove(gone func(E) bool) {
	q.heap = slices.DeleteFunc(q.heap, func(e entry[E]) bool { return gone(e.event) })
	slices.SortFunc(q.heap, func(a, b entry[E]) int { // a sorted heap is a heap
		if a.before(&b) {
			return -1
		}
		return 1
	})
}

// Clear removes all events, and keeps the memory.
func (q *Queue[E]) Clear() {
	clear(q.heap)
	q.heap = q.heap[:0]
}

// SPDX-License-Identifier: Apache-2.0

package dataserver

import "slices"

// queue is a first-in, first-out list that reuses its memory. The zero value is empty.
type queue[T any] struct {
	items []T
	head  int // items before it have left
}

// keptItems is the largest capacity that an empty queue keeps.
const keptItems = 1024

func (q *queue[T]) len() int { return len(q.items) - q.head }

// all returns the items, the oldest first. The slice is valid until the queue changes.
func (q *queue[T]) all() []T { return q.items[q.head:] }

func (q *queue[T]) push(item T) {
	if len(q.items) == cap(q.items) && 2*q.head >= len(q.items) {
		q.items = slices.Delete(q.items, 0, q.head)
		q.head = 0
	}
	q.items = append(q.items, item)
}

// pop removes and returns the oldest item.
func (q *queue[T]) pop() T {
	var zero T
	item := q.items[q.head]
	q.items[q.head] = zero
	q.head++
	if q.head == len(q.items) {
		q.head = 0
		q.items = q.items[:0]
		if cap(q.items) > keptItems {
			q.items = nil
		}
	}
	return item
}

// moveTo appends all items to another queue, and leaves this one empty.
func (q *queue[T]) moveTo(other *queue[T]) {
	for q.len() > 0 {
		other.push(q.pop())
	}
}

// deleteFunc removes the items for which del returns true.
func (q *queue[T]) deleteFunc(del func(T) bool) {
	kept := slices.DeleteFunc(q.all(), del)
	q.items = q.items[:q.head+len(kept)]
}

// SPDX-License-Identifier: Apache-2.0

package password

import (
	"context"
	"slices"
	"sync"
)

// A queue holds calls that wait for their turn, the oldest first. A mutex of its owner guards it.
type queue []chan struct{}

// wait appends the caller, and returns nil when wake has reached it. The caller holds mu, which is free meanwhile.
func (q *queue) wait(ctx context.Context, mu *sync.Mutex) error {
	if len(*q) >= mostWaiting {
		return ErrBusy
	}
	turn := make(chan struct{})
	*q = append(*q, turn)
	mu.Unlock()
	select {
	case <-turn:
	case <-ctx.Done():
	}
	mu.Lock()
	at := slices.Index(*q, turn)
	if at < 0 {
		return nil
	}
	*q = slices.Delete(*q, at, at+1)
	return context.Cause(ctx)
}

// wake gives the turn to the oldest call. The queue must not be empty.
func (q *queue) wake() {
	close((*q)[0])
	*q = slices.Delete(*q, 0, 1)
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// queue is a store that serves 100 puts a second in order, also for callers that have gone.
type queue struct {
	store
	turn chan struct{}
}

func (q queue) put(context.Context, []string, string) error {
	q.turn <- struct{}{}
	time.Sleep(10 * time.Millisecond)
	<-q.turn
	return nil
}

// TestOverload: a put counts only if its answer comes before the deadline.
func TestOverload(t *testing.T) {
	for callers, want := range map[int]goodput{50: {Succeeded: 100}, 300: {Failed: 300}} {
		synctest.Test(t, func(t *testing.T) {
			p := newProgram(queue{turn: make(chan struct{}, 1)}, 0)
			got := p.overload(t.Context(), callers, 2*time.Second)
			if math.Abs(got.Succeeded-want.Succeeded) > 1 || math.Abs(got.Failed-want.Failed) > 1 || got.Refusal != "" {
				t.Errorf("%d callers: %+v, want %+v", callers, got, want)
			}
			time.Sleep(time.Minute) // until the abandoned puts end
		})
	}
}

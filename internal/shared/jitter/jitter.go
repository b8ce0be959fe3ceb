// SPDX-License-Identifier: Apache-2.0

// Package jitter has pauses, and keeps clients from acting in step. Its randomness comes from the clock, so that a test
// in virtual time repeats exactly.
package jitter

import (
	"context"
	"math/rand/v2"
	"time"
)

// Rand returns a generator that the present time has seeded.
func Rand() *rand.Rand { return rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0)) }

// Shorten returns a pause less up to a quarter of it.
func Shorten(pause time.Duration) time.Duration {
	return pause - time.Duration(Rand().Int64N(int64(pause/4)+1))
}

// Sleep waits, and reports whether ctx has lasted so long.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

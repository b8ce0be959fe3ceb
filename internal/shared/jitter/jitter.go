// SPDX-License-Identifier: Apache-2.0

// Package jitter keeps clients from acting in step. Its randomness comes from the clock, so that a test in virtual time
// repeats exactly.
package jitter

import (
	"math/rand/v2"
	"time"
)

// Rand returns a generator that the present time has seeded.
func Rand() *rand.Rand { return rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0)) }

// Shorten returns a pause less up to a quarter of it.
func Shorten(pause time.Duration) time.Duration {
	return pause - time.Duration(Rand().Int64N(int64(pause/4)+1))
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"testing"
	"time"
)

// Answers to reads must not postpone the retransmission of a lost update.
func TestLostUpdateBesideReads(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		m := openInts(t, c.open(), "m")
		must(t, m.Put(t.Context(), "k", 0))
		c.Set(func() { c.Drop = 1 })
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		result := make(chan error, 1)
		go func() {
			defer cancel()
			result <- m.Put(ctx, "k", 1)
		}()
		for second(m.Get(ctx, "k")) == nil && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		must(t, <-result)
	})
}

// A space repeats a registration that was lost.
func TestLostRegistration(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.Set(func() { c.Drop = 1 })
		must(t, second(c.open().Counter("n").Add(t.Context(), 1)))
	})
}

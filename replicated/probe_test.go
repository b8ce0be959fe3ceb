// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Answers to reads must not postpone the retransmission of a lost update.
func TestLostUpdateBesideReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		o := start(c, zero[counts[int]])
		synctest.Wait()
		c.Change(func() { c.Drop = 1 })
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		wait := together(o, 1, func(int) {
			defer cancel()
			_, err := o.Do(ctx, 1)
			if err != nil {
				t.Error(err)
			}
		})
		for o.Read(ctx, func(*counts[int]) {}) == nil && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		wait()
	})
}

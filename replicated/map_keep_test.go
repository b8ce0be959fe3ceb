// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"testing"
	"time"
)

// A daemon of 0.8.0 cannot say which time keeps the end of an entry. Package evensongtest tests present daemons.
func TestUpdateAtOldDaemon(t *testing.T) {
	c, ctx := newCluster(t, 1), t.Context()
	m := openLimits(t, c.open())
	c.check(m.PutTTL(ctx, "mortal", limit{1}, time.Hour), m.Put(ctx, "permanent", limit{1}))
	for key, want := range map[string]error{"mortal": errCannotKeep, "permanent": nil} {
		_, err := m.Update(ctx, key, func(limit) (limit, error) { return limit{2}, nil })
		got, _ := m.Peek(key)
		if !errors.Is(err, want) || (got == limit{2}) != (want == nil) {
			t.Errorf("%s has %v after %v", key, got, err)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/testing/testwire"
)

// A daemon of 0.8.0 cannot say which time keeps the end of an entry. Package evensongtest tests present daemons.
func TestUpdateAtOldDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newData(t, 1, began), t.Context()
		c.Set(func() { c.Filter = withoutKeep })
		m := openLimits(t, c.open())
		c.Check(m.PutTTL(ctx, "mortal", limit{1}, time.Hour), m.Put(ctx, "permanent", limit{1}))
		for key, want := range map[string]error{"mortal": errCannotKeep, "permanent": nil} {
			_, err := m.Update(ctx, key, func(limit) (limit, error) { return limit{2}, nil })
			got, _ := m.Peek(key)
			if !errors.Is(err, want) || (got == limit{2}) != (want == nil) {
				t.Errorf("%s has %v after %v", key, got, err)
			}
		}
	})
}

// withoutKeep is a filter that removes from answers in JSON what 0.8.0 does not send.
func withoutKeep(f testwire.Frame) []testwire.Frame {
	if f.Type == frame.NativeMessage {
		f.Body = bytes.ReplaceAll(f.Body, []byte(`"keep"`), []byte(`"none"`))
	}
	return []testwire.Frame{f}
}

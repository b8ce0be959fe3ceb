// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"errors"
	"sync/atomic"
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

// An update of an entry with a time to live asks the daemon. It outlasts the loss of the answer, but not an outage.
func TestUpdateWithLostQuestion(t *testing.T) {
	for want, fault := range map[error]func(*cluster){
		nil:           func(c *cluster) { c.Cut(0); c.Lag(0, false) },
		ErrNoMajority: func(c *cluster) { c.Change(func() { c.Outage = true }) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newCluster(t, 1), t.Context()
			m := openInts(t, c.open(), "m")
			must(t, m.PutTTL(ctx, "k", 1, time.Minute))
			c.Set(func() { c.Daemons[0].Holds = []frame.NativeType{frame.NativeMessage} })
			result := make(chan error)
			go func() { result <- incrementAll(ctx, m, new(atomic.Int64), "k") }()
			synctest.Wait()
			fault(c)
			if err := <-result; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			time.Sleep(2 * time.Minute)
			if c.Len("m") != 0 {
				t.Error("the entry has lost its time to live")
			}
		})
	}
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"context"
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

// An update does not write an entry whose end the daemon has not told. It asks a busy daemon again.
func TestUpdateWithRefusedQuestion(t *testing.T) {
	for outcome, isRetried := range map[string]bool{`"busy"`: true, `"full"`: false} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			m := openInts(t, c.open(), "m")
			must(t, m.PutTTL(t.Context(), "k", 1, time.Hour))
			c.Set(func() {
				c.Filter = func(f testwire.Frame) []testwire.Frame {
					f.Body = bytes.ReplaceAll(f.Body, []byte(`"done"`), []byte(outcome))
					return []testwire.Frame{f}
				}
			})
			ctx, cancel := context.WithTimeout(t.Context(), askPause*5/2)
			defer cancel()
			err := incrementAll(ctx, m, new(atomic.Int64), "k")
			n, _ := m.Get(t.Context(), "k")
			if n != 1 || err == nil || errors.Is(err, context.DeadlineExceeded) != isRetried {
				t.Errorf("%s: the entry is %d after %v", outcome, n, err)
			}
		})
	}
}

// A transaction keeps the ends of all entries that it updates.
func TestTransactKeepsSeveralEnds(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		m, ctx := openInts(t, c.open(), "m"), t.Context()
		must(t, m.PutTTL(ctx, "a", 1, 2*time.Second), m.PutTTL(ctx, "b", 1, 2*time.Second))
		must(t, incrementAll(ctx, m, new(atomic.Int64), "a", "b"))
		time.Sleep(5 * time.Second)
		if n := c.Len("m"); n != 0 {
			t.Errorf("%d entries have lost their time to live", n)
		}
	})
}

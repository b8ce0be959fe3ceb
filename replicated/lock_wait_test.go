// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/replicated"
)

// A trio is a studio at the first of three members.
type trio struct {
	studio
	others []*daemon.Daemon
}

func newTrio(t *testing.T) *trio {
	names := []string{"a", "b", "c"}
	all := testdaemon.New(t).StartAll(names, func(c *daemon.Config) {
		c.Voters, c.Logger = names, slog.New(slog.DiscardHandler)
	})
	return &trio{studio{T: t, daemon: all[0]}, all[1:]}
}

func (c *trio) open(opts ...replicated.Option) *replicated.Space {
	s, err := c.daemon.Open(c.Context(), "studio", opts...)
	c.must(err)
	return s
}

func (c *trio) loseQuorum() {
	for _, d := range c.others {
		c.must(d.Close())
	}
	time.Sleep(time.Second)
}

func (c *trio) recover() { c.must(c.daemon.Recover(c.Context(), daemon.Recovery{From: "a"})) }

// After a bootstrap and after a recovery, no call names the first candidate until its function may begin. The program
// that asks has no session.
func TestLeaderWhileLocksWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := newTrio(t)
		candidate, asker := c.open(replicated.WithName("ada")), c.open()
		var leading, watched atomic.Int64
		go func() {
			_ = candidate.Lead(ctx, "job", func(ctx context.Context, term replicated.Token) error {
				leading.Store(int64(term))
				<-ctx.Done()
				return nil
			})
		}()
		go func() {
			for l := range asker.WatchLeader(ctx, "job") { //nolint:errcheck // an error comes with a zero Leader
				watched.Store(int64(l.Term))
			}
		}()
		checkWait := func() {
			t.Helper()
			time.Sleep(time.Second)
			before := leading.Load()
			l, err := asker.Leader(ctx, "job")
			if !candidate.Status().LocksWait || !errors.Is(err, replicated.ErrNotFound) || watched.Load() != 0 {
				t.Fatalf("LEADER: while locks wait, %+v (%v) leads, and the watcher has %d", l, err, watched.Load())
			}
			for range asker.WatchLeader(ctx, "job") { //nolint:errcheck // only the end of the loop matters
				break
			}
			short, cancel := context.WithTimeout(ctx, 150*time.Millisecond)
			defer cancel()
			if err := asker.HandOver(short, "job", "ada"); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("LEADER: while locks wait, HandOver returns %v", err)
			}
			c.must(asker.HandOver(ctx, "job", "ada"))
			l, err = asker.Leader(ctx, "job")
			c.must(err)
			term := int64(l.Term)
			time.Sleep(time.Second)
			if term <= before || term != leading.Load() || term != watched.Load() {
				t.Fatalf("LEADER: term %d is named, %d leads, and %d is watched", term, leading.Load(), watched.Load())
			}
		}
		checkWait()
		c.loseQuorum()
		c.recover()
		checkWait()
	})
}

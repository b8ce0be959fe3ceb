// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

const began = 1_000_000

// newData returns a cluster whose data seems to have an epoch and IDs.
func newData(t *testing.T, daemons int, epoch update.Epoch, ids ...uint64) *cluster {
	c := newCluster(t, daemons)
	c.Set(func() {
		c.Epoch = epoch
		copy(c.IDs[:], ids)
	})
	return c
}

// A switchboard gives the addresses "a:1" and "b:1" to changing clusters.
type switchboard struct {
	*Space
	at [2]atomic.Pointer[cluster]
}

func openSwitchboard(t *testing.T, c *cluster) *switchboard {
	b := &switchboard{}
	b.at[0].Store(c)
	b.at[1].Store(c)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return b.at[address[0]-'a'].Load().Dial(ctx, network, address)
	}
	b.Space = c.open()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dialOptions = append(b.dialOptions, client.WithDialFunc(dial))
	return b
}

// give gives the first addresses to these clusters, and ends the session.
func (b *switchboard) give(clusters ...*cluster) {
	for i, c := range clusters {
		b.at[i].Store(c)
	}
	b.mu.Lock()
	b.conn.Break()
	b.mu.Unlock()
	synctest.Wait()
}

func (c *cluster) wantUntouched() {
	c.t.Helper()
	if n := c.Counts().Updates; n > 0 {
		c.t.Errorf("the other data has got %d updates", n)
	}
}

func TestFollowsOnlyItsData(t *testing.T) {
	const later = 2 * began
	const term = 1<<63 | 1
	const otherTerm = 1<<63 | 2
	for name, x := range map[string]struct {
		first, next          []uint64
		epoch                update.Epoch
		reconnected, present bool // the space follows after a new connection, and within its session
	}{
		"restart":            {[]uint64{began, term}, []uint64{began, term}, began, true, true},
		"conflict":           {[]uint64{began, term}, []uint64{began}, later, true, true},
		"recovery":           {[]uint64{began, term}, []uint64{later + 1, term}, later + 1, true, true},
		"empty recovery":     {[]uint64{began, term}, []uint64{later + 1, otherTerm}, later + 1, false, false},
		"bootstrap":          {[]uint64{began, term}, []uint64{later, otherTerm}, later, false, false},
		"older cluster":      {[]uint64{began, term}, []uint64{2, otherTerm}, 2, false, false},
		"older recovered":    {[]uint64{began, term}, []uint64{3, otherTerm}, 3, false, false},
		"upgrade":            {nil, []uint64{began, term}, began, true, true},
		"rollback":           {[]uint64{began, term}, nil, began, true, true},
		"recovery in 0.8.0":  {nil, nil, later + 1, false, true},
		"bootstrap in 0.8.0": {nil, nil, later, false, false},
	} {
		for isPresent, follows := range map[bool]bool{false: x.reconnected, true: x.present} {
			synctest.Test(t, func(t *testing.T) {
				own, next := newData(t, 1, began, x.first...), newData(t, 1, x.epoch, x.next...)
				b := openSwitchboard(t, own)
				synctest.Wait()
				if isPresent {
					own.Change(func() { own.Epoch, own.IDs = next.Epoch, next.IDs })
					next = own
					synctest.Wait()
				} else {
					b.give(next)
				}
				_, err := b.Counter("n").Add(t.Context(), 1)
				if (follows && err != nil) || (!follows && !errors.Is(err, ErrOtherData)) {
					t.Errorf("%s, in the session %t: %v", name, isPresent, err)
				}
				if !follows {
					next.wantUntouched()
				}
			})
		}
	}
}

// Each kind of call fails at other data, also one that is under way. The space continues when its own data returns.
func TestOtherData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, other := newData(t, 1, began, began), newData(t, 1, 2*began, 2*began)
		b, ctx := openSwitchboard(t, own), t.Context()
		want := func(what string, err, kind error) {
			t.Helper()
			if !errors.Is(err, kind) || (kind != nil && !strings.Contains(err.Error(), "reopen the space")) {
				t.Errorf("%s: %v", what, err)
			}
		}
		m, err := OpenMap[int](ctx, b.Space, "m")
		want("open", err, nil)
		want("ephemeral", m.PutEphemeral(ctx, "here", 1), nil)
		machine := openNotes(t, b.Space)
		ended, hold := make(chan error, 3), func(ctx context.Context, _ Token) error { <-ctx.Done(); return nil }
		held := make(chan error, 1)
		go func() { held <- b.Lock(ctx, "l", hold) }()
		time.Sleep(time.Second)
		go func() { ended <- b.Lock(ctx, "l", hold) }()
		go func() {
			var last error
			for _, last = range m.Watch(ctx) {
			}
			ended <- last
		}()
		time.Sleep(time.Second)
		own.Set(func() { own.Drop = 1 })
		go func() { ended <- m.Put(ctx, "unanswered", 1) }()
		synctest.Wait()

		b.give(other)
		for range cap(ended) {
			want("a call under way", <-ended, ErrOtherData)
		}
		if err := <-held; !errors.Is(err, ErrLost) {
			t.Errorf("the holder of the lock gets %v", err)
		}
		<-machine.Done()
		want("the state machine", machine.Err(), ErrOtherData)
		want("put", m.Put(ctx, "k", 1), ErrOtherData)
		_, err = m.Get(ctx, "here")
		want("get", err, ErrOtherData)
		_, err = OpenMap[int](ctx, b.Space, "new")
		want("open", err, ErrOtherData)
		want("lead", b.Lead(ctx, "e", hold), ErrOtherData)
		want("transact", b.Transact(ctx, func(tx *Tx) error { m.In(tx).Put("k", 1); return nil }), ErrOtherData)
		time.Sleep(time.Minute)
		want("put", m.Put(ctx, "k", 1), ErrOtherData)
		other.wantUntouched()

		b.at[0].Store(own)
		time.Sleep(10 * time.Second)
		want("put", m.Put(ctx, "k", 2), nil)
		_, err = m.Get(ctx, "here")
		want("the ephemeral entry", err, nil)
		want("lock", b.TryLock(ctx, "l", func(context.Context, Token) error { return nil }), nil)
		other.wantUntouched()
	})
}

// One daemon has bootstrapped alone. The space moves on to its own data, even if that has no majority.
func TestPassesOtherData(t *testing.T) {
	for _, want := range []error{nil, ErrNoMajority} {
		synctest.Test(t, func(t *testing.T) {
			own, other := newData(t, 2, began, began), newData(t, 1, 2*began, 2*began)
			own.Set(func() { own.Daemons[1].Down, own.Daemons[1].Alone = true, want != nil })
			b := openSwitchboard(t, own)
			synctest.Wait()
			b.give(other)
			own.Set(func() { own.Daemons[1].Down = false })
			time.Sleep(5 * time.Second)
			if _, err := b.Counter("n").Add(t.Context(), 1); !errors.Is(err, want) {
				t.Errorf("an update gives %v, want %v", err, want)
			}
			other.wantUntouched()
		})
	}
}

// A daemon that has lost updates tells the space the following epoch, and then its own. In 0.8.0, neither has IDs.
func TestStartOverWithoutIDs(t *testing.T) {
	for _, epoch := range []update.Epoch{began, began + 1} { // before and after a recovery
		synctest.Test(t, func(t *testing.T) {
			c := newData(t, 1, epoch)
			s := c.open()
			m := openLimits(t, s)
			c.Change(func() { c.Epoch++ })
			c.Change(func() { c.Epoch-- })
			synctest.Wait()
			if _, err := m.Get(t.Context(), "eu"); !errors.Is(err, ErrStopped) || errors.Is(err, ErrOtherData) {
				t.Errorf("epoch %d: the old map gives %v", epoch, err)
			}
			if _, err := s.Counter("n").Add(t.Context(), 1); err != nil {
				t.Errorf("epoch %d: an update gives %v", epoch, err)
			}
		})
	}
}

// A space that has never seen a quorum follows a repeated bootstrap, but not a recovery that begins with no data.
func TestEmptyRecoveryBeforeFirstQuorum(t *testing.T) {
	s := &Space{identity: identity{wasHere: true}}
	for epoch, follows := range map[uint64]bool{2000: true, 2001: false} {
		d := frame.NativeDataInfo{Epoch: epoch}
		d.IDs[0] = epoch
		if s.isSuccessor(&d) != follows {
			t.Errorf("the space follows epoch %d: %t", epoch, !follows)
		}
	}
}

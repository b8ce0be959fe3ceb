// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/replicated"
)

type ruledObject = object[*ruled, int, int]

func (c *cluster) openRuled(version int, opts ...Option) (*ruledObject, error) {
	return openMachine(c.t.Context(), c.open(opts...), "ruled", func() *ruled { return &ruled{version: version} })
}

func (c *cluster) mustOpenRuled(version int, opts ...Option) *ruledObject {
	c.t.Helper()
	o, err := c.openRuled(version, opts...)
	must(c.t, err)
	synctest.Wait()
	return o
}

// wantVersion checks which rules the next operation of each program follows.
func wantVersion(t *testing.T, what string, want int, programs ...*ruledObject) {
	t.Helper()
	for _, o := range programs {
		before, err1 := o.Do(t.Context(), 1)
		after, err2 := o.Do(t.Context(), 1)
		err := errors.Join(err1, err2)
		if after-before-1 != want || err != nil {
			t.Fatalf("%s: the operation follows version %d, want %d; %v", what, after-before-1, want, err)
		}
	}
}

// A held version waits for Upgrade, so the older program can come back. The next version is held again.
func TestHeldVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 1), t.Context()
		old := c.mustOpenRuled(1, replicated.WithHeldVersion())
		wantVersion(t, "FIRST: a new state machine", 1, old)
		a, b := c.mustOpenRuled(2, replicated.WithHeldVersion()), c.mustOpenRuled(2, replicated.WithHeldVersion())
		eager := c.mustOpenRuled(2)
		err := a.Upgrade(ctx)
		if err == nil || !strings.Contains(err.Error(), old.Self()+" has version 1") {
			t.Fatalf("OLDER: an upgrade beside an older program: %v", err)
		}
		_ = old.space.Close()
		synctest.Wait()
		wantVersion(t, "HELD: without the older program", 1, a, b, eager)
		old = c.mustOpenRuled(1)
		wantVersion(t, "the older program is back", 1, old, a)
		_ = old.space.Close()

		b.SetAnnouncing(true) // it is slow to renew its entry
		must(t, a.Upgrade(ctx), a.Upgrade(ctx))
		wantVersion(t, "PERMITTED: after the upgrade", 2, a, b, eager)
		_, err = c.openRuled(1, replicated.WithHeldVersion())
		if !errors.Is(err, ErrStopped) {
			t.Errorf("the older program opens the upgraded state machine: %v", err)
		}

		next := c.mustOpenRuled(3, replicated.WithHeldVersion())
		_ = errors.Join(a.space.Close(), b.space.Close(), eager.space.Close())
		synctest.Wait()
		wantVersion(t, "HELD: the next version", 2, next)
	})
}

// An offer is the part of a program's entry that names its version.
type offer struct {
	Version, Held int
	Large         bool
}

// A program holds its version back also while the others do not know of it. After an upgrade, its entry offers the
// version: released programs read nothing else.
func TestHeldVersionEntry(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		_ = c.mustOpenRuled(1).space.Close()
		o := c.mustOpenRuled(2, replicated.WithHeldVersion())
		o.SetAnnouncing(true)
		c.Change(func() { c.Daemons[0].Alone = true })
		time.Sleep(10 * time.Second) // its session ends
		c.Change(func() { c.Daemons[0].Alone = false })
		wantVersion(t, "ABSENT: without an entry", 1, o)

		o.SetAnnouncing(false)
		o.Enqueue(func() {}) // as at the end of an announcement
		for _, want := range []offer{{Version: 1, Held: 2, Large: true}, {Version: 2, Large: true}} {
			err := o.Read(t.Context(), func(*ruled) {})
			synctest.Wait()
			o.Peek(func(*ruled) {
				var got offer
				entry, _ := json.Marshal(o.Entry())
				if json.Unmarshal(entry, &got) != nil || got != want {
					t.Errorf("RENEWED: the entry is %+v, want %+v", got, want)
				}
			})
			err = errors.Join(err, o.Upgrade(t.Context()))
			must(t, err)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package evensongtest_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/evensongtest"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func openPrefix(t *testing.T, s *replicated.Space, prefix string) *replicated.Map[int] {
	t.Helper()
	m, err := replicated.OpenPrefix[int](t.Context(), s, "m", prefix)
	must(t, err)
	return m
}

func wantKeys(t *testing.T, m *replicated.Map[int], want ...string) {
	t.Helper()
	all, err := m.PeekAll()
	if got := slices.Sorted(maps.Keys(all)); !slices.Equal(got, want) || err != nil {
		t.Errorf("the copy has %d keys %v (%v), want %v", len(got), got[:min(len(got), 9)], err, want)
	}
}

// Entries end in virtual time, without their program, and never early.
func TestTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		s, ctx := c.Open("a", "demo"), t.Context()
		m, far := openPrefix(t, s, ""), openPrefix(t, c.Open("c", "demo"), "")
		for _, key := range []string{"ends", "put", "renewed", "updated"} {
			must(t, m.PutTTL(ctx, key, 1, time.Minute))
		}
		_, err := m.Update(ctx, "updated", func(n int) (int, error) { return n + 1, nil })
		must(t, err, m.Put(ctx, "put", 2), s.Transact(ctx, func(tx *replicated.Tx) error {
			m.In(tx).PutTTL("renewed", 2, 2*time.Minute)
			return nil
		}), s.Close())
		time.Sleep(time.Minute - 100*time.Millisecond)
		wantKeys(t, far, "ends", "put", "renewed", "updated")
		time.Sleep(2 * time.Second)
		wantKeys(t, far, "put", "renewed")
		c.Partition("a b", "c")
		time.Sleep(70 * time.Second)
		wantKeys(t, far, "put", "renewed") // a disconnected copy ends nothing
		c.Heal()
		time.Sleep(5 * time.Second)
		wantKeys(t, far, "put")
	})
}

// An ephemeral entry returns after a second instance of its service.
func TestOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		m, second := openPrefix(t, c.Open("a", "demo"), "api"), c.Open("b", "demo")
		must(t, m.PutEphemeral(t.Context(), "api", 1))
		must(t, openPrefix(t, second, "").PutEphemeral(t.Context(), "api", 2), second.Close())
		time.Sleep(time.Second)
		if v, err := m.Get(t.Context(), "api"); v != 1 {
			t.Error(v, err)
		}
	})
}

// After each kind of delete, all copies of the program show it, and a watch has each key. With many keys, the copies
// begin again, and the changes exceed the 8 MiB of a watch.
func TestDeleteMany(t *testing.T) {
	testlong.Test(t, "large data")
	for _, test := range []struct {
		kind       string
		keys, more int // keys with the prefix, and further deleted ones
	}{
		{"prefix", 3, 0}, {"map", 3, 1}, {"all", 3, 2}, {"prefix", 10_000, 0}, {"map", 10_000, 1}, {"all", 10_000, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			t.Log(test)
			s, ctx := evensongtest.Start(t, "a").Open("a", "demo"), t.Context()
			m := openPrefix(t, s, "")
			for i := range test.keys {
				must(t, m.PutAsync(ctx, fmt.Sprintf("a/%0900d", i), i))
			}
			must(t, m.Put(ctx, "b", 1), s.Counter("n").AddAsync(ctx, 1), s.Flush(ctx))
			part := openPrefix(t, s, "a/")
			var deleted atomic.Int64
			go func() {
				for e := range part.Watch(ctx) { //nolint:errcheck // an error ends the loop
					if e.Deleted {
						deleted.Add(1)
					}
				}
			}()
			synctest.Wait()
			n, err := map[string]func() (int, error){
				"prefix": func() (int, error) { return m.DeletePrefix(ctx, "a/") },
				"map":    func() (int, error) { return s.DeleteMap(ctx, "m") },
				"all":    func() (int, error) { return s.DeleteAll(ctx) },
			}[test.kind]()
			wantKeys(t, part)
			wantKeys(t, m, []string{"b"}[min(test.more, 1):]...)
			synctest.Wait()
			if n != test.keys+test.more || int(deleted.Load()) != test.keys || err != nil {
				t.Errorf("%d keys were deleted (%v), and the watch has seen %d", n, err, deleted.Load())
			}
		})
	}
}

// An empty name means "main", but may come from an unset variable. So it does not suffice to delete the space.
func TestDeleteAllNeedsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a")
		unnamed := c.Open("a", "")
		add(t, unnamed, 1)
		if _, err := unnamed.DeleteAll(t.Context()); err == nil {
			t.Error("DeleteAll accepts a space without a name")
		}
		if n, err := c.Open("a", "main").DeleteAll(t.Context()); n != 1 || err != nil {
			t.Errorf("deleted %d, %v; want the counter", n, err)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testwire"
)

// openPrefix opens a part of the map "m".
func openPrefix(t *testing.T, s *Space, prefix string) *Map[int] {
	t.Helper()
	m, err := OpenPrefix[int](t.Context(), s, "m", prefix)
	must(t, err)
	return m
}

func wantAll[V any](t *testing.T, m *Map[V], want string) {
	t.Helper()
	all, err := m.All(t.Context())
	if fmt.Sprint(all) != "map["+want+"]" || err != nil {
		t.Errorf("got %v (%v), want %s", all, err, want)
	}
}

func wantText(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrUnknown) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func second[T any](_ T, err error) error { return err }

// A copy has only its prefix, also while it moves between daemons.
func TestPrefix(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		whole := openInts(t, s, "m")
		must(t, whole.Put(ctx, "a", 0), whole.Put(ctx, "a/1", 1), whole.Put(ctx, "a0", 0))
		part := openPrefix(t, s, "a/")
		if openPrefix(t, s, "") != whole || openPrefix(t, s, "a/") != part {
			t.Error("equal prefixes do not share a copy")
		}
		var seen []string
		go func() {
			for e := range part.Watch(ctx) { //nolint:errcheck // an error ends the loop
				seen = append(seen, fmt.Sprint(e.Key, "=", e.Value))
			}
		}()
		for i := range 3 {
			synctest.Wait()
			must(t, s.Transact(ctx, func(tx *Tx) error {
				part.In(tx).Put("a/2", i)
				whole.In(tx).Put("b", i) // the last change of the update is not for the prefix
				return nil
			}))
			wantAll(t, part, fmt.Sprint("a/1:1 a/2:", i))
			c.Change(func() { c.Daemons[i%2].Down, c.Daemons[1-i%2].Down = true, false })
			c.Cut(i % 2)
			time.Sleep(2 * time.Second)
		}
		synctest.Wait()
		if fmt.Sprint(seen) != "[a/1=1 a/2=0 a/2=1 a/2=2]" {
			t.Error(seen)
		}
	})
}

// The daemon sends only the range of the prefix.
func TestPrefixRange(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		var o frame.NativeOpenInfo
		c.Set(func() {
			c.Filter = func(f testwire.Frame) []testwire.Frame {
				if f.Type == frame.NativeOpen {
					o, _ = frame.ParseNativeOpen(f.Body)
				}
				return []testwire.Frame{f}
			}
		})
		openPrefix(t, c.open(), "a/")
		if string(o.From) != "a/" || string(o.End) != "a0" {
			t.Errorf("the range is %q to %q", o.From, o.End)
		}
	})
}

func TestOutsidePrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCluster(t, 1).open(), t.Context()
		whole, m := openInts(t, s, "m"), openPrefix(t, s, "a/")
		must(t, whole.Put(ctx, "b", 1))
		never := func(int) (int, error) {
			t.Error("the function of an update has run")
			return 0, nil
		}
		in := func(f func(TxMap[int])) error {
			return s.Transact(ctx, func(tx *Tx) error {
				whole.In(tx).Put("b", 2)
				f(m.In(tx))
				return nil
			})
		}
		for _, key := range []string{"b", "a"} {
			for _, err := range []error{
				second(m.Peek(key)), second(m.Get(ctx, key)), second(m.Update(ctx, key, never)),
				m.UpdateAsync(ctx, key, never),
				m.Put(ctx, key, 3), m.PutAsync(ctx, key, 3), m.PutTTL(ctx, key, 3, time.Hour),
				m.PutEphemeral(ctx, key, 3),
				m.Delete(ctx, key), m.DeleteAsync(ctx, key), second(m.DeletePrefix(ctx, key)),
				in(func(m TxMap[int]) { _, _ = m.Get(key) }), in(func(m TxMap[int]) { m.Put(key, 3) }),
				in(func(m TxMap[int]) { m.Delete(key) }), in(func(m TxMap[int]) { m.PutEphemeral(key, 3) }),
				in(func(m TxMap[int]) { m.PutTTL(key, 3, time.Hour) }),
			} {
				wantText(t, err, `outside the prefix "a/"`)
			}
		}
		if _, err := m.Peek("a/1"); !errors.Is(err, ErrNotFound) {
			t.Error(err)
		}
		wantAll(t, whole, "b:1")
	})
}

func TestPrefixAndTTLMistakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCluster(t, 1).open(), t.Context()
		m := openInts(t, s, "m")
		must(t, m.Put(ctx, "k", 1))
		long := strings.Repeat("k", update.MaxKey+1)
		for prefix, text := range map[string]string{"\xff": "UTF-8", long: "at most 1024"} {
			wantText(t, second(OpenPrefix[int](ctx, s, "m", prefix)), text)
			wantText(t, second(m.DeletePrefix(ctx, prefix)), text)
		}
		wantText(t, second(m.DeletePrefix(ctx, "")), "use DeleteMap")
		wantText(t, second(s.DeleteMap(ctx, "")), "the name is empty")
		must(t, second(s.Counter("n").Add(ctx, 1)))
		wantText(t, second(s.DeleteMap(ctx, "n")), "another kind")
		for _, ttl := range []time.Duration{0, -1, update.MaxTTL + 1} {
			wantText(t, m.PutTTL(ctx, "k", 2, ttl), "the time to live is")
			wantText(t, s.Transact(ctx, func(tx *Tx) error {
				m.In(tx).PutTTL("k", 2, ttl)
				return nil
			}), "the time to live is")
		}
		must(t, m.PutTTL(ctx, "short", 2, 1), m.PutTTL(ctx, "long", 3, update.MaxTTL))
		wantAll(t, m, "k:1 long:3 short:2")
	})
}

// Errors say why the daemon has refused an update.
func TestRefusalTexts(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		wantText(t, openInts(t, s, "lock:l").Put(ctx, "k", 1), "belongs to a lock")
		must(t, s.Lock(ctx, "l", func(context.Context, Token) error {
			wantText(t, second(s.DeleteAll(ctx)), "lock --break")
			return nil
		}))
		op := &operation{answer: answer{outcome: update.Invalid, value: []byte("upgrade b first")}}
		wantText(t, op.failure(), "upgrade b first")
		op = &operation{answer: answer{outcome: update.Invalid}}
		wantText(t, op.failure(), "refused the update: "+update.Invalid.String())
	})
}

// An ephemeral entry is compared with a copy that has its key, also after the program has closed its map.
func TestPrefixEphemeral(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		openPrefix(t, s, "other/")
		a, b := openPrefix(t, s, "a/"), openPrefix(t, s, "b/")
		must(t, a.PutEphemeral(ctx, "a/1", 1), b.PutEphemeral(ctx, "b/1", 2), b.Close())
		for _, cut := range []bool{false, true, false, true, false} {
			c.Change(func() { c.Daemons[0].Alone = cut })
			time.Sleep(20 * time.Second)
			if n := c.Len("m"); cut && n != 0 || !cut && n != 2 {
				t.Error(cut, n)
			}
		}
		s.mu.Lock()
		if len(s.ownCopies) != 1 || s.ownCopies[0].prefix != "b/" {
			t.Error("the space has copied more than the prefix")
		}
		s.mu.Unlock()

		must(t, second(s.DeleteMap(ctx, "m")))
		time.Sleep(time.Second)
		if n := copies(t, s); n != 2 {
			t.Errorf("without ephemeral entries, the space has %d copies for two open maps", n)
		}
	})
}

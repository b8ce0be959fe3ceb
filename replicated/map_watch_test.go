// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// A loop receives the present entries, each change, and the differences of a later copy.
func TestWatch(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, other := c.open(), c.openAt("b")
		m, theirs, ctx := openLimits(t, s), openLimits(t, other), t.Context()
		must(t, m.Put(ctx, "us", limit{2}))
		must(t, m.Put(ctx, "eu", limit{1}))
		must(t, m.Put(ctx, "k01", limit{1}))
		var got []string
		done := make(chan bool)
		go func() {
			defer close(done)
			for e, err := range m.Watch(ctx) {
				switch {
				case err != nil:
					got = append(got, fmt.Sprint(e.Key, e.Value.PerSecond, " ", err))
				case e.Deleted:
					got = append(got, e.Key+"-")
				default:
					got = append(got, fmt.Sprint(e.Key, e.Value.PerSecond))
				}
			}
		}()
		synctest.Wait()
		must(t, theirs.Put(ctx, "eu", limit{3}))
		must(t, m.Delete(ctx, "us"))
		synctest.Wait()
		// The program loses its session, and misses changes until it has another one.
		c.Set(func() { c.Daemons[0].Down, c.Daemons[1].Down = true, true })
		c.Cut(0)
		texts, err := OpenMap[string](ctx, other, "limits")
		must(t, err, theirs.Put(ctx, "eu", limit{4}), theirs.Put(ctx, "eu", limit{5}))
		must(t, theirs.Delete(ctx, "k01"))
		must(t, texts.Put(ctx, "k02", "no limit"))
		for i := range 9 {
			must(t, theirs.Put(ctx, keys[19-i], limit{}))
		}
		c.Set(func() { c.Daemons[0].Down = false })
		if _, err := m.Get(ctx, "eu"); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		s.Close()
		other.Close()
		<-done
		text := strings.Join(got, " ")
		first, last := `eu1 k011 us2 eu3 us- k01- eu5 k020 watch map "limits": key "k02": decode`, " k190 k180 k170 k160 k150 k140 k130 k120 k110"
		if !strings.HasPrefix(text, first) || !strings.HasSuffix(text, last) || len(got) != 17 {
			t.Errorf("got %s", text)
		}
	})
}

// One program changes a map while sessions end and daemons lag. The loops of other programs receive the changes in
// their order, and end with the same map.
func TestWatchWithFaults(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 4), 20) {
		inCluster(t, 3, func(t *testing.T, c *cluster) {
			c.SetDelay(10 * time.Millisecond)
			writer := c.open()
			m, ctx := openLimits(t, writer), t.Context()
			spaces, copies := []*Space{writer}, make([]map[string]limit, 3)
			var loops sync.WaitGroup
			for p := range copies {
				s := c.open()
				spaces, copies[p] = append(spaces, s), map[string]limit{}
				changes := openLimits(t, s).Watch(ctx)
				loops.Go(func() { follow(t, changes, copies[p]) })
			}
			calm := c.Disturb(seed)
			for r, n := rand.New(rand.NewPCG(seed, 0)), 1; n < 200; n++ {
				time.Sleep(time.Duration(r.IntN(40)) * time.Millisecond)
				key, err := keys[r.IntN(20)], error(nil)
				if r.IntN(4) == 0 {
					err = m.Delete(ctx, key)
				} else {
					err = m.Put(ctx, key, limit{n})
				}
				if err != nil && !errors.Is(err, ErrUnknown) {
					t.Error(err)
				}
			}
			calm()
			time.Sleep(10 * time.Second)
			want, err := m.All(ctx)
			if err != nil {
				t.Error(err)
			}
			for _, s := range spaces {
				s.Close()
			}
			loops.Wait()
			for _, got := range copies {
				if !maps.Equal(got, want) {
					t.Errorf("a loop has %v, want %v", got, want)
				}
			}
		})
	}
}

// follow makes a copy of a map whose values grow with each change.
func follow(t *testing.T, changes iter.Seq2[Entry[limit], error], copied map[string]limit) {
	last := 0
	for c, err := range changes {
		if err != nil {
			t.Error(err)
		}
		if c.Deleted {
			delete(copied, c.Key)
			continue
		}
		if c.Value.PerSecond <= last {
			t.Errorf("change %d comes after %d", c.Value.PerSecond, last)
		}
		last, copied[c.Key] = c.Value.PerSecond, c.Value
	}
}

func TestWatchEnds(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m := mapOf[[]string](t, s, "texts")
		large := []string{strings.Repeat("x", 1<<20-10)}
		must(t, m.Put(t.Context(), "eu", large))
		n := 0
		for _, err := range m.Watch(t.Context()) {
			if err != nil {
				if !errors.Is(err, ErrSlow) || n != 1 {
					t.Error(n, err)
				}
				break
			}
			for range 9 {
				must(t, m.Put(t.Context(), "eu", large))
			}
			n++
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for e, err := range m.Watch(ctx) {
			cancel()
			if err == nil {
				e.Value[0] = "changed by its owner"
			} else if !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		if v, err := m.Peek("eu"); len(v) != 1 || len(v[0]) != 1<<20-10 || err != nil {
			t.Error("a value is shared", err)
		}
		if len(m.table.watchers) > 0 {
			t.Error("watchers are left")
		}
	})
}

// Entries have their versions. Only WatchSynced marks the end of the first entries, once, and also in an empty map.
func TestWatchSynced(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, other, ctx := c.openAt("a"), c.openAt("b"), t.Context()
		m, theirs := openInts(t, s, "m"), openInts(t, other, "m")
		for e := range m.WatchSynced(ctx) { //nolint:errcheck // an error ends the loop
			if e != (Entry[int]{Synced: true}) {
				t.Error(e)
			}
			break
		}
		stored := func(key string) uint64 { return c.Entries("m")[key].Version }
		next, stop := iter.Pull2(m.WatchSynced(ctx))
		defer stop()
		expect := func(err error, want Entry[int], after uint64) uint64 {
			t.Helper()
			e, failed, _ := next()
			if want.Deleted && e.Version > after {
				want.Version = e.Version
			}
			if err != nil || failed != nil || e != want {
				t.Errorf("got %+v, want %+v: %v, %v", e, want, err, failed)
			}
			return e.Version
		}
		err := m.Put(ctx, "a", 1)
		expect(err, Entry[int]{Key: "a", Value: 1, Version: stored("a")}, 0)
		err = m.Put(ctx, "b", 2)
		expect(err, Entry[int]{Synced: true}, 0)
		at := expect(nil, Entry[int]{Key: "b", Value: 2, Version: stored("b")}, 0)
		at = expect(m.Delete(ctx, "b"), Entry[int]{Key: "b", Deleted: true, Version: 1}, at)
		c.Change(func() { c.Daemons[0].Down, c.Daemons[1].Down = true, true })
		c.Cut(0)
		err = theirs.Delete(ctx, "a")
		c.Change(func() { c.Daemons[0].Down = false })
		expect(err, Entry[int]{Key: "a", Deleted: true, Version: 1}, at)
	})
}

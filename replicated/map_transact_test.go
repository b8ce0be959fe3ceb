// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/shared/statecodec"
)

func openInts(t testing.TB, s *Space, name string) *Map[int] { return mapOf[int](t, s, name) }

var errFunds = errors.New("not enough money")

// transfer moves money between two accounts.
func transfer(ctx context.Context, accounts *Map[int], from, to string, amount int) error {
	return accounts.space.Transact(ctx, func(tx *Tx) error {
		accounts := accounts.In(tx)
		balance, _ := accounts.Get(from)
		if balance < amount {
			return errFunds
		}
		accounts.Put(from, balance-amount)
		balance, _ = accounts.Get(to) // from and to can be the same
		accounts.Put(to, balance+amount)
		return nil
	})
}

func TestTransact(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		accounts, names, n := openInts(t, s, "accounts"), openLimits(t, s), s.Counter("n")
		must(t, accounts.Put(ctx, "ada", 100))
		if err := transfer(ctx, accounts, "ada", "ben", 30); err != nil {
			t.Error(err)
		}
		if err := transfer(ctx, accounts, "ada", "ben", 100); err != errFunds { //nolint:errorlint // it is not wrapped
			t.Error(err)
		}
		if err := transfer(ctx, accounts, "ada", "ada", 50); err != nil {
			t.Error(err)
		}
		if all, err := accounts.PeekAll(); fmt.Sprint(all) != "map[ada:70 ben:30]" || err != nil {
			t.Error(all, err)
		}
		err := s.Transact(ctx, func(tx *Tx) error {
			accounts, names := accounts.In(tx), names.In(tx)
			_, err := accounts.Get("cem")
			if !errors.Is(err, ErrNotFound) || err.Error() != `get "cem" in map "accounts": no such key` {
				t.Error(err)
			}
			accounts.Delete("ada")
			if _, err := accounts.Get("ada"); !errors.Is(err, ErrNotFound) {
				t.Error("a transaction does not read its own delete:", err)
			}
			names.Put("eu", limit{1})
			names.Put("eu", limit{2})
			if v, err := names.Get("eu"); v.PerSecond != 2 || err != nil {
				t.Error(v, err)
			}
			n.In(tx).Add(2)
			n.In(tx).Add(3)
			return nil
		})
		must(t, err)
		other := c.open()
		wantAll(t, openInts(t, other, "accounts"), "ben:30")
		if v, err := openLimits(t, other).Get(ctx, "eu"); v.PerSecond != 2 || err != nil {
			t.Error(v, err)
		}
		if v, err := other.Counter("n").Get(ctx); v != 5 || err != nil {
			t.Error(v, err)
		}
	})
}

// Another program changes an entry that a transaction has read, before it commits or while it runs.
func TestTransactRepeats(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, other, ctx := c.open(), c.open(), t.Context()
		m, theirs := openInts(t, s, "m"), openInts(t, other, "m")
		for _, key := range []string{"a", "b"} {
			must(t, m.Put(ctx, key, 1))
		}
		// both is an update that a copy must not show by halves.
		both := func(n int) {
			t.Helper()
			err := other.Transact(ctx, func(tx *Tx) error {
				theirs.In(tx).Put("a", n)
				theirs.In(tx).Put("b", n)
				return nil
			})
			if err == nil {
				_, err = m.Get(ctx, "a")
			}
			if err != nil {
				t.Error(err)
			}
		}
		for _, end := range []string{"write", "read", "refuse"} {
			runs := 0
			var last int
			no := errors.New("no")
			err := s.Transact(ctx, func(tx *Tx) error {
				m := m.In(tx)
				runs++
				a, err := m.Get("a")
				if err != nil {
					t.Error(err)
				}
				if runs == 1 {
					both(a + 1) // while it runs
				}
				b, err := m.Get("b")
				switch {
				case runs == 1 && err == nil:
					t.Errorf("MOMENT: a transaction reads %d and %d, of two moments", a, b)
				case runs > 1 && (a != b || err != nil):
					t.Error(a, b, err)
				}
				if runs == 2 {
					both(a + 1) // before it ends
				}
				last = b
				switch end {
				case "write":
					m.Put("c", b)
				case "refuse":
					return no
				}
				return nil
			})
			if err != nil && (end != "refuse" || err != no) || runs != 3 { //nolint:errorlint // it is not wrapped
				t.Errorf("%s: %v after %d runs", end, err, runs)
			}
			if now, _ := m.Peek("a"); now != last {
				t.Errorf("%s: the last run reads %d, want %d", end, last, now)
			}
		}
		// The same for Update: a refusal counts only if it is about the present value.
		runs := 0
		_, err := m.Update(ctx, "a", func(n int) (int, error) {
			if runs++; runs == 1 {
				both(n + 1)
			}
			return 0, errFunds
		})
		if !errors.Is(err, errFunds) || runs != 2 {
			t.Error(err, runs)
		}
	})
}

func TestTransactMistakes(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m, texts := openInts(t, s, "m"), openInts(t, s, "texts")
		elsewhere := openInts(t, c.open(), "m")
		if text, err := OpenMap[string](ctx, s, "texts"); err != nil || text.Put(ctx, "x", "text") != nil {
			t.Fatal(err)
		}
		large := mapOf[string](t, s, "large")
		functions := mapOf[func()](t, s, "functions")
		must(t, m.Put(ctx, "a", 1))
		var kept *Tx
		for want, f := range map[string]func(tx *Tx){
			`get "x" in map "texts": decode int`:            func(tx *Tx) { _, _ = texts.In(tx).Get("x") },
			`put "f" into map "functions": json`:            func(tx *Tx) { functions.In(tx).Put("f", func() {}) },
			`delete "" from map "m": the key "" is empty`:   func(tx *Tx) { m.In(tx).Delete("") },
			`transaction: map "m" belongs to another space`: func(tx *Tx) { _, _ = elsewhere.In(tx).Get("a") },
			`counter "n" belongs to another space`:          func(tx *Tx) { elsewhere.space.Counter("n").In(tx).Add(1) },
			`to replace the entry, call Delete before Put`: func(tx *Tx) {
				_, _ = mapOf[string](t, s, "texts").In(tx).Get("x")
				texts.In(tx).Put("x", 1)
			},
			`transaction: counter "": the name is empty`: func(tx *Tx) { s.Counter("").In(tx).Add(1) },
			`transaction: an object of another kind has`: func(tx *Tx) { s.Counter("m").In(tx).Add(1) },
			`transaction: it writes 1002 keys; use at most`: func(tx *Tx) {
				for i := range 1001 {
					m.In(tx).Put(fmt.Sprint(i), i)
				}
			},
			`transaction: it reads 1001 keys; use at most 1000`: func(tx *Tx) {
				for i := range 1001 {
					_, _ = m.In(tx).Get(fmt.Sprint(i))
				}
			},
			`bytes; use at most 1048`: func(tx *Tx) {
				large.In(tx).Put("a", strings.Repeat("x", 5<<20+4000))
				large.In(tx).Put("b", strings.Repeat("x", 5<<20+4000))
			},
		} {
			err := s.Transact(ctx, func(tx *Tx) error {
				kept = tx
				m.In(tx).Put("a", 2)
				f(tx)
				return nil
			})
			if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, ErrUnknown) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		if all, err := m.All(ctx); fmt.Sprint(all) != "map[a:1]" || err != nil {
			t.Error("a failed transaction has an effect:", all, err)
		}
		func() {
			defer func() {
				if recover() == nil {
					t.Error("a write after the transaction is lost in silence")
				}
			}()
			m.In(kept).Put("a", 3)
		}()
	})
}

// If the program loses its daemon, a transaction takes effect once, or its outcome is unknown.
func TestTransactLostSession(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m := openInts(t, s, "m")
		up := func(tx *Tx) error {
			n, _ := m.In(tx).Get("n")
			m.In(tx).Put("n", n+1)
			return nil
		}
		for i := range 6 {
			c.Lag(i%2, i/2 == 1) // with it, the transaction takes effect, and the answer is lost
			c.Lag(1-i%2, false)
			c.Set(func() { c.Daemons[i%2].Silent, c.Daemons[1-i%2].Silent = i >= 4, false })
			done := make(chan error)
			go func() { done <- s.Transact(ctx, up) }()
			synctest.Wait()
			c.Cut(i % 2)
			if err := <-done; err != nil {
				t.Error(err)
			}
			if n, err := m.Peek("n"); n != i+1 || err != nil {
				t.Errorf("%d after %d transactions (%v)", n, i+1, err)
			}
		}
		c.Set(func() { c.Outage = true }) // the daemon has not noticed
		if err := s.Transact(ctx, up); !errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
		c.Change(func() { c.Advice = "start daemon b" })
		synctest.Wait()
		read := func(tx *Tx) error { _, _ = m.In(tx).Get("n"); return nil }
		for _, f := range []func(*Tx) error{up, read} {
			if err := s.Transact(ctx, f); !errors.Is(err, ErrNoMajority) || errors.Is(err, ErrUnknown) {
				t.Error(err)
			}
		}
		err := s.Transact(ctx, func(*Tx) error { return errFunds }) // it has read nothing
		if err != errFunds {                                        //nolint:errorlint // it is not wrapped
			t.Error(err)
		}
		c.Change(func() { c.Outage = false })
		if n, err := m.Get(ctx, "n"); n != 6 || err != nil {
			t.Error(n, err)
		}
	})
}

// While a program connects again, its maps are of different moments. No transaction sees that.
func TestTransactWaitsForCopies(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m := openInts(t, s, "m")
		c.Check(m.Put(ctx, "n", 1))
		c.Set(func() { c.Daemons[0].Down = true })
		c.Cut(0)
		synctest.Wait()
		runs, start := 0, time.Now()
		go func() {
			time.Sleep(time.Second)
			c.Set(func() { c.Daemons[0].Down = false })
		}()
		err := s.Transact(ctx, func(tx *Tx) error {
			runs++
			n, err := m.In(tx).Get("n")
			if (err == nil) != (runs == 2) {
				t.Error(n, err)
			}
			return err
		})
		if err != nil || runs != 2 || time.Since(start) < time.Second {
			t.Error(err, runs, time.Since(start))
		}
	})
}

// Readers without locks see all changes of an update, or none, also over several maps. And none that comes before it.
func TestTogether(t *testing.T) {
	v := &view{}
	a, b := newTable[int](statecodec.JSON{}, v), newTable[int](statecodec.JSON{}, v)
	objects := []*object{{contents: a}, {contents: b}}
	update := func(n int) {
		value := fmt.Append(nil, n)
		// Each third update deletes the keys.
		a.Set([]byte("x"), value, uint64(n), n%3 == 0)
		b.Set([]byte("y"), value, uint64(n), n%3 == 0)
		b.Set([]byte("z"), []byte("-1"), uint64(n), n%2 == 0) // an earlier change of the same key
		b.Set([]byte("z"), value, uint64(n), n%3 == 0)
		v.show(objects, 4)
	}
	update(1)
	// A probe reads in the middle of an update.
	p := &probe{a: a, b: b}
	objects = []*object{{contents: a}, {contents: p}, {contents: b}}
	update(2)
	if fmt.Sprint(p.seen) != "[1 1 1 2 2 2]" {
		t.Errorf("TOGETHER: in the middle of an update from 1 to 2, Peek returns %v", p.seen)
	}
	objects = []*object{{contents: a}, {contents: b}}

	const updates = 20000
	var work sync.WaitGroup
	for range 3 {
		work.Go(func() {
			for last := 0; last < updates; {
				// Read in both orders: the second read must include everything from the first.
				for _, keys := range []struct {
					t   *table[int]
					key string
				}{{a, "x"}, {b, "y"}, {b, "z"}, {a, "x"}} {
					n, err := keys.t.peek(keys.key)
					if err != nil {
						continue
					}
					if n < last {
						t.Errorf("TOGETHER: %s is %d after %d", keys.key, n, last)
						return
					}
					last = n
				}
			}
		})
	}
	for n := range updates + 3 {
		update(n + 3)
	}
	work.Wait()
	if entries := b.all(); len(entries) != 2 || entries[0].entry.until.Load() != nil {
		t.Error("entries stay hidden")
	}
}

// probe is between the contents that show an update together.
type probe struct {
	atomicContents
	a, b *table[int]
	seen []int
}

func (p *probe) stage(*moment) { p.peek() }
func (p *probe) publish()      { p.peek() }

func (p *probe) peek() {
	x, _ := p.a.peek("x")
	y, _ := p.b.peek("y")
	z, _ := p.b.peek("z")
	p.seen = append(p.seen, x, y, z)
}

// A loop over Watch gets the changes of an update one after the other. With the first of them, the copy has all.
func TestWatchTogether(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, other, ctx := c.open(), c.open(), t.Context()
		m, theirs := openInts(t, s, "m"), openInts(t, other, "m")
		var work sync.WaitGroup
		defer work.Wait()
		work.Go(func() {
			for i := range 100 {
				err := other.Transact(ctx, func(tx *Tx) error {
					for _, key := range keys[:5] {
						theirs.In(tx).Put(key, i+1)
					}
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
		for e, err := range m.Watch(ctx) {
			must(t, err)
			all, _ := m.PeekAll()
			for _, key := range keys[:5] {
				if all[key] < e.Value || all[key] != all[keys[0]] {
					t.Fatalf("%s is %d, and the copy has %v", e.Key, e.Value, all)
				}
			}
			if e.Value == 100 {
				break
			}
		}
	})
}

// A large transaction reads its own writes, also with a codec whose values it cannot merge.
func TestLargeRawTransaction(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(WithCodec(Raw{})), t.Context()
		m := mapOf[string](t, s, "m")
		must(t, m.Put(ctx, keys[0], "old"))
		must(t, s.Transact(ctx, func(tx *Tx) error {
			for _, key := range slices.Repeat(keys[:2*fewWrites], 2) {
				text, _ := m.In(tx).Get(key)
				m.In(tx).Put(key, text+"+")
			}
			return nil
		}))
		if all, err := m.All(ctx); all[keys[0]] != "old++" || all[keys[fewWrites+1]] != "++" || err != nil {
			t.Error(all, err)
		}
		if n, err := s.DeleteMap(ctx, "m"); n != 2*fewWrites || err != nil {
			t.Errorf("DeleteMap returns %d, %v", n, err)
		}
	})
}

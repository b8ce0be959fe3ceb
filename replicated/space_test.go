// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testwire"
)

type limit struct{ PerSecond int }

func openLimits(t testing.TB, s *Space) *Map[limit] { return mapOf[limit](t, s, "limits") }

func TestCounter(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, other := c.open(), c.open()
		ctx := t.Context()
		for want := int64(1); want <= 3; want++ {
			if n, err := s.Counter("visits").Add(ctx, 1); n != want || err != nil {
				t.Fatal(n, err)
			}
		}
		if n, err := other.Counter("visits").Add(ctx, -5); n != -2 || err != nil {
			t.Error(n, err)
		}
		for _, s := range []*Space{s, other} {
			if n, err := s.Counter("visits").Get(ctx); n != -2 || err != nil {
				t.Error(n, err)
			}
			if n, err := s.Counter("none").Get(ctx); n != 0 || err != nil {
				t.Error(n, err)
			}
		}
		if len(s.objects) > 0 {
			t.Errorf("Get leaves %d copies", len(s.objects))
		}
	})
}

func TestMap(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m, ctx := openLimits(t, s), t.Context()
		if _, err := m.Peek("eu"); err != ErrNotFound { //nolint:errorlint // Peek does not wrap it
			t.Error(err)
		}
		_, err := m.Get(ctx, "eu")
		if !errors.Is(err, ErrNotFound) || err.Error() != `get "eu" in map "limits": no such key` {
			t.Error(err)
		}
		must(t, m.Put(ctx, "eu", limit{100}))
		if v, err := m.Peek("eu"); v.PerSecond != 100 || err != nil {
			t.Error(v, err)
		}
		other := openLimits(t, c.open())
		if v, err := other.Get(ctx, "eu"); v.PerSecond != 100 || err != nil {
			t.Error(v, err)
		}
		double := func(l limit) (limit, error) { return limit{2 * l.PerSecond}, nil }
		if v, err := other.Update(ctx, "eu", double); v.PerSecond != 200 || err != nil {
			t.Error(v, err)
		}
		if v, err := m.Update(ctx, "eu", double); v.PerSecond != 400 || err != nil {
			t.Error(v, err)
		}
		no := errors.New("no")
		if _, err := m.Update(ctx, "eu", func(limit) (limit, error) { return limit{}, no }); !errors.Is(err, no) {
			t.Error(err)
		}
		v, err := m.Update(ctx, "us", func(l limit) (limit, error) { l.PerSecond++; return l, nil })
		if v.PerSecond != 1 || err != nil {
			t.Error(v, err)
		}
		wantAll(t, other, "eu:{400} us:{1}")
		for range 2 {
			if err := m.Delete(ctx, "eu"); err != nil {
				t.Error(err)
			}
		}
		if _, err := other.Get(ctx, "eu"); !errors.Is(err, ErrNotFound) {
			t.Error(err)
		}
		if again := openLimits(t, s); again != m {
			t.Error("opening a map twice makes two copies")
		}
	})
}

// Updates of one program and of several do not lose each other's change.
func TestUpdates(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		up := func(l limit) (limit, error) { return limit{l.PerSecond + 1}, nil }
		spaces := []*Space{c.open(), c.open(), c.open()}
		for i := range 100 {
			for _, s := range spaces {
				if err := openLimits(t, s).UpdateAsync(ctx, "eu", up); err != nil {
					t.Fatal(i, err)
				}
			}
		}
		for _, s := range spaces {
			if err := s.Flush(ctx); err != nil {
				t.Error(err)
			}
		}
		if v, err := openLimits(t, spaces[0]).Get(ctx, "eu"); v.PerSecond != 300 || err != nil {
			t.Error(v, err)
		}
	})
}

func TestAsync(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m, ctx := openLimits(t, s), t.Context()
		const n = 3 * maxAsync
		for i := range n {
			must(t, m.PutAsync(ctx, keys[i%100], limit{i}))
			must(t, s.Counter("n").AddAsync(ctx, 1))
		}
		must(t, m.DeleteAsync(ctx, keys[0]))
		// Wrong: this name belongs to a map.
		for range 12 {
			must(t, s.Counter("limits").AddAsync(ctx, 1))
		}
		err := s.Flush(ctx)
		if err == nil || !strings.Contains(err.Error(), `add to counter "limits": an object of another kind`) ||
			!strings.HasSuffix(err.Error(), "and 2 more") {
			t.Error(err)
		}
		if err := s.Flush(ctx); err != nil {
			t.Errorf("the same error twice: %v", err)
		}
		all, err := m.All(ctx)
		if len(all) != 99 || all["k99"].PerSecond < n-100 || err != nil {
			t.Error(len(all), all["k99"], err)
		}
		if v, err := s.Counter("n").Get(ctx); v != n || err != nil {
			t.Error(v, err)
		}
	})
}

// beforeData is a filter for a release without replicated data.
func beforeData(f testwire.Frame) []testwire.Frame {
	if f.Type == frame.NativeMethods {
		refusal := frame.NativeCloseInfo{Code: frame.ErrRejectVersion, Reason: "capability", Sentence: "no data"}
		f = testwire.Decode(frame.AppendNativeClose(nil, &refusal))
	}
	return []testwire.Frame{f}
}

// editWelcome returns a filter that changes each WELCOME.
func editWelcome(edit func(*frame.NativeWelcomeInfo)) func(testwire.Frame) []testwire.Frame {
	return func(f testwire.Frame) []testwire.Frame {
		if f.Type == frame.NativeWelcome {
			w, _ := frame.ParseNativeWelcome(f.Body)
			edit(&w)
			f = testwire.Decode(frame.AppendNativeWelcome(nil, &w))
		}
		return []testwire.Frame{f}
	}
}

// Errors of callers, and of daemons that cannot serve.
func TestMistakes(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m, ctx := openLimits(t, s), t.Context()
		must(t, m.Put(ctx, "eu", limit{1}))
		must(t, second(s.Counter("visits").Add(ctx, 1)))
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_, counterAsMap := OpenMap[limit](ctx, s, "visits")
		_, mapAsCounter := s.Counter("limits").Get(ctx)
		_, addToMap := s.Counter("limits").Add(ctx, 1)
		_, slash := OpenMap[limit](ctx, s, "a/b")
		_, empty := s.Counter("").Add(ctx, 1)
		texts := mapOf[string](t, s, "limits")
		_, wrongType := texts.Peek("eu")
		_, wrongTypes := texts.All(ctx)
		secret := mapOf[limit](t, s, "secret")
		c.SetRights(true, false)
		noRight := secret.Put(ctx, "eu", limit{})
		c.SetRights(true, true)
		if !errors.Is(noRight, client.ErrAuth) {
			t.Error(noRight)
		}
		functions := mapOf[func()](t, s, "functions")
		raw := c.open(WithCodec(Raw{}))
		must(t, mapOf[string](t, raw, "raw").Put(ctx, "k", "plain text"))
		wantText(t, counterAsMap, `open map "visits": "visits" in the space "test" is a counter`)
		wantText(t, mapAsCounter, `read counter "limits": "limits" in the space "test" is a map`)
		for want, err := range map[string]error{
			`an object of another kind has this name`:      addToMap,
			`invalid character; use UTF-8 without '/'`:     slash,
			`add to counter "": the name is empty`:         empty,
			`decode string: json: cannot unmarshal`:        wrongType,
			`get "eu" in map "limits": decode string`:      wrongTypes,
			`put "f" into map "functions": json:`:          functions.Put(ctx, "f", func() {}),
			`put "eu" into map "secret": the access rules`: noRight,
			`the key has 1025 bytes; use at most 1024`:     m.Delete(ctx, strings.Repeat("x", 1025)),
			`"\xff" is empty or not valid UTF-8`:           m.Delete(ctx, "\xff"),
			`escaping and base64 enlarge a value in JSON`:  texts.Put(ctx, "x", strings.Repeat("\n", 6<<20)),
			`the encoded value has 10485761 bytes; use`:    texts.Put(ctx, "x", strings.Repeat("x", 10<<20-1)),
			`put "us" into map "limits": context cancel`:   m.Put(ended, "us", limit{}),
			`put "as" into map "limits": context cancel`:   m.PutAsync(ended, "as", limit{}),
			`update "eu" in map "limits": change is nil`:   m.UpdateAsync(ctx, "eu", nil),
			`not JSON with WithCodec(Raw{})`:               second(mapOf[string](t, s, "raw").Get(ctx, "k")),
			`Raw takes a string or a []byte, not int`:      mapOf[int](t, raw, "raw").Put(ctx, "k", 1),
		} {
			if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, ErrUnknown) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		c.Set(func() { c.Filter = beforeData })
		if _, err := c.tryOpen("a:1"); err == nil || !strings.Contains(err.Error(), "upgrade all daemons") {
			t.Error(err)
		}
		c.Set(func() {
			c.Filter = editWelcome(func(w *frame.NativeWelcomeInfo) { w.Capabilities = []string{frame.NativeCapData} })
		})
		_, err := c.tryOpen("a:1")
		if !errors.Is(err, client.ErrVersion) || !strings.Contains(err.Error(), "daemon a is older than 0.8.0") {
			t.Error(err)
		}
		s.Close()
		if err := m.Put(ctx, "us", limit{}); !errors.Is(err, client.ErrClosed) || errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
		if _, err := m.All(ctx); !errors.Is(err, client.ErrClosed) {
			t.Error(err)
		}
		if v, err := m.Peek("eu"); v.PerSecond != 1 || err != nil {
			t.Error(v, err)
		}
	})
}

// Without a majority, calls wait for 5 s. Only updates that were sent are unknown.
func TestNoMajority(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m, ctx := openLimits(t, s), t.Context()
		must(t, m.Put(ctx, "eu", limit{1}))
		c.Set(func() { c.Outage = true }) // the daemon has not noticed
		start := time.Now()
		if err := m.Put(ctx, "eu", limit{2}); !errors.Is(err, ErrUnknown) || errors.Is(err, ErrNoMajority) {
			t.Error(err)
		}
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := m.Put(short, "eu", limit{3}); !errors.Is(err, ErrUnknown) || !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		c.Change(func() { c.Advice = "start daemon b" })
		synctest.Wait()
		if st := s.Status(); st.Majority || st.Advice != "start daemon b" {
			t.Error(st)
		}
		_, read := m.Get(ctx, "eu")
		_, update := m.Update(ctx, "eu", func(l limit) (limit, error) { return l, nil })
		for _, err := range []error{m.Put(ctx, "eu", limit{4}), read, update} {
			if !errors.Is(err, ErrNoMajority) || errors.Is(err, ErrUnknown) || !strings.HasSuffix(err.Error(), "start daemon b") {
				t.Error(err)
			}
		}
		if waited := time.Since(start); waited < 4*5*time.Second || waited > 4*5*time.Second+4*time.Second {
			t.Errorf("four calls waited for %v", waited)
		}
		if v, err := m.Peek("eu"); v.PerSecond != 1 || err != nil {
			t.Error(v, err)
		}
		// A canceled update does not take effect later. A waiting one does.
		done := make(chan error)
		go func() { done <- m.Put(ctx, "us", limit{5}) }()
		time.Sleep(4 * time.Second)
		c.Change(func() { c.Outage, c.Advice = false, "" })
		if err := <-done; err != nil {
			t.Error(err)
		}
		wantAll(t, m, "eu:{1} us:{5}")
	})
}

// A lost session delays an update for no longer than it takes to connect.
func TestLostSession(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s := c.open()
		start := time.Now()
		for i := range 10 {
			c.Set(func() { c.Daemons[i%2].Silent, c.Daemons[1-i%2].Silent = true, false }) // the update is lost
			done := make(chan error)
			go func() {
				n, err := s.Counter("n").Add(t.Context(), 1)
				if err == nil && n != int64(i+1) {
					err = fmt.Errorf("the counter is %d, want %d", n, i+1)
				}
				done <- err
			}()
			synctest.Wait()
			c.Cut(i % 2)
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if d := time.Since(start); d > 10*50*time.Millisecond {
			t.Errorf("ten updates took %v", d)
		}
	})
}

// If the daemons lose an update, the space sends it and its successors again.
func TestLostUpdate(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		n := s.Counter("n")
		n.Add(t.Context(), 1)
		for range 2 {
			start := time.Now()
			c.Set(func() { c.Drop = 2 })
			for range 100 {
				must(t, n.AddAsync(t.Context(), 1))
			}
			if err := s.Flush(t.Context()); err != nil || time.Since(start) > time.Second/2 {
				t.Error(err, time.Since(start))
			}
		}
		if v, err := n.Get(t.Context()); v != 201 || err != nil {
			t.Error(v, err)
		}
	})
}

// The daemons forget programs that have been idle for long. That matters only to updates that may have taken effect.
func TestForgotten(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s := c.open()
		n := s.Counter("n")
		n.Add(t.Context(), 1)
		c.Forget(s.client)
		if v, err := n.Add(t.Context(), 1); v != 2 || err != nil {
			t.Error(v, err)
		}
		c.Lag(0, true) // the answer comes too late
		registered := s.client
		done := make(chan error)
		go func() {
			_, err := n.Add(t.Context(), 1)
			done <- err
		}()
		time.Sleep(10 * time.Millisecond) // the update commits
		c.Forget(registered)
		c.Cut(0)
		if err := <-done; !errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
		if v, err := n.Add(t.Context(), 1); v != 4 || err != nil {
			t.Error(v, err)
		}
	})
}

// A program leaves a daemon that is cut off from the others, if it needs one that is not.
func TestLonelyDaemon(t *testing.T) {
	testLeaving(t, 3, 5*time.Second, func(c *cluster) {
		c.Change(func() { c.Daemons[0].Alone, c.Daemons[1].Alone = true, true })
	})
}

// A daemon that hangs loses its clients after a second, and they lose nothing.
func TestHungDaemon(t *testing.T) {
	testLeaving(t, 2, 1500*time.Millisecond, func(c *cluster) { c.silence(0, true) })
}

// testLeaving demands that an update succeeds within a limit, after a fault of the program's daemon.
func testLeaving(t *testing.T, daemons int, limit time.Duration, fault func(*cluster)) {
	inCluster(t, daemons, func(t *testing.T, c *cluster) {
		counter := c.open().Counter("n")
		must(t, second(counter.Add(t.Context(), 1)))
		fault(c)
		start := time.Now()
		if n, err := counter.Add(t.Context(), 1); n != 2 || err != nil || time.Since(start) > limit {
			t.Error(n, err, time.Since(start))
		}
	})
}

// When the daemons begin with new data, open objects say so, and do not turn empty.
func TestNewData(t *testing.T) { testOtherEpoch(t, began+1000) }

// Data that began earlier can have a majority again: its voters were cut off, and the newer data had few voters.
func TestEarlierData(t *testing.T) { testOtherEpoch(t, began-1000) }

// testOtherEpoch lets the daemons continue with the data that began at next.
func testOtherEpoch(t *testing.T, next uint64) {
	synctest.Test(t, func(t *testing.T) {
		c := newData(t, 1, began, began) // both epochs come from one bootstrap
		s := c.open()
		m, n, ctx := openLimits(t, s), s.Counter("n"), t.Context()
		must(t, m.Put(ctx, "eu", limit{1}))
		c.Change(func() { c.Epoch = update.Epoch(next) })
		for w, err := range m.Watch(ctx) {
			if err != nil {
				if !errors.Is(err, ErrStopped) {
					t.Error(err)
				}
				break
			}
			_ = w
		}
		if err := m.Put(ctx, "us", limit{}); !errors.Is(err, ErrStopped) {
			t.Error(err)
		}
		if _, err := m.Get(ctx, "eu"); !errors.Is(err, ErrStopped) {
			t.Error(err)
		}
		if _, err := n.Add(ctx, 1); !errors.Is(err, ErrStopped) {
			t.Error(err)
		}
		old, err := m.Peek("eu")
		if old.PerSecond != 1 || err != nil {
			t.Error(old, err)
		}
		fresh := openLimits(t, s)
		if err := fresh.Put(ctx, "eu", old); err != nil {
			t.Error(err)
		}
		if n, err := s.Counter("n").Add(ctx, 1); n != 1 || err != nil {
			t.Error(n, err)
		}
	})
}

// Without a majority, many updates of one key wait together for 5 s, also if their functions refuse the old value.
func TestRefusalsWithoutMajority(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m := openLimits(t, s)
		c.Change(func() { c.Outage = true })
		synctest.Wait()
		begin := time.Now()
		for range 10 {
			refuse := func(limit) (limit, error) { return limit{}, errors.New("refused") }
			if err := m.UpdateAsync(t.Context(), "eu", refuse); err != nil {
				t.Error(err)
			}
		}
		if err := s.Flush(t.Context()); !errors.Is(err, ErrNoMajority) {
			t.Error(err)
		}
		if took := time.Since(begin); took > 6*time.Second {
			t.Errorf("the updates waited for %v", took)
		}
	})
}

// A function can take long. That does not count as waiting for a majority, also while the program has a session to
// keep.
func TestSlowFunction(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m, ctx := openLimits(t, s), t.Context()
		must(t, m.PutEphemeral(ctx, "here", limit{}))
		slow := func(l limit) (limit, error) {
			time.Sleep(time.Minute)
			return limit{l.PerSecond + 1}, nil
		}
		if v, err := m.Update(ctx, "eu", slow); v.PerSecond != 1 || err != nil {
			t.Error(v, err)
		}
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		go m.Update(short, "eu", slow) // it has no effect
		synctest.Wait()
		if v, err := m.Update(ctx, "eu", slow); v.PerSecond != 2 || err != nil {
			t.Error(v, err)
		}
		if v, err := m.Update(ctx, "eu", func(l limit) (limit, error) {
			l, err := slow(l)
			c.Change(func() { c.Outage = true })
			time.AfterFunc(time.Second, func() { c.Change(func() { c.Outage = false }) })
			synctest.Wait()
			return l, err
		}); v.PerSecond != 3 || err != nil {
			t.Error("after an outage:", v, err)
		}
	})
}

// Without a majority, transactions that change the same entry wait together for 5 s.
func TestTransactionsWithoutMajority(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m := openLimits(t, s)
		c.Change(func() { c.Outage = true })
		synctest.Wait()
		begin := time.Now()
		var calls sync.WaitGroup
		for range 10 {
			calls.Go(func() {
				if err := s.Transact(t.Context(), func(tx *Tx) error {
					l, _ := m.In(tx).Get("eu")
					m.In(tx).Put("eu", limit{l.PerSecond + 1})
					return nil
				}); !errors.Is(err, ErrNoMajority) {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		if took := time.Since(begin); took > 6*time.Second {
			t.Errorf("the transactions waited for %v", took)
		}
	})
}

// An operator can forbid all updates while a program has some under way. The program does not repeat them all the time.
func TestForbidden(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		n := s.Counter("n")
		must(t, second(n.Add(ctx, 1)))
		c.SetRights(true, false)
		c.SetDelay(time.Millisecond)
		time.Sleep(time.Second)
		for range 2 {
			if _, err := n.Add(ctx, 1); !errors.Is(err, client.ErrAuth) || errors.Is(err, ErrUnknown) {
				t.Error(err)
			}
		}
		time.Sleep(4 * time.Second)
		if n := c.Counts().Refused; n > 10 {
			t.Errorf("the program sent %d updates that the daemon refused", n)
		}
		c.SetDelay(0)
		c.SetRights(true, true)
		c.Change(func() {})
		if v, err := n.Add(ctx, 1); v != 2 || err != nil {
			t.Error(v, err)
		}
	})
}

// An update that waits for room continues when the updates before it have ended, however they end.
func TestRoom(t *testing.T) {
	for _, end := range []string{"late", "closed"} {
		t.Run(end, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				s, ctx := c.open(), t.Context()
				m := mapOf[string](t, s, "m")
				c.Change(func() { c.Outage = true })
				synctest.Wait()
				for range 9 {
					go m.Put(ctx, "eu", strings.Repeat("x", 1<<20-100))
				}
				synctest.Wait()
				ended := make(chan error, 1)
				go func() { ended <- m.PutAsync(ctx, "us", "") }()
				synctest.Wait()
				if end == "closed" {
					s.Close()
				}
				select {
				case err := <-ended:
					if closed := errors.Is(err, client.ErrClosed); closed != (end == "closed") {
						t.Error(err)
					}
				case <-time.After(10 * time.Second):
					t.Error("the update waits for ever")
				}
			})
		})
	}
}

// Calls refuse an invalid name, and all of them fail after Close. Neither leaves an outcome unknown.
func TestCallsRefuse(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		for name, call := range map[string]func(name string) error{
			"Counter.Get":      func(name string) error { return second(s.Counter(name).Get(ctx)) },
			"DeleteMachine":    func(name string) error { return s.DeleteMachine(ctx, name) },
			"ForceRemoveStore": func(name string) error { return s.ForceRemoveStore(ctx, name, "a") },
			"HandOver":         func(name string) error { return s.HandOver(ctx, name, "a") },
			"Split":            func(name string) error { return s.Split(ctx, name, nil) },
			"Stores":           func(name string) error { return second(s.Stores(ctx, name)) },
		} {
			s = c.open()
			wantText(t, call(""), "the name is empty")
			must(t, s.Close())
			if err := call("x"); !errors.Is(err, client.ErrClosed) || errors.Is(err, ErrUnknown) {
				t.Errorf("%s returns %v after Close", name, err)
			}
		}
	})
}

// A call that waits for a daemon ends with its context.
func TestContextEndsWait(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m := openInts(t, s, "m")
		must(t, m.PutTTL(t.Context(), "mortal", 1, time.Hour))
		c.Set(func() { c.Daemons[0].Holds = []frame.NativeType{frame.NativeMessage} })
		for name, call := range map[string]func(context.Context) error{
			"Update": func(ctx context.Context) error { return second(m.Update(ctx, "mortal", increment)) },
			"Flush": func(ctx context.Context) error {
				must(t, m.UpdateAsync(t.Context(), "mortal", increment))
				return s.Flush(ctx)
			},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrUnknown) {
				t.Errorf("%s returns %v", name, err)
			}
			cancel()
		}
		c.Lag(0, false)
		must(t, s.Flush(t.Context()))
		if n, err := m.Get(t.Context(), "mortal"); n != 2 || err != nil {
			t.Errorf("got %d, %v; only the asynchronous update outlasts the wait", n, err)
		}
	})
}

// A watch yields no entry after its context has ended, or after Close.
func TestEndedWatch(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m := openInts(t, s, "m")
		must(t, m.Put(t.Context(), "a", 1), m.Put(t.Context(), "b", 2))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for e, err := range m.Watch(ctx) {
			if cancel(); err == nil && e.Key != "a" {
				t.Errorf("got %+v after the end of the context", e)
			}
		}
		must(t, s.Close())
		for e, err := range m.Watch(t.Context()) {
			t.Errorf("got %+v, %v after Close", e, err)
		}
	})
}

// The status names a refusal by all daemons only if an operator must act.
func TestAdviceAfterRefusal(t *testing.T) {
	for err, isLasting := range map[error]bool{client.ErrAuth: true, client.ErrClosed: false} {
		s := &Space{}
		s.noteRefusal([]error{err})
		if (s.status.Advice != "") != isLasting {
			t.Errorf("%v gives the advice %q", err, s.status.Advice)
		}
	}
}

// If the daemon sends no reason, the error of an update still says what to do.
func TestFailuresWithoutReason(t *testing.T) {
	for outcome, want := range map[update.Outcome]string{
		update.Frozen: "use another name", update.Invalid: "at most 1000 bytes; raise its max-message",
	} {
		op := &operation{exceeded: 1000}
		op.answer.outcome = outcome
		wantText(t, op.failure(), want)
	}
}

// An update that waits for its turn behind another one ends with its context, and has no effect.
func TestContextEndsTurn(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		m := openInts(t, c.open(), "m")
		must(t, m.UpdateAsync(t.Context(), "k", func(n int) (int, error) {
			time.Sleep(50 * time.Millisecond)
			return n + 1, nil
		}))
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		_, err := m.Update(ctx, "k", func(n int) (int, error) { return n + 10, nil })
		must(t, m.space.Flush(t.Context()))
		if n, _ := m.Peek("k"); n != 1 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the entry is %d after %v", n, err)
		}
	})
}

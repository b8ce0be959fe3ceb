// SPDX-License-Identifier: Apache-2.0

package evensongtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/evensongtest"
	"evensong/replicated"
	"evensong/vsync"
)

// add adds one to a counter, and checks the result.
func add(t *testing.T, s *replicated.Space, want int64) {
	t.Helper()
	if n, err := s.Counter("n").Add(t.Context(), 1); n != want || err != nil {
		t.Errorf("Add returned %d, %v; want %d", n, err, want)
	}
}

func TestPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		a, b := c.Open("a", "demo"), c.Open("b", "demo")
		c.Partition("a", "b c")
		if _, err := a.Counter("n").Add(t.Context(), 1); !errors.Is(err, replicated.ErrNoMajority) {
			t.Error(err)
		}
		add(t, b, 1)
		c.Heal()
		if n, err := a.Counter("n").Get(t.Context()); n != 1 {
			t.Error(n, err)
		}
		c.Partition("b") // from a and c
		add(t, a, 2)
		c.Partition("c") // heals b
		add(t, b, 3)
	})
}

// A long outage costs little, and changes nothing.
func TestTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		a := c.Open("a", "demo")
		add(t, a, 1)
		c.Partition("a", "b", "c")
		time.Sleep(10 * time.Minute)
		c.Heal()
		add(t, a, 2)
	})
}

func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		a, b := c.Open("a", "demo"), c.Open("b", "demo")
		c.Pause("a")
		add(t, b, 1)
		add(t, a, 2) // at another daemon
		time.Sleep(time.Minute)
		c.Resume("a")
		add(t, a, 3)
		add(t, c.Open("a", "demo"), 4)
	})
}

// The data is on the disks of the daemons.
func TestCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		a := c.Open("a", "demo")
		add(t, a, 1)
		c.Crash("a")
		add(t, a, 2)
		c.Crash("b", "c")
		if _, err := a.Counter("n").Add(t.Context(), 1); !errors.Is(err, replicated.ErrNoMajority) {
			t.Error(err)
		}
		c.Restart("c", "b", "a")
		add(t, a, 3)
		for _, name := range []string{"a", "b", "c"} {
			c.Crash(name)
			c.Restart(name)
		}
		add(t, a, 4)
	})
}

// Groups work as with other daemons, also for messages that do not fit into a connection at once.
func TestGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b")
		a, b := c.Dial("a"), c.Dial("b", client.WithName("ben"))
		for _, s := range []*client.Conn{a, b} {
			if _, err := s.JoinAcked(t.Context(), "room"); err != nil {
				t.Fatal(err)
			}
		}
		large := make([]byte, 1<<20)
		for i := range large {
			large[i] = byte(i % 251)
		}
		must(t, a.Multicast(t.Context(), client.Agreed, 0, large, "room"))
		for {
			ev, err := b.Next(t.Context())
			must(t, err)
			if m, ok := ev.(*client.Message); ok {
				if !bytes.Equal(m.Data, large) {
					t.Errorf("received %d other bytes", len(m.Data))
				}
				break
			}
		}
		c.Partition("a", "b")
		ev, err := b.Next(t.Context())
		for err == nil {
			if v, ok := ev.(*client.View); ok && v.Cause == client.CausedByNetwork {
				if len(v.Members) != 1 || v.Members[0] != "#ben#b" {
					t.Errorf("members after the partition: %v", v.Members)
				}
				return
			}
			ev, err = b.Next(t.Context())
		}
		t.Error(err)
	})
}

// Members with view synchrony get a view on each side of the partition, and a common one when it ends.
func TestViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b")
		var members []*vsync.Conn
		for _, daemon := range []string{"a", "b"} {
			m, err := vsync.Dial(t.Context(), "", vsync.WithClient(c.From(daemon)), vsync.WithAutoFlush())
			must(t, err)
			defer m.Close()
			must(t, m.Join(t.Context(), "room"))
			members = append(members, m)
		}
		view := func(want int) {
			t.Helper()
			for _, m := range members {
				for n := 0; n != want; {
					ev, err := m.Next(t.Context())
					must(t, err)
					if v, ok := ev.(*vsync.View); ok {
						n = len(v.Members)
					}
				}
			}
		}
		view(2)
		c.Partition("a", "b")
		view(1)
		c.Heal()
		view(2)
	})
}

// A program can connect by itself. The names of daemons are hosts.
func TestFrom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b")
		for addr, daemon := range map[string]string{"": "a", "4803": "a", "4803@localhost": "a", "4803@b": "b", "evensong://b:4803": "b"} {
			s, err := client.Dial(t.Context(), addr, c.From("a"))
			if err != nil {
				t.Errorf("%q: %v", addr, err)
				continue
			}
			if !strings.HasSuffix(s.PrivateGroup(), "#"+daemon) {
				t.Errorf("%q leads to %s", addr, s.PrivateGroup())
			}
			s.Close()
		}
		for _, addr := range []string{"4803@x", "b:4804"} {
			if _, err := client.Dial(t.Context(), addr, c.From("a")); !errors.Is(err, client.ErrCouldNotConnect) {
				t.Errorf("%q: %v", addr, err)
			}
		}
		if _, err := client.Dial(t.Context(), "", c.From("x")); err == nil {
			t.Error("there is no machine x")
		}
		c.Partition("a", "b")
		begin := time.Now()
		if _, err := client.Dial(t.Context(), "4803@b", c.From("a"), client.WithConnectTimeout(3*time.Second)); err == nil || time.Since(begin) != 3*time.Second {
			t.Errorf("%v after %v", err, time.Since(begin))
		}
	})
}

// A program learns that its daemon has crashed when the network between them heals.
func TestCrashBehindPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b")
		s, err := client.Dial(t.Context(), "4803@b", c.From("a"))
		must(t, err)
		defer s.Close()
		c.Partition("a", "b")
		c.Crash("b")
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if _, err := s.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the program learns of the crash through a split network: %v", err)
		}
		c.Heal()
		ctx, stop = context.WithTimeout(t.Context(), time.Second)
		defer stop()
		if _, err := s.Next(ctx); !errors.Is(err, client.ErrConnectionClosed) {
			t.Error(err)
		}
	})
}

// recorder records the output of a test.
type recorder struct {
	testing.TB
	log      strings.Builder
	failed   bool
	cleanups []func()
}

func (r *recorder) Helper()           {}
func (r *recorder) Failed() bool      { return r.failed }
func (r *recorder) Cleanup(f func())  { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Log(args ...any)   { fmt.Fprintln(&r.log, args...) }
func (r *recorder) Fatal(args ...any) { r.Log(args...); panic(r) }
func (r *recorder) Fatalf(format string, args ...any) {
	fmt.Fprintf(&r.log, format+"\n", args...)
	panic(r)
}

// run runs a test with r, and returns its log.
func (r *recorder) run(f func()) string {
	func() {
		defer func() {
			if x := recover(); x != nil && x != any(r) {
				panic(x)
			}
		}()
		f()
	}()
	for i := len(r.cleanups) - 1; i >= 0; i-- {
		r.cleanups[i]()
	}
	return r.log.String()
}

// A failed test prints the history of the cluster. The same seed gives the same text.
func TestHistory(t *testing.T) {
	history := func(seed uint64, failed bool) (log string) {
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{TB: t, failed: failed}
			log = r.run(func() {
				c := evensongtest.Config{Seed: seed}.Start(r, "a", "b", "c")
				a, b := c.Open("a", "demo"), c.Dial("b", client.WithName("ben"))
				must(t, b.Join(t.Context(), "room"))
				c.Partition("a", "b c")
				a.Counter("n").Add(t.Context(), 1)
				c.Heal()
				a.Counter("n").Add(t.Context(), 1)
				c.Pause("c")
			})
		})
		return log
	}
	log := history(7, true)
	for _, want := range []string{
		"seed 7", "partition a | b c", "b c      membership changed  members: b c  gone: a  reason: member stopped responding (a)",
		"group view changed  group: room", "updates of replicated data wait: too few of the voters", "pause c",
	} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %q", want)
		}
	}
	if again := history(7, true); again != log {
		t.Errorf("the same seed gives two histories:\n%s\n%s", log, again)
	}
	if t.Failed() {
		t.Log(log)
	}
	if other := history(8, true); strings.ReplaceAll(other, "seed 8", "seed 7") == log {
		t.Error("the seed changes nothing")
	}
	if log := history(7, false); log != "" {
		t.Errorf("a test that passes prints %s", log)
	}
}

// A mistake in a test ends it with advice.
func TestMistakes(t *testing.T) {
	r := &recorder{TB: t}
	if log := r.run(func() { evensongtest.Start(r, "a") }); !strings.Contains(log, "synctest.Test") {
		t.Errorf("outside of virtual time: %s", log)
	}
	for want, f := range map[string]func(r *recorder){
		"at least one name":                 func(r *recorder) { evensongtest.Start(r) },
		`start daemon "a b"`:                func(r *recorder) { evensongtest.Start(r, "a b") },
		"two daemons have this name":        func(r *recorder) { evensongtest.Start(r, "a", "a") },
		`partition: the cluster has no dae`: func(r *recorder) { evensongtest.Start(r, "a").Partition("x") },
		`use "udp" or "tcp"`:                func(r *recorder) { evensongtest.Config{Transport: "both"}.Start(r, "a") },
		"stall: both ends":                  func(r *recorder) { evensongtest.Start(r, "a").Stall("a", "a", 1) },
		"stall: -1ns is negative":           func(r *recorder) { evensongtest.Start(r, "a", "b").Stall("a", "b", -1) },
		"a is in two parts":                 func(r *recorder) { evensongtest.Start(r, "a").Partition("a", "a") },
		`crash: the cluster has no daemon`:  func(r *recorder) { evensongtest.Start(r, "a").Crash("x") },
		`open: the cluster has no daemon`:   func(r *recorder) { evensongtest.Start(r, "a").Open("x", "") },
		"the name \"a/b\" has an invalid":   func(r *recorder) { evensongtest.Start(r, "a").Open("a", "a/b") },
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{TB: t}
			if log := r.run(func() { f(r) }); !strings.Contains(log, want) {
				t.Errorf("got %q, want %q", log, want)
			}
		})
	}
}

// TestBasicsOnTCP repeats tests of the public API on TCP, which its name selects.
func TestBasicsOnTCP(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"Partition": TestPartition, "Pause": TestPause, "Crash": TestCrash, "Groups": TestGroups, "Views": TestViews,
		"Bank": TestBank,
	} {
		t.Run(name, test)
	}
}

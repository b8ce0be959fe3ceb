// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// eachLoop runs a test with both event loops. The test must start its daemons with ctx.
func eachLoop(t *testing.T, f func(t *testing.T, ctx context.Context)) {
	for name, loop := range map[string]host.LoopKind{"usual": host.LoopAuto, "portable": host.LoopPortable} {
		t.Run(name, func(t *testing.T) {
			f(t, setup.WithEdit(testwait.Context(t), func(c *setup.Config) {
				c.Loop = loop
				c.NewCluster = true
			}))
		})
	}
}

// lone starts the only member of a cluster.
func lone(ctx context.Context, t *testing.T, cfg Config) *Daemon {
	cfg.Name = "a"
	cfg.Voters = []string{"a"}
	cfg.Bind = loopback
	return startOnSockets(ctx, t, cfg)
}

// The first member waits for the others as long as its context lasts.
func TestOpenWaitsForMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		members := newService(t, "")
		a := members.startInMemory(ctx, "a")
		short, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		_, err := a.Open(short, "")
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "b, c") {
			t.Errorf("WAIT: without the others: %v", err)
		}
		var others sync.WaitGroup
		defer others.Wait()
		others.Go(func() {
			time.Sleep(time.Minute)
			members.startInMemory(ctx, "b")
			members.startInMemory(ctx, "c")
		})
		s, err := a.Open(ctx, "")
		if err != nil || !s.Status().Majority {
			t.Fatalf("WAIT: with the others: %v", err)
		}
	})
}

func TestStopEndsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err := newService(t, "").startInMemory(ctx, "a").Open(context.Background(), "")
		if !errors.Is(err, errStopped) || !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestOpenNeedsVoters(t *testing.T) {
	d := startOnSockets(t.Context(), t, Config{Name: "a", Bind: loopback})
	if _, err := d.Open(t.Context(), ""); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "Config.Voters") {
		t.Error(err)
	}
}

// Without a majority, the space stays with its daemon and its session, and continues when the majority is back.
func TestSpaceStaysWithDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		members := newService(t, "")
		a, _ := members.startTrio(ctx)
		n := must(a.Open(ctx, "")).Counter("n")
		members.pause("a", 10*time.Second)
		time.Sleep(time.Second)
		if _, err := n.Add(ctx, 1); !errors.Is(err, replicated.ErrNoMajority) {
			t.Errorf("STAY: cut off: %v", err)
		}
		time.Sleep(5 * time.Second)
		if v, err := n.Add(ctx, 1); v != 1 || err != nil {
			t.Errorf("STAY: afterwards: %v, %v", v, err)
		}
		if dials := a.host.Stats().Accepts.Load(); dials != 1 {
			t.Errorf("STAY: the space has dialed %d times", dials)
		}
	})
}

// Access rules and the limit of sessions apply in memory, with the user of the process.
func TestRulesInMemory(t *testing.T) {
	eachLoop(t, func(t *testing.T, ctx context.Context) {
		me := uint32(os.Geteuid())
		rules := fmt.Sprintf("deny open user=bob\ndeny change space=mine uid=%d\nallow change\n", me)
		d := lone(ctx, t, Config{AccessRules: rules, MaxSessions: 2})
		if _, err := d.Dial(ctx, client.WithName("bob")); !errors.Is(err, client.ErrAuth) {
			t.Errorf("RULES: bob: %v", err)
		}
		testwait.Until(t, func() bool { return d.host.Stats().Sessions.Load() == 0 }, "the end of bob's session")
		for space, isDenied := range map[string]bool{"mine": true, "other": false} {
			if _, err := must(d.Open(ctx, space)).Counter("n").Add(ctx, 1); (err != nil) != isDenied {
				t.Errorf("RULES: an update of the space %s: %v", space, err)
			}
		}
		if _, err := d.Dial(ctx); !errors.Is(err, client.ErrQuota) {
			t.Errorf("RULES: the third session: %v", err)
		}
	})
}

// stuckLog is a program's handler that blocks while hangs is true.
type stuckLog struct {
	slog.Handler
	hangs *atomic.Bool
	ends  <-chan struct{}
}

func (l stuckLog) Enabled(context.Context, slog.Level) bool {
	if l.hangs.Load() {
		<-l.ends
	}
	return true
}

// The loop waits neither for a client that does not read, nor for the program's log. Messages that are longer than a
// pipe arrive whole, and a closed connection leaves nothing behind.
func TestLoopWaitsForNoProgram(t *testing.T) {
	eachLoop(t, func(t *testing.T, ctx context.Context) {
		log := stuckLog{slog.DiscardHandler, new(atomic.Bool), ctx.Done()}
		d := lone(ctx, t, Config{Logger: slog.New(log)})
		log.hangs.Store(true)
		slow, fast := must(d.Dial(ctx, client.WithReceiveQueue(1))), must(d.Dial(ctx, client.WithMembership(false)))
		must(slow.JoinAcked(ctx, "g"))
		must(fast.JoinAcked(ctx, "g"))
		const count = 6
		message := func(i int) []byte { return bytes.Repeat([]byte{byte(i), 1, 2}, 100_000) }
		receive := func(c *client.Conn, i int) {
			for {
				if m, ok := must(c.Next(ctx)).(*client.Message); ok {
					if !bytes.Equal(m.Data, message(i)) {
						t.Errorf("message %d differs", i)
					}
					return
				}
			}
		}
		for i := range count {
			check(fast.Send(ctx, "g", message(i)))
			receive(fast, i)
		}
		stats := d.host.Stats()
		testwait.Until(t, func() bool { return stats.ClientsBlocked.Load() == 1 }, "the full pipe")
		for i := range count / 2 {
			receive(slow, i)
		}
		slow.Abort()
		if err := fast.Close(); err != nil {
			t.Error(err)
		}
		testwait.Until(t, func() bool {
			return stats.Sessions.Load()|stats.ClientsBlocked.Load()|stats.ClientsPaused.Load()|stats.Closing.Load() == 0
		}, "the end of both sessions")
	})
}

// A sender that is faster than the ring waits, and loses nothing, also if it closes the session at once.
func TestPipeSlowsSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		members := newService(t, "")
		a, b := members.startTrio(ctx)
		time.Sleep(time.Second)
		sender, receiver := must(a.Dial(ctx)), must(b.Dial(ctx, client.WithMembership(false)))
		defer receiver.Close()
		must(receiver.JoinAcked(ctx, "g"))
		members.pause("c", time.Second) // the token stops until the ring has excluded c
		const count = 2000
		go func() {
			for i := range count {
				check(sender.Multicast(ctx, client.Agreed, int16(i), make([]byte, 1000), "g"))
			}
			check(sender.Close())
		}()
		synctest.Wait()
		if a.host.Stats().ClientsPaused.Load() != 1 {
			t.Error("the daemon has refused no input")
		}
		for i := 0; i < count; {
			if m, ok := must(receiver.Next(ctx)).(*client.Message); ok {
				if int(m.Type) != i {
					t.Fatalf("message %d has come in place of %d", m.Type, i)
				}
				i++
			}
		}
		time.Sleep(time.Second)
	})
}

// Members with a key and disks stop and crash under load. No update is lost, and none counts twice.
func TestMembersUnderLoad(t *testing.T) {
	testlong.Test(t, "seconds of load at real daemons")
	eachLoop(t, func(t *testing.T, ctx context.Context) {
		dir := t.TempDir()
		peers := []netip.AddrPort{testport.Addr(t), testport.Addr(t), testport.Addr(t)}
		var done [3]atomic.Int64
		var unknown atomic.Int64
		var seen sync.Map
		var work sync.WaitGroup
		call := func(s *replicated.Space, i int) {
			for {
				n, err := s.Counter("n").Add(ctx, 1)
				if errors.Is(err, replicated.ErrUnknown) {
					unknown.Add(1)
				}
				if err == nil {
					done[i].Add(1)
					if _, twice := seen.LoadOrStore(n, true); twice {
						t.Errorf("two updates made the counter %d", n)
					}
					var later int64
					if later, err = s.Counter("n").Get(ctx); err == nil && later < n {
						t.Errorf("DATA-10: the counter is %d after %d", later, n)
					}
				}
				if errors.Is(err, client.ErrClosed) || ctx.Err() != nil {
					return
				}
			}
		}
		start := func(i int) *Daemon {
			d := startWithDefaultTimers(ctx, t, Config{
				Name: trioNames[i], Voters: trioNames, Bind: peers[i], Peers: peers, Cluster: t.Name(),
				StateDir: filepath.Join(dir, trioNames[i]), ClusterKey: strings.Repeat("01", 31) + "02",
			})
			work.Go(func() {
				s, err := d.Open(ctx, "", replicated.WithLatest())
				if err != nil {
					t.Error(err)
					return
				}
				for range 16 {
					work.Go(func() { call(s, i) })
				}
			})
			return d
		}
		more := func() {
			for i := range done {
				end := done[i].Load() + 200
				testwait.Until(t, func() bool { return done[i].Load() >= end }, "more updates at member ", i)
			}
		}
		all := []*Daemon{start(0), start(1), start(2)}
		for i, d := range all {
			more()
			if i == 1 {
				d.host.Stop()
			}
			d.Close()
			all[i] = start(i)
		}
		more()
		for _, d := range all {
			d.Close()
		}
		work.Wait()
		least := done[0].Load() + done[1].Load() + done[2].Load()
		most := int64(0)
		seen.Range(func(n, _ any) bool {
			most = max(most, n.(int64))
			return true
		})
		if most < least || most > least+unknown.Load() {
			t.Errorf("the counter is %d after %d updates, and %d unknown ones", most, least, unknown.Load())
		}
	})
}

// A key as text is the same key as in a file. Errors do not repeat it.
func TestClusterKey(t *testing.T) {
	key := strings.Repeat("01", 31) + "02"
	file := write(t, key)
	a := startOnSockets(t.Context(), t, Config{Name: "a", Bind: loopback, ClusterKeyFile: file})
	startOnSockets(t.Context(), t, Config{
		Name: "b", Bind: loopback, Peers: []netip.AddrPort{a.Addr()}, ClusterKey: key + "\n" + key[2:] + "03\n",
	})
	waitMembers(t, a, "a", "b")
	for _, cfg := range []Config{
		{ClusterKey: "secret"}, {ClusterKey: key[2:]}, {ClusterKey: " \n"}, {ClusterKey: key, ClusterKeyFile: file},
	} {
		cfg.Name = "c"
		cfg.Bind = loopback
		_, err := Start(t.Context(), cfg)
		if !errors.Is(err, ErrConfig) || strings.Contains(err.Error(), cfg.ClusterKey) {
			t.Errorf("%q: %v", cfg.ClusterKey, err)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/replicated"
)

const (
	// largeWait bounds each wait for a large ring. These tests check guarantees; bench/peers measures the times.
	largeWait = 2 * time.Minute
	// largeVoters makes the first seven daemons vote, as a file does by default.
	largeVoters = "EVENSONG_DATA_VOTERS=d001,d002,d003,d004,d005,d006,d007"
)

// largeSize is the number of daemons. With the default, more than 16 survive three faults, and so send brief Joins.
func largeSize(t *testing.T) int {
	t.Helper()
	n := number(t, "EVENSONG_E2E_DAEMONS", 20)
	if n < 10 {
		t.Fatalf("EVENSONG_E2E_DAEMONS=%d: want at least 10", n)
	}
	return n
}

// newLarge makes a cluster on the loopback interface, with a cluster key and state directories in memory.
func newLarge(t *testing.T, daemons int, env ...string) *cluster {
	t.Helper()
	c := makeCluster(t, daemons, false)
	key := newKey(t)
	for i, d := range c.daemons {
		d.name = fmt.Sprintf("d%03d", i+1)
		d.env = append([]string{"EVENSONG_CLUSTER_KEY_FILE=" + key}, env...)
		d.stateInMemory()
	}
	return c
}

// startLarge starts all daemons at once, and gives each one client in room and another group. It waits for the common
// views. Clients start after the first ring, because their attempts to connect would take the daemons' processor time.
func (c *cluster) startLarge() {
	c.t.Helper()
	begin := time.Now()
	c.start(c.daemons...)
	for _, d := range c.daemons {
		c.awaitLarge(func() string {
			if n, _ := d.installed(begin); n == 0 {
				return d.name + " has no ring"
			}
			return ""
		})
	}
	for i, d := range c.daemons {
		c.addMember(d, "c"+d.name, room, usual[1+i%2])
	}
	c.settled(largeWait)
	c.t.Logf("%d daemons have one view after %v", len(c.daemons), time.Since(begin).Round(time.Millisecond))
}

// traffic lets the clients send about 100 messages per second together. The function that it returns stops them.
func (c *cluster) traffic(r *rand.Rand) (stop func()) {
	stop = sync.OnceFunc(c.work(r, max(1, 100/len(c.members))).stop)
	c.t.Cleanup(func() {
		c.end() // after a failure, a client may wait for its daemon
		stop()
	})
	return stop
}

// awaitLarge waits until complaint returns no text.
func (c *cluster) awaitLarge(complaint func() string) {
	c.t.Helper()
	c.within(largeWait, 20*time.Millisecond, complaint)
}

// awaitWithout waits until room has exactly the clients of the other daemons, at each of them.
func (c *cluster) awaitWithout(gone ...*daemon) {
	c.t.Helper()
	others := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return slices.Contains(gone, m.d) })
	c.awaitLarge(func() string { return apart(others) })
}

// restart starts a daemon that has ended, and waits for the common views with its new session.
func (c *cluster) restart(d *daemon) {
	c.t.Helper()
	c.awaitLarge(func() string {
		if name, _ := c.members[d.i].state(); name != "" {
			return name + " has not noticed the end of its daemon"
		}
		return ""
	})
	d.start()
	c.settled(largeWait)
}

func (c *cluster) representative() *daemon {
	c.t.Helper()
	s, err := c.daemons[0].report()
	i := slices.IndexFunc(c.daemons, func(d *daemon) bool { return d.name == s.Leader })
	if err != nil || i < 0 {
		c.t.Fatalf("the representative is %q: %v", s.Leader, err)
	}
	return c.daemons[i]
}

// Daemons of a large ring lose 1 % of their datagrams, and are killed and restarted, while clients send and programs
// update. The history of the groups passes the checkers, and the updates are linearizable.
func TestLargeRingKills(t *testing.T) {
	c := newLarge(t, largeSize(t), largeVoters, "EVENSONG_LOSS=0.01")
	c.startLarge()
	n := len(c.daemons)
	ctx, cancel := context.WithTimeout(t.Context(), largeWait)
	defer cancel()
	var maps []*replicated.Map[int64]
	for _, i := range []int{0, 3, n / 2, n - 2} {
		addresses := "unix:" + c.daemons[i].socket() + ",unix:" + c.daemons[i+1].socket()
		maps = append(maps, openHistories(ctx, t, addresses, nil))
	}
	r := rand.New(rand.NewPCG(uint64(number(t, "EVENSONG_E2E_SEED", 1)), 1))
	stop := c.traffic(r)
	answered := 0
	for k := range number(t, "EVENSONG_E2E_KILLS", 4) {
		d := []*daemon{c.representative(), c.daemons[r.IntN(n)], c.daemons[r.IntN(7)]}[k%3]
		begin := time.Now()
		a, u := c.judgeEntries(t.Context(), maps, k, r, func() string {
			time.Sleep(time.Duration(100+r.IntN(200)) * time.Millisecond) // so that the kill meets updates
			d.kill()
			if k%2 == 0 { // otherwise the daemon returns while the others gather
				c.awaitWithout(d)
			}
			c.restart(d)
			resumed, cancel := context.WithTimeout(t.Context(), largeWait)
			defer cancel()
			if err := maps[k%len(maps)].Put(resumed, "resumed", int64(k)); err != nil {
				t.Errorf("no update after the restart of %s: %v", d.name, err)
			}
			return "kill " + d.name
		})
		answered += a
		t.Logf("kill %s: %v, %d calls answered, %d unknown", d.name, time.Since(begin).Round(time.Millisecond), a, u)
	}
	if answered == 0 {
		t.Error("no call was answered")
	}
	stop()
	c.judge(largeWait)
}

// Programs at a voter and at another daemon keep their locks while other hosts of a large ring hang. The representative
// hangs first, then a voter and a further daemon at once. Then all three return.
func TestLargeRingLocks(t *testing.T) {
	c := newLarge(t, largeSize(t), largeVoters)
	c.startLarge()
	first := c.representative()
	rest := slices.DeleteFunc(slices.Clone(c.daemons), func(d *daemon) bool { return d == first })
	n := len(rest)
	checks := []func(){c.holdLock(rest[1], rest[n-2]), c.holdLock(rest[n-1], rest[2])}

	var hung []*daemon
	for _, victims := range [][]*daemon{{first}, {rest[3], rest[n-3]}} {
		begin := time.Now()
		for _, d := range victims {
			d.hold()
		}
		hung = append(hung, victims...)
		c.awaitWithout(hung...)
		t.Logf("%d hung daemons: one view after %v", len(hung), time.Since(begin).Round(time.Millisecond))
	}
	time.Sleep(4 * time.Second) // the holders renew their leases in the smaller ring
	for _, d := range hung {
		d.resume()
	}
	c.settled(largeWait)
	for _, check := range checks {
		check()
	}
	c.judge(largeWait)
}

// keepLock lets a program hold a lock. The function that it returns releases the lock, and checks that the program has
// kept it until then.
func (c *cluster) keepLock(ctx context.Context, s *replicated.Space, name string) (check func()) {
	c.t.Helper()
	held, release := make(chan struct{}), make(chan struct{})
	ended := make(chan error, 1)
	go func() {
		ended <- s.Lock(ctx, name, func(ctx context.Context, _ replicated.Token) error {
			close(held)
			select {
			case <-release:
				return context.Cause(ctx)
			case <-ctx.Done():
				return fmt.Errorf("%w, at %s", context.Cause(ctx), time.Now().UTC().Format(time.StampMilli))
			}
		})
	}()
	select {
	case <-held:
	case err := <-ended:
		c.fatalf("the program has not got the lock %s: %v", name, err)
	}
	return func() {
		close(release)
		if err := <-ended; err != nil {
			c.fatalf("the holder has lost the lock %s: %v", name, err)
		}
	}
}

// holdLock lets a program at one daemon hold a lock, and a rival at another daemon wait for it. The function that it
// returns releases the lock. It checks that the holder has kept the lock, and that the rival gets it only then.
func (c *cluster) holdLock(holder, rival *daemon) (check func()) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*largeWait)
	c.t.Cleanup(cancel)
	var isReleased atomic.Bool
	release := c.keepLock(ctx, c.open(ctx, "unix:"+holder.socket(), "large"), holder.name)
	s, waiting := c.open(ctx, "unix:"+rival.socket(), "large"), make(chan error, 1)
	go func() {
		waiting <- s.Lock(ctx, holder.name, func(context.Context, replicated.Token) error {
			if isReleased.Load() {
				return nil
			}
			return fmt.Errorf("it got the lock at %s, before the release", time.Now().UTC().Format(time.StampMilli))
		})
	}()
	return func() {
		isReleased.Store(true)
		release()
		if err := <-waiting; err != nil {
			c.t.Errorf("the rival at %s: %v", rival.name, err)
		}
	}
}

// The doctor tests all paths of a large ring, and changes no membership. Piped output of status has each daemon.
func TestLargeRingDoctor(t *testing.T) {
	c := newLarge(t, largeSize(t), largeVoters)
	c.startLarge()
	begin := time.Now()
	run := func(command string) string {
		start := time.Now()
		out, err := exec.CommandContext(t.Context(), setup.binary, command, "--admin", c.daemons[1].path(".admin")).Output()
		if t.Logf("%s: %v", command, time.Since(start).Round(time.Millisecond)); err != nil {
			t.Errorf("%s: %v\n%s", command, err, out)
		}
		return string(out)
	}
	for range number(t, "EVENSONG_E2E_RUNS", 1) {
		run("doctor")
	}
	status := run("status")
	for _, d := range c.daemons {
		if n, _ := d.installed(begin); n > 0 || !strings.Contains(status, d.name) {
			t.Fatalf("%s has installed %d rings; the status is:\n%s", d.name, n, status)
		}
	}
}

// Half of a large ring has the previous release. These daemons are replaced one by one while clients send, and the
// history passes the checkers.
func TestLargeRingUpgrade(t *testing.T) {
	programs := []string{previous(t), ""}
	c := newLarge(t, min(largeSize(t), 32))
	for i, d := range c.daemons {
		d.bin = programs[i%len(programs)]
	}
	c.startLarge()
	stop := c.traffic(rand.New(rand.NewPCG(uint64(number(t, "EVENSONG_E2E_SEED", 1)), 1)))
	var times []string
	for i, d := range c.daemons {
		if d.bin == "" {
			continue
		}
		begin := time.Now()
		if i%5 == 2 {
			d.kill()
		} else {
			d.stop()
		}
		d.bin = ""
		c.restart(d)
		times = append(times, time.Since(begin).Round(time.Millisecond).String())
	}
	t.Log("replaced in", strings.Join(times, " "))
	stop()
	c.judge(largeWait)
}

// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// The times that docs/replicated.md promises with default timers.
const (
	maxPause    = 1500 * time.Millisecond // of updates
	maxBlind    = 5 * time.Second         // of a watch
	maxQuiet    = 3500 * time.Millisecond // until a dead holder is replaced
	maxChanging = 4500 * time.Millisecond // the same beside changes of the ring
	hangTime    = 10 * time.Second        // for which a program that hangs at a working daemon keeps its lock
)

// A program waits for one of these intervals between two updates.
const (
	updateInterval = 50 * time.Millisecond
	calmInterval   = 400 * time.Millisecond
)

// moveTime is enough for a program to continue its session on a new connection.
const moveTime = 100 * time.Millisecond

// A minorityFault happens to each daemon of a minority. The caller holds the mutex of the cluster.
type minorityFault struct {
	name   string
	steady bool // the ring does not change
	begin  func(d *daemon)
}

func lossy(share float64, in, out bool) func(*daemon) {
	return func(d *daemon) {
		d.Drops = func(from, _ *network.Machine) bool {
			return (from == d.Machine && out || from != d.Machine && in) && d.Net.Rand.Float64() < share
		}
	}
}

// peerOf returns the daemon at the other end of a faulty daemon's cut link.
func peerOf(d *daemon) *daemon { return d.c.daemons[(d.Index+len(d.c.daemons)/2)%len(d.c.daemons)] }

// apart cuts a daemon from its peer.
func apart(in, out bool) func(*daemon) {
	return func(d *daemon) {
		peer := peerOf(d)
		d.Drops = func(from, to *network.Machine) bool { return in && from == peer.Machine || out && to == peer.Machine }
	}
}

// every2s interrupts a daemon every 2 s for a time.
func every2s(length time.Duration, stop, start func(*daemon)) func(*daemon) {
	var again func(d *daemon)
	again = func(d *daemon) {
		if d.faults.over {
			return
		}
		stop(d)
		d.Net.After(length, func() { start(d) })
		d.Net.After(2*time.Second, func() { again(d) })
	}
	return again
}

func hang(d *daemon) { d.Paused = true }

var minorityFaults = []minorityFault{
	{"none", true, func(*daemon) {}},
	{"crashed", false, (*daemon).crash},
	{"hung", false, hang},
	{"without power", false, func(d *daemon) { d.Paused, d.Part = true, 1+d.Index }},
	{"hung every 2 s", false, every2s(time.Second, hang, (*daemon).resume)},
	{"restarting at once", false, every2s(50*time.Millisecond, (*daemon).crash, (*daemon).start)},
	{"restarting after 1 s", false, every2s(time.Second, (*daemon).crash, (*daemon).start)},
	{"loses 10 %", false, lossy(0.1, true, true)},
	{"loses 30 %", false, lossy(0.3, true, true)},
	{"loses 40 %", false, lossy(0.4, true, true)},
	{"loses 50 %", false, lossy(0.5, true, true)},
	{"loses 70 %", false, lossy(0.7, true, true)},
	{"loses 90 %", false, lossy(0.9, true, true)},
	{"receives 50 %", false, lossy(0.5, true, false)},
	{"sends 50 %", false, lossy(0.5, false, true)},
	{"receives 30 %", false, lossy(0.7, true, false)},
	{"sends 30 %", false, lossy(0.7, false, true)},
	{"cut from the daemons", false, lossy(1, true, true)},
	{"receives nothing", false, lossy(1, true, false)},
	{"sends nothing", false, lossy(1, false, true)},
	{"cut from one peer", false, apart(true, true)},
	{"does not hear one peer", false, apart(true, false)},
	{"does not reach one peer", false, apart(false, true)},
	{"slow disk", true, func(d *daemon) { d.SlowDisk = 4 * time.Second }},
	{"full disk", true, func(d *daemon) { d.FullDisk = true }},
	{"restarting with a slow disk", false, func(d *daemon) {
		d.SlowDisk = 700 * time.Millisecond
		every2s(50*time.Millisecond, (*daemon).crash, (*daemon).start)(d)
	}},
}

// program runs on a machine without a daemon. It knows the address of one daemon.
type program struct {
	*replicated.Space
	c       *Cluster
	machine *daemon

	mu      sync.Mutex
	conns   []net.Conn
	dialed  time.Time     // when the last of them began
	running chan struct{} // closed unless the program hangs
	dead    bool
}

// hangable is a connection that the program neither reads, writes nor closes while it hangs.
type hangable struct {
	net.Conn
	p *program
}

func (h hangable) Read(b []byte) (int, error) {
	defer h.p.wait()
	return h.Conn.Read(b)
}

func (h hangable) Write(b []byte) (int, error) {
	h.p.wait()
	return h.Conn.Write(b)
}

func (h hangable) Close() error {
	select {
	case <-h.p.gate():
		return h.Conn.Close()
	default:
		return nil
	}
}

func (p *program) gate() chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running
}

func (p *program) wait() { <-p.gate() }

func (p *program) dial(ctx context.Context, network, address string) (net.Conn, error) {
	p.wait()
	nc, err := p.c.dial(ctx, p.machine, network, address)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dead {
		nc.Close()
		return nil, errors.New("the program has crashed")
	}
	p.conns = append(p.conns, nc)
	p.dialed = time.Now()
	return hangable{nc, p}, nil
}

func newProgram(t *testing.T, c *Cluster, at *daemon) *program {
	p := &program{c: c, machine: &daemon{c: c, Machine: &network.Machine{Name: "far"}}, running: make(chan struct{})}
	close(p.running)
	var err error
	p.Space, err = replicated.Open(t.Context(), at.Name+":"+portText, "", replicated.WithClient(client.WithDialFunc(p.dial)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func (p *program) crash() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead = true
	for _, nc := range p.conns {
		nc.Close()
	}
}

func (p *program) cutOff() {
	p.c.net.Lock()
	defer p.c.net.Unlock()
	p.machine.Part = -1
}

// hang stops the program until the end of the test.
func (p *program) hang() {
	p.mu.Lock()
	defer p.mu.Unlock()
	running := make(chan struct{})
	p.running = running
	context.AfterFunc(p.c.t.Context(), func() {
		p.crash()
		close(running)
	})
}

// home returns the daemon that has the program's session; nil: the program is on its way to another daemon.
func (p *program) home() *daemon {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.c.net.Lock()
	defer p.c.net.Unlock()
	last := p.conns[len(p.conns)-1].(*conn)
	if last.Closed || last.over || time.Since(p.dialed) < moveTime {
		return nil
	}
	return last.to
}

// term is the time in which a program has a lock.
type term struct{ began, lost atomic.Pointer[time.Time] }

// hold asks for a lock, and keeps it as long as possible.
func (p *program) hold(name string) *term {
	t := &term{}
	go p.Lock(p.c.t.Context(), name, func(ctx context.Context, _ replicated.Token) error {
		t.began.Store(new(time.Now()))
		<-ctx.Done()
		t.lost.Store(new(time.Now()))
		return nil
	})
	time.Sleep(10 * time.Millisecond) // the next program asks later
	return t
}

// gaps finds the longest time between two events.
type gaps struct {
	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

func (g *gaps) note() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.last.IsZero() {
		g.longest = max(g.longest, time.Since(g.last))
	}
	g.last = time.Now()
	return g.longest
}

// skip leaves a time out of the present gap.
func (g *gaps) skip(d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last = g.last.Add(d)
}

// update changes a key again and again, and notes each success. While calm is set, it waits for calmInterval.
func (p *program) update(t *testing.T, key string, calm *atomic.Bool) *gaps {
	m, g := openMap[int](t, p.Space, "limits"), &gaps{}
	go func() {
		for i := 0; t.Context().Err() == nil; i++ {
			if m.Put(t.Context(), key, i) == nil {
				g.note()
			}
			rest := updateInterval
			if calm.Load() {
				rest = calmInterval
				g.skip(calmInterval - updateInterval)
			}
			select {
			case <-time.After(rest):
			case <-t.Context().Done():
			}
		}
	}()
	return g
}

// watch notes each change.
func (p *program) watch(t *testing.T) *gaps {
	m, g := openMap[int](t, p.Space, "limits"), &gaps{}
	go func() {
		for range m.Watch(t.Context()) {
			g.note()
		}
	}()
	return g
}

// openMap opens a map, or ends the test.
func openMap[V any](t *testing.T, s *replicated.Space, name string) *replicated.Map[V] {
	t.Helper()
	m, err := replicated.OpenMap[V](t.Context(), s, name)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// succession is a holder that fails, and the program that waits for its lock.
type succession struct {
	holder      *program
	first, next *term
}

func newSuccession(t *testing.T, c *Cluster, name string, at, nextAt *daemon) *succession {
	s := &succession{holder: newProgram(t, c, at)}
	s.first = s.holder.hold(name)
	s.next = newProgram(t, c, nextAt).hold(name)
	return s
}

// took returns how long after a time the next program got the lock.
func (s *succession) took(t *testing.T, since time.Time) time.Duration {
	began, lost := s.next.began.Load(), s.first.lost.Load()
	if began == nil {
		return time.Since(since)
	}
	if lost == nil || lost.After(*began) {
		t.Error("DATA-8: two programs have one lock")
	}
	return began.Sub(since)
}

// TestTimes: no fault of a minority costs a program its lock, or makes it wait longer than the manual says. It is a
// sample of TestScoreboard, whose rates judge a change of the membership.
func TestTimes(t *testing.T) {
	for i, f := range testlong.Cases(t, 10, minorityFaults) {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			run := ratedTrial(func(t *testing.T, seed uint64) (misses []string) {
				synctest.Test(t, func(t *testing.T) {
					misses = newTrial(t, f, seed, 3+2*int((seed+uint64(i))%2), false).run().misses
				})
				if slices.ContainsFunc(misses, func(miss string) bool { return strings.HasPrefix(miss, "KEPT") }) {
					t.Fatalf("seed %d: %s", seed, strings.Join(misses, "; also: "))
				}
				return misses
			})
			if slices.Contains(heavyLosses, f.name) {
				run.judgeRate(t, 1, 4)
				return
			}
			for seed := range testseed.Of(t, 1, 4) {
				for _, miss := range run(t, seed) {
					t.Errorf("seed %d: %s", seed, miss)
				}
			}
		})
	}
}

// heavyLosses are the faults in which a daemon drops most packets. The manual allows rare exceptions for them, so
// TestTimes judges their times as a rate.
var heavyLosses = []string{"loses 70 %", "loses 90 %", "receives 30 %", "sends 30 %"}

// A trial is a cluster with programs at a daemon that gets a fault, and at a sound one.
type trial struct {
	*Cluster
	t     *testing.T
	rnd   *rand.Rand
	fault minorityFault
	calm  atomic.Bool // the programs send few updates

	faulty  []*daemon
	sound   *daemon
	holders []*term
	updates []*gaps
	watches []*gaps

	crashed, cut, hung *succession
}

// outcome is the result of a trial.
type outcome struct {
	pause  time.Duration // the longest pause of updates
	misses []string      // promises of the manual that did not hold
}

func newTrial(t *testing.T, f minorityFault, seed uint64, daemons int, calm bool) *trial {
	c := Config{Seed: seed}.Start(t, strings.Fields("a b c d e")[:daemons]...)
	x := &trial{Cluster: c, t: t, rnd: rand.New(rand.NewPCG(seed, 1)), fault: f}
	x.calm.Store(calm)
	first := x.rnd.IntN(daemons)
	for i := range daemons / 2 {
		x.faulty = append(x.faulty, c.daemons[(first+i)%daemons])
	}
	x.sound = c.daemons[(first+daemons-1)%daemons]
	for _, d := range []*daemon{x.faulty[0], x.sound} {
		x.holders = append(x.holders, newProgram(t, c, d).hold(d.Name))
		x.updates = append(x.updates, newProgram(t, c, d).update(t, d.Name, &x.calm))
		x.watches = append(x.watches, newProgram(t, c, d).watch(t))
	}
	x.crashed = newSuccession(t, c, "crashed", x.sound, x.faulty[0])
	x.cut = newSuccession(t, c, "cut", x.sound, x.faulty[0])
	x.hung = newSuccession(t, c, "hung", x.sound, x.sound)
	time.Sleep(time.Second + time.Duration(x.rnd.Int64N(int64(2*time.Second))))
	return x
}

// run begins the fault, lets three holders of locks fail beside it, and judges the times.
func (x *trial) run() (got outcome) {
	x.net.Lock()
	x.net.History.Add("", fmt.Sprintf("%s, from %s on", x.fault.name, x.faulty[0].Name))
	for _, d := range x.faulty {
		x.fault.begin(d)
	}
	x.net.Unlock()
	time.Sleep(time.Duration(x.rnd.Int64N(int64(2 * time.Second))))
	failed := time.Now()
	x.crashed.holder.crash()
	x.cut.holder.cutOff()
	x.hung.holder.hang()
	home := x.hung.holder.home()
	time.Sleep(hangTime + 2*time.Second)

	miss := func(format string, args ...any) { got.misses = append(got.misses, fmt.Sprintf(format, args...)) }
	var blind time.Duration
	for i, h := range x.holders {
		if h.began.Load() == nil || h.lost.Load() != nil {
			miss("KEPT: program %d has lost its lock", i)
		}
		got.pause = max(got.pause, x.updates[i].note())
		blind = max(blind, x.watches[i].note())
	}
	replaced := max(x.crashed.took(x.t, failed), x.cut.took(x.t, failed))
	limit := maxChanging
	if x.fault.steady {
		limit = maxQuiet
	}
	if got.pause > maxPause || blind > maxBlind || replaced > limit {
		miss("TIMES: updates pause for %v, a watch for %v, a holder is replaced after %v", got.pause, blind, replaced)
	}
	least := hangTime - time.Second // the 10 s count from the last KEEP
	hasSoundHome := home != nil && !slices.Contains(x.faulty, home)
	if !hasSoundHome && !x.fault.steady {
		least = 0 // it keeps the rest of its lease: took demands that its context ends first
	}
	took := x.hung.took(x.t, failed)
	if took < least || took > hangTime+maxPause {
		miss("HANGS: a program that hangs has kept its lock for %v", took)
	}
	return got
}

// With slow timers, a host that hangs costs no program its lock, and a dead holder is replaced after the longer lease.
func TestTimesWithSlowTimers(t *testing.T) {
	testlong.Test(t, "a long simulation")
	leases := map[time.Duration]time.Duration{2 * time.Second: 11 * time.Second, 5 * time.Second: 27 * time.Second}
	for seed := range testseed.Of(t, 2, 20) {
		for timeout, lease := range leases {
			synctest.Test(t, func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, 2))
				c := Config{Seed: seed}.start(t, timeout, strings.Fields("a b c d e")[:3+2*(seed%2)])
				var holders []*term
				for _, d := range c.daemons {
					holders = append(holders, newProgram(t, c, d).hold(d.Name))
				}
				dead := newSuccession(t, c, "dead", c.daemons[0], c.daemons[1])
				for range 3 {
					time.Sleep(time.Duration(r.Int64N(int64(lease))))
					name := c.daemons[r.IntN(len(c.daemons))].Name
					c.Pause(name)
					time.Sleep(time.Duration(r.Int64N(int64(2 * lease))))
					c.Resume(name)
				}
				// A quorum that needs a starved daemon doubles its timers and leases up to twice. Each 8 token timeouts
				// of calm halve them again.
				time.Sleep(2*8*timeout + 2*lease)
				for i, h := range append(holders, dead.first) {
					if h.began.Load() == nil || h.lost.Load() != nil {
						t.Errorf("seed %d, token timeout %v: KEPT: program %d has lost its lock", seed, timeout, i)
					}
				}
				failed := time.Now()
				dead.holder.crash()
				time.Sleep(2 * lease)
				if took := dead.took(t, failed); took < lease*3/4 || took > lease+lease/10+100*time.Millisecond {
					t.Errorf("seed %d, token timeout %v: TIMES: the lock has passed on after %v", seed, timeout, took)
				}
			})
		}
	}
}

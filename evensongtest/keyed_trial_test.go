// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/access"
	"evensong/internal/proto/node"
	"evensong/replicated"
)

// A keyedTrial has three daemons, each with a program, and checks all their calls. An operation counts as visible from
// its first Apply in any program. So the calls are linearizable if they keep these rules:
//
//	ORDER   all copies pass through the same states, and Do returns the place of its operation
//	STALE   a read has at least the value that was visible when it began, and fails after a deletion
//	LIVE    a copy stops only for a reason, and calls succeed without faults
type keyedTrial struct {
	*stage
	isOnDisk, batches bool
	logBytes          int // of a state machine on disk; zero: the default
	members           []*keyedMember
	configs           map[string]node.Config // of the daemons' processes. The mutex of the cluster guards it
	calls             sync.WaitGroup

	lock      sync.Mutex   // guards the fields below, and keyedMember.program
	states    []keyedState // by their count
	lastID    int
	chases    bool // each program reads the keys of an operation at the moment at which it becomes visible
	isDeleted bool
}

// A keyedMember is the machine of a program.
type keyedMember struct {
	*daemon
	dir     string
	store   keyedStore
	program *keyedProgram // nil: it has no copy
	end     func()        // stops the program, and waits for it

	lag       atomic.Int64 // the time for which the program waits before it takes some bytes from its daemon
	heldUntil atomic.Int64 // the program cannot connect before this time, in Unix nanoseconds
}

// A keyedProgram has the calls of an open copy, for both kinds of state machines.
type keyedProgram struct {
	ctx     context.Context
	name    string
	version int
	space   *replicated.Space
	do      func(context.Context, keyedWrite) (int, error)
	look    func(ctx context.Context, key int) (keyedState, error)
	object  interface {
		Done() <-chan struct{}
		Err() error
	}
}

const keyedName = "keyed"

// onKeyedTrial runs a test with daemons, whose programs it has to start.
func onKeyedTrial(t *testing.T, isOnDisk bool, cfg Config, test func(x *keyedTrial)) {
	x := &keyedTrial{isOnDisk: isOnDisk, batches: true, configs: map[string]node.Config{}, states: []keyedState{{}}}
	cfg.tune = new(func(c *node.Config) { x.configs[c.Me.Name] = *c })
	onStage(t, cfg, 3, func(s *stage) {
		x.stage = s
		for _, d := range s.daemons {
			x.members = append(x.members, &keyedMember{daemon: d, dir: s.t.TempDir(), end: func() {}})
		}
		defer x.calls.Wait()
		defer func() {
			for _, m := range x.members {
				m.end()
			}
		}()
		test(x)
	})
}

func (x *keyedTrial) guarded(do func()) {
	x.lock.Lock()
	defer x.lock.Unlock()
	do()
}

func (x *keyedTrial) violate(format string, args ...any) {
	if !x.t.Failed() {
		x.t.Errorf(format, args...)
		x.locked(func() { x.net.History.Add("", "the checker fails") })
	}
}

// A laggingConn lets its program take the daemon's frames slowly, and one by one.
type laggingConn struct {
	*conn
	member *keyedMember
}

func (c laggingConn) Read(b []byte) (int, error) {
	lag := time.Duration(c.member.lag.Load())
	if lag == 0 {
		return c.conn.Read(b)
	}
	n, err := c.conn.Read(b[:min(len(b), 100)])
	time.Sleep(lag)
	return n, err
}

func (m *keyedMember) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if time.Now().UnixNano() < m.heldUntil.Load() {
		return nil, errors.New("the test holds the program")
	}
	cn, err := m.c.dial(ctx, m.daemon, network, address)
	if err != nil {
		return nil, err
	}
	return laggingConn{cn.(*conn), m}, nil
}

// cut ends the connections of a program, and prevents new ones for some time.
func (x *keyedTrial) cut(m *keyedMember, length time.Duration) {
	m.heldUntil.Store(time.Now().Add(length).UnixNano())
	var own []*conn
	x.locked(func() {
		x.net.History.Add("", "cut the program at "+m.Name+" off for "+length.String())
		own = slices.DeleteFunc(slices.Clone(x.conns), func(cn *conn) bool { return cn.from != m.daemon })
	})
	for _, cn := range own {
		_ = cn.Close()
	}
}

// setRight lets the clients of a daemon read, or takes that right away.
func (x *keyedTrial) setRight(m *keyedMember, mayRead bool) {
	x.locked(func() {
		cfg := x.configs[m.Name]
		if !mayRead {
			cfg.Session.Rules = &access.Rules{List: []access.Rule{{Allow: true, Points: access.PointsOf(access.Change)}}}
		}
		x.net.History.Add("", "reload "+m.Name)
		err := m.node.Reconfigure(m.clock(), cfg, &m.fx)
		if err != nil {
			x.t.Error(err)
		}
		m.perform()
	})
}

// start replaces the program of a member. It does not wait for the new copy. Each program runs load, unless it is nil.
func (x *keyedTrial) start(m *keyedMember, version int, load func(*keyedProgram, *rand.Rand),
	options ...replicated.Option,
) {
	m.end()
	options = append(options, replicated.WithClient(client.WithDialFunc(m.dial)), replicated.WithLease(time.Second))
	if x.batches {
		options = append(options, replicated.WithBatchedOperations())
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &keyedProgram{ctx: ctx, name: m.Name, version: version}
	var rnd *rand.Rand
	x.locked(func() {
		rnd = rand.New(rand.NewPCG(x.rnd.Uint64(), 0))
		x.net.History.Add("", "start the program at "+m.Name)
	})
	done := inBackground(func() {
		defer cancel()
		err := x.open(m, p, options)
		if p.space != nil {
			defer p.space.Close()
		}
		if err != nil {
			x.violate("LIVE: %s: %v", m.Name, err)
			return
		}
		x.guarded(func() { m.program = p })
		if load != nil {
			x.calls.Go(func() { load(p, rnd) })
		}
		<-ctx.Done()
		x.guarded(func() { m.program = nil })
	})
	m.end = func() {
		cancel()
		<-done
	}
}

func (x *keyedTrial) open(m *keyedMember, p *keyedProgram, options []replicated.Option) (err error) {
	p.space, err = replicated.Open(p.ctx, "", "demo", options...)
	if err != nil {
		return err
	}
	if x.isOnDisk {
		return x.openStore(m, p)
	}
	o, err := replicated.OpenMachine(p.ctx, p.space, keyedName, func() *keyedMachine {
		return &keyedMachine{version: p.version, observe: x.observe}
	})
	p.do, p.object = o.Do, o
	p.look = func(ctx context.Context, key int) (s keyedState, err error) {
		read := func(m *keyedMachine) { s = m.state }
		if key == wholeState {
			err = o.Read(ctx, read)
		} else {
			err = o.ReadKey(ctx, keyName(p.version, key), read)
		}
		return s, err
	}
	return err
}

func (x *keyedTrial) openStore(m *keyedMember, p *keyedProgram) error {
	m.store.version, m.store.observe = p.version, x.observe
	config := replicated.DiskConfig{Name: m.Name, Dir: m.dir, LogBytes: x.logBytes}
	config.Streams = x.Streams(m.Name, streamsPort)
	for _, d := range x.daemons {
		config.Members = append(config.Members, d.Name)
	}
	o, err := replicated.OpenDiskMachine(p.ctx, p.space, keyedName, &m.store, config)
	p.do, p.object = o.Do, o
	p.look = func(ctx context.Context, key int) (_ keyedState, err error) {
		if key == wholeState {
			err = o.Latest(ctx)
		} else {
			err = o.LatestKey(ctx, keyName(p.version, key))
		}
		return m.store.last().State, err
	}
	return err
}

// await returns the program of a member as soon as it has a copy.
func (x *keyedTrial) await(m *keyedMember) (p *keyedProgram) {
	for begin := time.Now(); ; time.Sleep(10 * ms) {
		x.guarded(func() { p = m.program })
		if p != nil {
			return p
		}
		if x.t.Failed() || time.Since(begin) > time.Minute {
			x.t.Fatalf("LIVE: the program at %s has no copy", m.Name)
		}
	}
}

// observe takes the state after each Apply.
func (x *keyedTrial) observe(s keyedState, w keyedWrite) {
	x.lock.Lock()
	defer x.lock.Unlock()
	if s.Count != len(x.states) {
		x.checkState(s)
		return
	}
	x.states = append(x.states, s)
	for _, m := range x.members {
		if p := m.program; p != nil && x.chases {
			x.calls.Go(func() { _ = x.read(p, w.Keys[w.ID%len(w.Keys)]) })
		}
	}
}

// checkState needs the lock.
func (x *keyedTrial) checkState(s keyedState) {
	if s.Count >= len(x.states) || s != x.states[s.Count] {
		x.violate("ORDER: a copy has the state %+v, which the first one never had", s)
	}
}

// read reads a key or the whole state, and checks the result.
func (x *keyedTrial) read(p *keyedProgram, key int) error {
	var visible keyedState
	var isDeleted bool
	x.guarded(func() { visible, isDeleted = x.states[len(x.states)-1], x.isDeleted })
	ctx, cancel := context.WithTimeout(p.ctx, callTime)
	defer cancel()
	begin := time.Now()
	s, err := p.look(ctx, key)
	if err != nil {
		return err
	}
	x.guarded(func() { x.checkState(s) })
	if s.value(key) < visible.value(key) || isDeleted {
		x.violate("STALE: %s reads %d for key %d within %v, but %d was visible before; deleted: %t",
			p.name, s.value(key), key, time.Since(begin), visible.value(key), isDeleted)
	}
	return nil
}

// write performs an operation, and checks its result.
func (x *keyedTrial) write(p *keyedProgram, w keyedWrite) error {
	var before int
	x.guarded(func() {
		x.lastID++
		w.ID, before = x.lastID, len(x.states)
	})
	ctx, cancel := context.WithTimeout(p.ctx, callTime)
	defer cancel()
	place, err := p.do(ctx, w)
	x.guarded(func() {
		if err == nil && (place < before || place >= len(x.states) || x.states[place].LastID != w.ID) {
			x.violate("ORDER: %s gets the place %d for operation %d", p.name, place, w.ID)
		}
	})
	return err
}

// must fails the test for the error of a call without faults.
func (x *keyedTrial) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatalf("LIVE: %v", err)
	}
}

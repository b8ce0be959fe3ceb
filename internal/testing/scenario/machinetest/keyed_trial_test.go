// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/access"
	"evensong/internal/server/config"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/replicated"
)

// A keyedTrial has three daemons, each with a program, and checks all their calls. An operation counts as visible from
// its first Apply in any program. So the calls are linearizable if they keep these rules:
//
//	ORDER   all copies pass through the same states, and Do returns the place of its operation
//	STALE   a read has at least the value that was visible when it began, and fails after a deletion
//	LIVE    a copy stops only for a reason, and calls succeed without faults
type keyedTrial struct {
	*scenario.Scenario
	isOnDisk, batches bool
	logBytes          int // of a state machine on disk; zero: the default
	members           []*keyedMember
	version           int       // of the programs that start after a fault
	blind             *rig.Host // its clients may not read

	// The mutex guards the fields below, and keyedMember.program.
	states    []keyedState // by their count
	lastID    int
	chases    bool // each program reads the keys of an operation at the moment at which it becomes visible
	isDeleted bool
}

// A keyedMember is the machine of a program.
type keyedMember struct {
	*rig.Host
	dir     string
	store   scenario.Store[keyedState]
	conns   []net.Conn    // of the program. The mutex of the network guards it
	program *keyedProgram // nil: it has no copy
	end     func()        // nil: no program runs

	lag       atomic.Int64 // the time for which the program waits before it takes some bytes from its daemon
	heldUntil atomic.Int64 // the program cannot connect before this time, in Unix nanoseconds
}

// stop stops the program, and waits for it.
func (m *keyedMember) stop() {
	if m.end != nil {
		m.end()
		m.end = nil
	}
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
func onKeyedTrial(t *testing.T, isOnDisk bool, cfg scenario.Config, test func(x *keyedTrial)) {
	x := &keyedTrial{isOnDisk: isOnDisk, batches: true, states: []keyedState{{}}}
	cfg.Configure = func(h *rig.Host, c *config.Config) {
		if x.blind == h {
			onlyChange := []access.Rule{{Allow: true, Points: access.PointsOf(access.Change)}}
			c.Access = &config.Access{Rules: &access.Rules{List: onlyChange}}
		}
	}
	run(t, cfg, func(s *scenario.Scenario) {
		x.Scenario = s
		s.Start(diskMembers...)
		time.Sleep(time.Second + s.UpTo(time.Second))
		for _, h := range s.Hosts {
			x.members = append(x.members, &keyedMember{Host: h, dir: s.T.TempDir()})
		}
		s.KillPrograms = func(h *rig.Host, _ bool) { x.members[h.Index].stop() }
		test(x)
	})
}

func (x *keyedTrial) guarded(do func()) {
	x.Lock()
	defer x.Unlock()
	do()
}

// A laggingConn lets its program take the daemon's frames slowly, and one by one.
type laggingConn struct {
	rig.Conn
	member *keyedMember
}

func (c laggingConn) Read(b []byte) (int, error) {
	lag := time.Duration(c.member.lag.Load())
	if lag == 0 {
		return c.Conn.Read(b)
	}
	n, err := c.Conn.Read(b[:min(len(b), 100)])
	time.Sleep(lag)
	return n, err
}

func (m *keyedMember) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if time.Now().UnixNano() < m.heldUntil.Load() {
		return nil, errors.New("the test holds the program")
	}
	conn, err := m.DialDaemon(ctx, network, address)
	if err != nil {
		return nil, err
	}
	m.Locked(func() { m.conns = append(m.conns, conn) })
	return laggingConn{conn.(rig.Conn), m}, nil
}

// cut ends the connections of a program, and prevents new ones for some time.
func (x *keyedTrial) cut(m *keyedMember, length time.Duration) {
	x.Note("cut the program at %s off for %v", m.Name, length)
	m.heldUntil.Store(time.Now().Add(length).UnixNano())
	var conns []net.Conn
	m.Locked(func() { conns, m.conns = m.conns, nil })
	for _, conn := range conns {
		_ = conn.Close()
	}
}

// setRight lets the clients of a daemon read, or takes that right away.
func (x *keyedTrial) setRight(m *keyedMember, mayRead bool) {
	x.blind = m.Host
	if mayRead {
		x.blind = nil
	}
	x.Reload(m.Host)
}

// start replaces the program of a member. It does not wait for the new copy. Each program runs load, unless it is nil.
func (x *keyedTrial) start(m *keyedMember, version int, load func(*keyedProgram, *rand.Rand),
	options ...replicated.Option,
) {
	m.stop()
	options = append(options, replicated.WithClient(client.WithDialFunc(m.dial)), replicated.WithLease(time.Second))
	if x.batches {
		options = append(options, replicated.WithBatchedOperations())
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &keyedProgram{ctx: ctx, name: m.Name, version: version}
	rnd, done := rand.New(rand.NewPCG(x.Rand.Uint64(), 0)), make(chan struct{})
	x.Note("start the program at %s", m.Name)
	x.Go(func(context.Context) {
		defer close(done)
		defer cancel()
		err := x.open(m, p, options)
		if p.space != nil {
			defer p.space.Close()
		}
		if err != nil {
			if ctx.Err() == nil {
				x.Violate("LIVE", "%s: %v", m.Name, err)
			}
			return
		}
		x.guarded(func() { m.program = p })
		if load != nil {
			x.Go(func(context.Context) { load(p, rnd) })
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
	store := keyedStore{m.store.Open(context.Background()), p.version, x.observe}
	config := replicated.DiskConfig{Name: m.Name, Members: diskMembers, Dir: m.dir, LogBytes: x.logBytes}
	config.Streams = x.Streams(m.Host, streamsPort)
	o, err := replicated.OpenDiskMachine(p.ctx, p.space, keyedName, store, config)
	p.do, p.object = o.Do, o
	p.look = func(ctx context.Context, key int) (_ keyedState, err error) {
		if key == wholeState {
			err = o.Latest(ctx)
		} else {
			err = o.LatestKey(ctx, keyName(p.version, key))
		}
		return m.store.Committed().State, err
	}
	return err
}

// await returns the program of a member as soon as it has a copy.
func (x *keyedTrial) await(m *keyedMember) (p *keyedProgram) {
	x.Await("LIVE", "the program at "+m.Name+" has a copy", func() bool {
		p = m.program
		return p != nil
	})
	return p
}

// observe takes the state after each Apply.
func (x *keyedTrial) observe(s keyedState, w keyedWrite) {
	x.Lock()
	defer x.Unlock()
	if s.Count != len(x.states) {
		x.checkState(s)
		return
	}
	x.states = append(x.states, s)
	for _, m := range x.members {
		if p := m.program; p != nil && x.chases {
			x.Go(func(context.Context) { _ = x.read(p, w.Keys[w.ID%len(w.Keys)]) })
		}
	}
}

// checkState needs the lock.
func (x *keyedTrial) checkState(s keyedState) {
	if s.Count >= len(x.states) || s != x.states[s.Count] {
		x.Violate("ORDER", "a copy has the state %+v, which the first one never had", s)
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
		x.Violate("STALE", "%s reads %d for key %d within %v, but %d was visible before; deleted: %t",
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
			x.Violate("ORDER", "%s gets the place %d for operation %d", p.name, place, w.ID)
		}
	})
	return err
}

// must fails the test for the error of a call without faults.
func (x *keyedTrial) must(err error) { x.Require(err == nil, "LIVE", "%v", err) }

// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"evensong/client"
	"evensong/internal/sim/rig"
	"evensong/replicated"
)

// A diskMember is a machine with a daemon, a store and a program. Only the goroutine of the test changes it.
type diskMember struct {
	*rig.Host
	name   string
	volume *volume
	run    *memberRun // the last one
	memberSetup
}

// count returns how many operations the member's store has committed.
func (m *diskMember) count() int { return m.volume.committed.last.count }

// memberSetup is the installation of a program.
type memberSetup struct {
	isUpgraded bool
	onlyJoins  bool // its configuration has no Members

	port    int                                     // is added to streamsPort
	list    []string                                // nil: diskMembers
	follows func(context.Context) ([]string, error) // takes the place of the list
}

// A memberRun is a process of a member's program. It opens the state machine once, and then writes and reads.
type memberRun struct {
	*ledger
	memberSetup
	host    *rig.Host
	ctx     context.Context
	cancel  context.CancelFunc // asks the program to close its copy and to exit
	done    chan struct{}
	streams replicated.Streams

	// The mutex of the trial guards these fields.
	conns, peers  []net.Conn // to daemons, and to other members
	isOpen        bool
	calls         diskCalls // valid once it is open
	mayStop       bool      // the test has given the copy a reason to stop, or to refuse its store
	stopped       error     // by itself
	writes, reads int       // that have succeeded
}

// diskCalls are the methods of a DiskObject, for both releases of the program.
type diskCalls struct {
	do     func(ctx context.Context, op secondOperation) (place int, err error)
	object interface {
		Latest(context.Context) error
		Close() error
		Done() <-chan struct{}
		Err() error
	}
}

const (
	diskSpace, diskName = "demo", "db"
	streamsPort         = 4900
	// callTime limits a call of the load, and callPause is the longest time between two calls.
	callTime, callPause = 8 * time.Second, 400 * time.Millisecond
	// mostCallers write at once at a member.
	mostCallers = 3
)

var operationPadding = strings.Repeat("x", 800)

// start starts a member's program, unless it runs.
func (x *diskTrial) start(m *diskMember, mayStop bool) {
	if m.run != nil && m.run.ctx.Err() == nil {
		return
	}
	if m.run != nil {
		x.Await("LIVE", "the program has ended", func() bool { return isClosed(m.run.done) })
	}
	x.Note("start the program at %s", m.name)
	l := &ledger{volume: m.volume, x: x, name: m.name, dead: make(chan struct{}), running: map[string]int{}}
	r := &memberRun{ledger: l, memberSetup: m.memberSetup, host: m.Host, mayStop: mayStop}
	r.done = make(chan struct{})
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.streams = x.Streams(m.Host, uint16(streamsPort+m.port))
	x.Locked(func() { m.volume.owner = m.name })
	m.run = r
	rnd := rand.New(rand.NewPCG(x.Rand.Uint64(), 0))
	x.Go(func(context.Context) { x.program(r, rnd) })
}

// stop lets a program close its copy, and waits until it has exited.
func (x *diskTrial) stop(m *diskMember) {
	if m.run == nil {
		return
	}
	x.Note("stop the program at %s", m.name)
	m.run.cancel()
	x.Await("LIVE", "the program has ended", func() bool { return isClosed(m.run.done) })
}

// kill ends a program at once. If the power has failed, its peers get no sign of that, and its store loses commits.
func (x *diskTrial) kill(m *diskMember, losesPower bool) {
	r := m.run
	if r == nil {
		return
	}
	x.Note("kill the program at %s; power failure: %t", m.name, losesPower)
	x.Lock()
	if !isClosed(r.dead) {
		close(r.dead)
	}
	if losesPower && m.volume.committed != m.volume.synced {
		m.volume.committed = m.volume.synced
		x.Count("lost commit")
	}
	conns, peers := r.conns, r.peers
	x.Unlock()
	for _, conn := range conns {
		_ = conn.Close()
	}
	for _, conn := range peers {
		_ = conn.SetDeadline(time.Now())
		if !losesPower {
			_ = conn.Close()
		}
	}
	_ = r.streams.Close()
	r.cancel()
}

// keep notes a new connection, so that kill can end it.
func (r *memberRun) keep(list *[]net.Conn, conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	r.x.Lock()
	isDead := isClosed(r.dead)
	*list = append(*list, conn)
	r.x.Unlock()
	if isDead {
		return nil, errors.Join(errKilled, conn.Close())
	}
	return conn, nil
}

func (r *memberRun) dialDaemon(ctx context.Context, network, address string) (net.Conn, error) {
	if isClosed(r.dead) {
		return nil, errKilled
	}
	conn, err := r.host.DialDaemon(ctx, network, address)
	return r.keep(&r.conns, conn, err)
}

// mortalStreams are the Streams of a program that can die.
type mortalStreams struct {
	replicated.Streams
	r *memberRun
}

func (s mortalStreams) Accept() (net.Conn, error) { return s.wrap(s.Streams.Accept()) }

func (s mortalStreams) Dial(ctx context.Context, address string) (net.Conn, error) {
	return s.wrap(s.Streams.Dial(ctx, address))
}

func (s mortalStreams) wrap(conn net.Conn, err error) (net.Conn, error) {
	conn, err = s.r.keep(&s.r.peers, conn, err)
	if err != nil {
		return nil, err
	}
	return mortalConn{conn, s.r.dead}, nil
}

// A mortalConn stays open and silent when its program is dead.
type mortalConn struct {
	net.Conn
	dead <-chan struct{}
}

func (c mortalConn) Close() error {
	if isClosed(c.dead) {
		return nil
	}
	return c.Conn.Close()
}

// connect opens the space as soon as the daemon runs. It returns nil if the program ends first.
func (r *memberRun) connect() *replicated.Space {
	options := []replicated.Option{replicated.WithClient(client.WithDialFunc(r.dialDaemon))}
	if r.x.hasLeases {
		options = append(options, replicated.WithLatest())
	}
	for {
		s, err := replicated.Open(r.ctx, "", diskSpace, options...)
		if err == nil {
			return s
		}
		if !r.rest(callPause) {
			return nil
		}
	}
}

func (r *memberRun) rest(d time.Duration) (continues bool) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
	return r.ctx.Err() == nil
}

func (r *memberRun) openMachine(s *replicated.Space) (diskCalls, error) {
	config := replicated.DiskConfig{
		Name: r.name, Members: diskMembers, Streams: mortalStreams{r.streams, r}, Dir: r.dir, LogBytes: r.x.logBytes,
	}
	switch {
	case r.onlyJoins:
		config.Members, config.Copies = nil, diskCopies
	case r.follows != nil:
		config.Members, config.ListMembers = nil, r.follows
	case r.list != nil:
		config.Members = r.list
	}
	if !r.isUpgraded {
		o, err := replicated.OpenDiskMachine(r.ctx, s, diskName, firstLedger{r.ledger}, config)
		return diskCalls{func(ctx context.Context, op secondOperation) (int, error) {
			return o.Do(ctx, firstOperation{op.ID, op.Padding})
		}, o}, err
	}
	o, err := replicated.OpenDiskMachine(r.ctx, s, diskName, secondLedger{r.ledger}, config)
	return diskCalls{func(ctx context.Context, op secondOperation) (int, error) {
		if op.ID%2 == 0 {
			op.Tag = "new"
		}
		result, err := o.Do(ctx, op)
		return result.Place, err
	}, o}, err
}

func (r *memberRun) live(rnd *rand.Rand) {
	defer close(r.done)
	defer func() { _ = r.streams.Close() }()
	s := r.connect()
	if s == nil {
		return
	}
	defer func() { _ = s.Close() }()
	before := r.x.floor()
	calls, err := r.openMachine(s)
	if err != nil {
		r.noteStop(err)
		return
	}
	r.check(func() {
		r.isOpen, r.calls = true, calls
		if !r.x.includes(r.committed.last) || r.synced.last.count < before() {
			r.x.Violate("NEWEST", "%s opens with the store %q, which has synced %d of %d operations",
				r.name, r.committed.mark, r.synced.last.count, before())
		}
	})
	var load sync.WaitGroup
	for _, call := range []func(diskCalls, *rand.Rand){r.writeSome, r.readLatest} {
		rnd := rand.New(rand.NewPCG(rnd.Uint64(), 0))
		load.Go(func() {
			for r.rest(time.Duration(rnd.Int64N(int64(callPause)))) {
				call(calls, rnd)
			}
		})
	}
	select {
	case <-calls.object.Done():
		r.noteStop(calls.object.Err())
	case <-r.ctx.Done():
	}
	err = calls.object.Close()
	r.check(func() {
		if err == nil && r.synced != r.committed {
			r.x.Violate("KEPT", "%s: Close has not synced the store", r.name)
		}
		r.running["the end of Close"]++ // so that any later call is a violation
	})
	load.Wait()
}

// check runs a function with the mutex of the trial, unless the program is dead.
func (r *memberRun) check(f func()) {
	r.x.Lock()
	defer r.x.Unlock()
	if !isClosed(r.dead) {
		f()
	}
}

// noteStop ends a program whose copy has stopped or was refused.
func (r *memberRun) noteStop(err error) {
	if r.ctx.Err() != nil {
		return
	}
	r.x.Note("the copy at %s stops: %v", r.name, err)
	r.check(func() {
		r.stopped = err
		if !r.mayStop || !errors.Is(err, replicated.ErrStopped) {
			r.x.Violate("LOCAL", "%s stops without a fault of its own: %v", r.name, err)
		}
	})
	r.cancel()
}

func (r *memberRun) writeSome(calls diskCalls, rnd *rand.Rand) {
	var callers sync.WaitGroup
	for range 1 + rnd.IntN(mostCallers) {
		callers.Go(func() { r.writeOne(calls) })
	}
	callers.Wait()
}

func (r *memberRun) writeOne(calls diskCalls) {
	x := r.x
	var id uint64
	r.check(func() {
		if !x.isQuiet {
			x.lastID++
			id = x.lastID
		}
	})
	if id == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, callTime)
	defer cancel()
	place, err := calls.do(ctx, secondOperation{ID: id, Padding: operationPadding})
	r.check(func() {
		e := x.byID[id]
		switch {
		case errors.Is(err, replicated.ErrUnknown):
			x.Count("unknown outcome")
			if strings.Contains(err.Error(), "a newer snapshot") && r.restores == 0 {
				x.Violate("ONCE", "%s has had no transfer, but Do returns %v", r.name, err)
			}
		case err != nil && e != nil:
			x.Violate("ONCE", "%s: operation %d has taken effect, but Do returns %v", r.name, id, err)
		case err != nil:
			x.refused[id] = err
			if errors.Is(err, errors.ErrUnsupported) {
				x.Count("refused field")
			}
		case e == nil || e.count != max(place, -place) || r.committed.last.count < e.count:
			x.Violate("ONCE", "%s: Do returns %d for %+v, in the store %q", r.name, place, e, r.committed.mark)
		default:
			r.writes++
		}
	})
}

// readLatest reads when another store has just committed, because a stale read is most likely then.
func (r *memberRun) readLatest(calls diskCalls, _ *rand.Rand) {
	x := r.x
	select {
	case <-x.nextCommit():
	case <-time.After(callPause):
	}
	ctx, cancel := context.WithTimeout(r.ctx, callTime)
	defer cancel()
	before := x.floor()
	if calls.object.Latest(ctx) != nil {
		return
	}
	r.check(func() {
		r.reads++
		if !x.includes(r.committed.last) || r.committed.last.count < before() {
			x.Violate("LATEST", "%s reads %d operations, but a store had %d", r.name, r.committed.last.count, before())
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// quickDials follow each other at once, so that three refusals take no time. dialPause lies between further ones
	// (STR-6).
	quickDials = 4
	dialPause  = 100 * time.Millisecond
	// udpPause replaces them if the other daemon probably takes each dial for a faulty client, or is this daemon.
	udpPause = time.Second
	// lookupPause replaces them if a host name has no address, or a stale one.
	lookupPause = 500 * time.Millisecond
	// contactDials is how much longer than a dial the first contact of two daemons takes at most.
	contactDials = 4
	// staleAfter is the longest dial after which the waiting datagrams are still sent (STR-8).
	staleAfter = 20 * time.Millisecond
	// dialBytes may wait for a dial. Further datagrams are lost, as on their way to a daemon that is down.
	dialBytes = 128 << 10
)

// A link dials an address whenever datagrams wait for a stream to it (STR-1).
type link struct {
	t      *Transport
	to     netip.AddrPort
	ctx    context.Context
	cancel context.CancelFunc
	wanted chan struct{} // capacity for one: datagrams wait for a dial
	stream atomic.Pointer[outbound]
	byName atomic.Bool // the next dial uses the host name, because that of the address has failed

	suspected chan struct{} // capacity for one: a trial is due

	// These belong to the owner of the transport.
	staged      []byte // the frames of the present Send
	stagedCount uint64
	usedAt      int

	mu      sync.Mutex // also orders the changes of stream
	waiting []byte     // frames for the next stream
	state   State
	abort   context.CancelCauseFunc // ends the present attempt, or its stream
	next    successor
	ripeAt  time.Time // when the stream has had the time for a first contact
}

func newLink(t *Transport, to netip.AddrPort) *link {
	k := &link{t: t, to: to, wanted: make(chan struct{}, 1), state: State{To: to}, abort: func(error) {}}
	k.ctx, k.cancel = context.WithCancel(t.port.ctx)
	if t.port.cfg.DialShort != nil {
		k.suspected = make(chan struct{}, 1)
		t.port.links.Store(to, k)
		t.port.run(k.fitSegments)
	}
	t.port.run(k.serve)
	return k
}

// demand asks for a dial. k may be nil.
func (k *link) demand() {
	if k != nil {
		notify(k.wanted)
	}
}

// notify fills a channel with capacity for one, unless it is full.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// flush passes the staged frames to the stream, or keeps them for the next one.
func (k *link) flush() {
	frames, count := k.staged, k.stagedCount
	stats := k.t.cfg.Stats
	if count == 0 {
		return
	}
	k.staged, k.stagedCount = frames[:0], 0
	k.mu.Lock()
	defer k.mu.Unlock()
	out := k.stream.Load()
	switch {
	case out == nil:
		k.demand()
		if len(k.waiting)+len(frames) > dialBytes {
			return
		}
		k.waiting = append(k.waiting, frames...)
	case out.isFull():
		k.state.Drops += count
		stats.DropsFull.Add(count)
		return
	default:
		out.hasCarried.Store(true)
		out.send(frames)
	}
	stats.DatagramsOut.Add(count)
	stats.BytesOut.Add(uint64(len(frames)))
}

// emptied returns an empty buffer, with the memory of b unless that is large.
func emptied(b []byte) []byte {
	if cap(b) > keptBytes {
		return nil
	}
	return b[:0]
}

// serve dials, and keeps the stream, until the link ends.
func (k *link) serve() {
	defer func() { k.takeSuccessor().close() }()
	var reported Fault
	report := func(failure *Error) {
		var fault Fault
		if failure != nil {
			fault = failure.Fault
		}
		if fault != reported && k.t.cfg.Report != nil && k.ctx.Err() == nil {
			k.t.cfg.Report(k.to, failure)
		}
		reported = fault
	}
	for attempts := 1; ; attempts++ {
		select {
		case <-k.wanted:
		case <-k.ctx.Done():
			return
		}
		ctx, abort := context.WithCancelCause(k.ctx)
		k.mu.Lock()
		k.abort = abort
		isLimited := k.state.IsLimited
		k.mu.Unlock()
		isDetour := !isKey(k.to) && k.hostToDial() != ""
		out, failure := k.dial(ctx, isLimited, attempts > quickDials)
		if failure == nil || !isDetour {
			report(failure)
		}
		if failure != nil && (failure.Fault != FaultRefused || attempts >= quickDials) {
			k.byName.Store(!isDetour)
		}
		if out != nil && !out.isNamed && k.t.cfg.Reached != nil {
			k.t.cfg.Reached(k.to, k.announced())
		}
		if out != nil && k.carry(ctx, out) >= patience {
			attempts = 0
		}
		if errors.Is(context.Cause(ctx), errLongLost) {
			report(errLongLost)
		}
		abort(nil)
		select {
		case <-time.After(k.pause(attempts, failure)):
		case <-k.ctx.Done():
			return
		}
	}
}

// hostToDial returns the host name for the next dial, or nothing for the address (JOIN-12).
func (k *link) hostToDial() string {
	if k.byName.Load() || isKey(k.to) {
		return k.t.port.HostAt(k.to)
	}
	return ""
}

func (k *link) announced() netip.AddrPort {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state.Announced
}

// pause returns the time between an attempt and the next one. failure is nil if the attempt had a stream.
func (k *link) pause(attempts int, failure *Error) time.Duration {
	var isLookup bool
	if failure != nil {
		_, isLookup = errors.AsType[*net.DNSError](failure)
	}
	switch {
	case failure == errOtherHost, isLookup:
		return lookupPause
	case failure == errClientPort, failure == errOwnAddress,
		k.t.cfg.BesideUDP && failure != nil && failure.Fault == FaultNoDaemon:
		return udpPause
	case attempts < quickDials:
		return 0
	}
	return dialPause
}

// dial makes one attempt. hasPaused says that the waiting datagrams may be older than the attempt.
func (k *link) dial(ctx context.Context, isLimited, hasPaused bool) (*outbound, *Error) {
	began := time.Now()
	c, theirs, failure := k.connect(ctx, isLimited)
	k.mu.Lock()
	waiting := k.waiting
	k.waiting = nil
	k.state.Dials++
	if failure != nil {
		k.state.Last = failure
		k.mu.Unlock()
		if failure.Fault == FaultRefused && !k.t.cfg.BesideUDP {
			k.t.postRefusal(k.to)
		}
		return nil, failure
	}
	defer k.mu.Unlock()
	out := newOutbound(k.t, c)
	if len(waiting) > 0 && !hasPaused && time.Since(began) <= staleAfter {
		out.hasCarried.Store(true)
		out.send(waiting)
	}
	k.state.Announced, k.ripeAt = theirs, time.Now().Add(udpPause+contactDials*time.Since(began))
	k.stream.Store(out)
	return out, nil
}

// connect is Port.connect with the segments of the link. It asks for a trial if the answer is slow, and also for each
// limited stream, because the path may have been repaired (STR-17).
func (k *link) connect(ctx context.Context, isLimited bool) (*conn, netip.AddrPort, *Error) {
	if isLimited {
		if next := k.takeSuccessor(); next.conn != nil {
			return next.conn, next.announced, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	port := k.t.port
	dial := afterDial(port.cfg.Dial, func() {
		slow := time.AfterFunc(slowHello, k.suspect)
		context.AfterFunc(ctx, func() { slow.Stop() })
	})
	if isLimited {
		dial = port.cfg.DialShort
	}
	c, theirs, failure := port.connect(ctx, dial, k.to, k.hostToDial(), "")
	if aborted, ok := errors.AsType[*Error](context.Cause(ctx)); ok && failure != nil {
		failure = aborted
	}
	if isLimited && failure == nil {
		k.suspect()
	}
	return c, theirs, failure
}

// carry runs a stream until it fails, and returns how long it has lasted.
func (k *link) carry(ctx context.Context, out *outbound) time.Duration {
	began := time.Now()
	defer context.AfterFunc(ctx, func() { out.fail(context.Cause(ctx)) })()
	out.run()
	cause := context.Cause(out.ctx)
	failure, isClassified := errors.AsType[*Error](cause)
	if !isClassified {
		failure = &Error{FaultClosed, cause}
	}
	k.mu.Lock()
	k.stream.Store(nil)
	k.state.Last = failure
	select {
	case <-k.wanted: // from the time of the dial
	default:
	}
	if k.next.conn != nil {
		k.demand()
	}
	k.mu.Unlock()
	out.discard()
	if failure == errSilent {
		k.suspect()
	}
	if out.hasCarried.Load() {
		k.demand() // the end of a stream proves nothing, but a refusal of the next one is a hint (STR-10)
	}
	return time.Since(began)
}

func (k *link) describe() State {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.state
	s.QueuedBytes = len(k.waiting)
	if out := k.stream.Load(); out != nil {
		s.IsUp, s.QueuedBytes = true, int(out.queued.Load())
	}
	return s
}

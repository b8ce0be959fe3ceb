// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"sync"
	"time"
)

// ShortSegment is the limit of segments on a path that drops long packets. The ring relies on this size on UDP, too.
const ShortSegment = 1168

const (
	// headStart lets a healthy path pass a trial with one connection.
	headStart = 300 * time.Millisecond
	// longBytes fill a segment, also with jumbo frames.
	longBytes = 10_000
	// witnessSigns must arrive on the short connection while the full one hangs. A trial counts signs and not time,
	// because a pause of either daemon stops them.
	witnessSigns = 12
	// slowHello is the time without an answer after which a link begins a trial. trialPause lies between its trials.
	slowHello  = time.Second
	trialPause = time.Second
)

var (
	errLongLost = &Error{FaultClosed,
		fmt.Errorf("long packets get lost, so this daemon reconnects with segments of %d bytes", ShortSegment)}
	errLongPass = &Error{FaultClosed, errors.New("long packets arrive, so this daemon ends the limit of its segments")}
)

// Probed is the result of new connections to an address.
type Probed struct {
	// Announced is the address in the answer. It is invalid if there was none.
	Announced netip.AddrPort
	// Failure is nil if another daemon has answered.
	Failure *Error
	// DropsLong says that full segments have failed while those of ShortSegment bytes have passed.
	DropsLong bool

	passesLong bool // full segments have arrived; if DropsLong is also false, the trial was inconclusive
}

// Probe dials an address as the ring would, and tests the size of segments. It sends no datagram, and disturbs no
// stream (STR-3). If long packets get lost, the ring's stream to the address is limited before Probe returns, because
// the next long datagram would stall it.
func (p *Port) Probe(ctx context.Context, to netip.AddrPort) Probed {
	if p.cfg.DialShort != nil {
		found := p.testSegments(ctx, to, dialTimeout)
		if k, ok := p.links.Load(to); ok && found.DropsLong {
			k.(*link).limit(ctx)
		}
		return found
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, theirs, failure := p.connect(ctx, p.cfg.Dial, to, "", "")
	if failure == nil {
		c.fail(net.ErrClosed)
	}
	return Probed{Announced: theirs, Failure: failure}
}

// testSegments runs a trial. If the full connection got no answer, a second trial can refute a loss in the rest of
// the timeout, because a load balancer may have passed that connection to a paused daemon.
func (p *Port) testSegments(ctx context.Context, to netip.AddrPort, timeout time.Duration) Probed {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	found, isAnswered := p.trial(ctx, to)
	if !found.DropsLong || isAnswered {
		return found
	}
	again, isAnswered := p.trial(ctx, to)
	if ctx.Err() != nil && !isAnswered {
		return found
	}
	return again
}

// trial compares a connection with full segments and one with short segments (STR-17). The full one comes first, so
// that the end of an outage or the last place of a proxy cannot favor the short one. isAnswered says that a daemon
// has answered the hello of the full one.
func (p *Port) trial(ctx context.Context, to netip.AddrPort) (found Probed, isAnswered bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var short Probed
	var witness sync.WaitGroup
	dial := afterDial(p.cfg.Dial, func() {
		witness.Go(func() {
			select {
			case <-time.After(headStart):
			case <-ctx.Done():
				return
			}
			short = p.sendLong(ctx, p.cfg.DialShort, to, witnessSigns)
			if short.passesLong {
				cancel()
			}
		})
	})
	full := p.sendLong(ctx, dial, to, 1)
	cancel()
	witness.Wait()
	isAnswered = full.Announced.IsValid()
	if isAnswered && full.Announced != short.Announced { // the connections have not reached the same daemon
		return full, true
	}
	if short.passesLong && !full.passesLong {
		return Probed{Announced: short.Announced, DropsLong: true}, isAnswered
	}
	return full, isAnswered
}

// afterDial returns a dial that calls f when it has succeeded.
func afterDial(dial DialFunc, f func()) DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dial(ctx, address)
		if err == nil {
			f()
		}
		return c, err
	}
}

// sendLong connects, writes longBytes, and waits for the given number of signs. The bytes begin a frame that never
// ends, so an acceptor of any release acknowledges them and delivers nothing.
func (p *Port) sendLong(ctx context.Context, dial DialFunc, to netip.AddrPort, signs int) Probed {
	c, theirs, failure := p.connect(ctx, dial, to, "", "")
	if failure != nil {
		return Probed{Announced: theirs, Failure: failure}
	}
	defer c.reset(net.ErrClosed)
	defer context.AfterFunc(ctx, func() { c.reset(ctx.Err()) })()
	p.run(func() {
		b := make([]byte, longBytes)
		binary.LittleEndian.PutUint16(b, math.MaxUint16)
		for ; c.ctx.Err() == nil; b = []byte{0} {
			_, _ = c.plaintext().Write(b) // the read finds the error
			select {
			case <-time.After(signInterval + signInterval/10):
			case <-c.ctx.Done():
			}
		}
	})
	var err error
	for b := make([]byte, witnessSigns); signs > 0 && err == nil; signs-- {
		_, err = c.plaintext().Read(b) // signs that have piled up count once
	}
	return Probed{Announced: theirs, passesLong: err == nil}
}

// suspect asks for a trial, unless one is due.
func (k *link) suspect() { notify(k.suspected) }

// fitSegments runs the trials of a link beside its dials, so that they delay no stream. A result that changes the limit
// ends the present attempt or stream.
func (k *link) fitSegments() {
	defer k.t.port.links.CompareAndDelete(k.to, k)
	for {
		select {
		case <-k.suspected:
		case <-k.ctx.Done():
			return
		}
		found := k.t.port.testSegments(k.ctx, k.to, 2*dialTimeout)
		if found.DropsLong {
			k.limit(k.ctx)
		}
		k.mu.Lock()
		if found.passesLong && k.state.IsLimited {
			k.state.IsLimited = false
			k.abort(errLongPass)
		}
		k.mu.Unlock()
		select {
		case <-time.After(trialPause):
		case <-k.ctx.Done():
		}
	}
}

// A successor is a connection that is ready to become the next stream of a link.
type successor struct {
	conn      *conn
	announced netip.AddrPort
}

// limit makes the link use short segments. It dials the successor of an open stream before it ends that stream, so that
// the ring need not wait for a dial.
func (k *link) limit(ctx context.Context) {
	s := k.describe()
	if s.IsLimited {
		return
	}
	var next successor
	if s.IsUp {
		ctx, cancel := context.WithTimeout(ctx, slowHello)
		defer cancel()
		next.conn, next.announced, _ = k.t.port.connect(ctx, k.t.port.cfg.DialShort, k.to, k.hostToDial(), "")
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state.IsLimited || k.ctx.Err() != nil {
		next.close()
		return
	}
	k.state.IsLimited, k.next = true, next
	k.stream.Store(nil) // further datagrams wait for the successor
	k.abort(errLongLost)
}

func (s successor) close() {
	if s.conn != nil {
		s.conn.fail(net.ErrClosed)
	}
}

func (k *link) takeSuccessor() (next successor) {
	k.mu.Lock()
	defer k.mu.Unlock()
	next, k.next = k.next, successor{}
	return next
}

// IsLongLost reports whether a stream has ended because its link limits the segments. e may be nil.
func (e *Error) IsLongLost() bool { return e == errLongLost }

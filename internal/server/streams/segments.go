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
		fmt.Errorf("long packets get lost, so this daemon limits its segments to %d bytes", ShortSegment)}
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

	passesLong bool // with neither, the size is unknown
}

// Probe dials an address as the ring would, and tests the size of segments. It sends no datagram, and disturbs no
// stream (STR-3).
func (p *Port) Probe(ctx context.Context, to netip.AddrPort) Probed {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if p.cfg.DialShort != nil {
		return p.trial(ctx, to)
	}
	c, theirs, failure := p.connect(ctx, p.cfg.Dial, to, "")
	if failure == nil {
		c.fail(net.ErrClosed)
	}
	return Probed{Announced: theirs, Failure: failure}
}

// trial compares a connection with full segments and one with short segments (STR-17). The full one comes first, so
// that the end of an outage or the last place of a proxy cannot favor the short one.
func (p *Port) trial(ctx context.Context, to netip.AddrPort) Probed {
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
	if short.passesLong && !full.passesLong {
		return Probed{Announced: short.Announced, DropsLong: true}
	}
	return full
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

// sendLong connects, writes longBytes, and waits for so many signs. The bytes begin a frame that never ends, so an
// acceptor of any release acknowledges them and delivers nothing.
func (p *Port) sendLong(ctx context.Context, dial DialFunc, to netip.AddrPort, signs int) Probed {
	c, theirs, failure := p.connect(ctx, dial, to, "")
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
	for {
		select {
		case <-k.suspected:
		case <-k.ctx.Done():
			return
		}
		ctx, cancel := context.WithTimeout(k.ctx, 2*dialTimeout)
		found := k.t.port.trial(ctx, k.to)
		cancel()
		k.mu.Lock()
		switch {
		case found.DropsLong && !k.state.IsLimited:
			k.state.IsLimited = true
			k.abort(errLongLost)
		case found.passesLong && k.state.IsLimited:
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

// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// signInterval is the shortest time between two signs. After silenceTimeout without a byte, the acceptor closes the
	// stream (STR-5).
	signInterval   = 100 * time.Millisecond
	silenceTimeout = 2 * patience
	// maxInbound bounds the admitted streams. Further ones are closed. A daemon has several only while an old one
	// times out.
	maxInbound = maxLinks
	// inboxBytes of a stream may wait for the owner. At the bound its reader waits, so the dialer's queue fills.
	inboxBytes = 256 << 10
	// firstReadBytes is the buffer with which a reader begins. It grows up to chunkBytes.
	firstReadBytes = 2 << 10
)

var errCrowded = errors.New("too many streams")

// inbound is the acceptor's end of a stream.
type inbound struct {
	*conn
	from       netip.AddrPort // the source of its datagrams
	guest      *guest
	isAdmitted atomic.Bool
	unproven   int // frames before the admission; belongs to the owner
	watchdog   *time.Timer
	signedAt   time.Time // belongs to the goroutine that reads

	// A goroutine that reads passes frames to the owner in the inbox.
	mu      sync.Mutex
	inbox   []byte
	arrived int64         // of its last bytes, in Unix nanoseconds
	taken   chan struct{} // capacity for one: the owner has emptied the inbox
	spare   []byte        // the memory of the previous inbox; belongs to the owner

	socket // for a stream that the owner reads itself
}

// serve receives the datagrams of an accepted stream, and returns at its end. The stream displaces no other one of the
// same address (STR-3).
func (t *Transport) serve(c *conn, g *guest, from netip.AddrPort) {
	if from.Addr().IsLinkLocalUnicast() { // a zone has a meaning only on one host
		from = netip.AddrPortFrom(from.Addr().WithZone(ipOf(c.raw.LocalAddr()).Zone()), from.Port())
	}
	in := &inbound{conn: c, from: from, guest: g, signedAt: time.Now(), taken: make(chan struct{}, 1)}
	in.watchdog = time.AfterFunc(silenceTimeout, func() { c.reset(errSilent) })
	defer in.watchdog.Stop()
	g.timer.Reset(proofTimeout)
	shortenTimers(c)
	if c.tls != nil {
		t.admit(in)
	}
	if !t.adopt(in) {
		c.fail(t.readAll(in))
	}
	<-c.ctx.Done()
}

// admit ends the limits of a guest whose certificate or datagram is valid.
func (t *Transport) admit(in *inbound) {
	if t.admitted.Add(1) > maxInbound {
		in.fail(errCrowded)
	} else if t.port.guests.admit(in.guest) {
		in.isAdmitted.Store(true)
	}
	context.AfterFunc(in.ctx, func() { t.admitted.Add(-1) })
}

// acknowledge sends a sign after a read, if one is due.
func (in *inbound) acknowledge(now time.Time) error {
	if now.Sub(in.signedAt) < signInterval {
		return nil
	}
	in.signedAt = now
	in.watchdog.Reset(silenceTimeout)
	_, err := in.plaintext().Write(sign)
	return err
}

// readAll passes the frames of a stream to the owner, until a read fails.
func (t *Transport) readAll(in *inbound) error {
	b, filled := make([]byte, firstReadBytes), 0
	for {
		n, err := in.plaintext().Read(b[filled:])
		now := time.Now()
		t.cfg.Stats.ReceiveCalls.Add(1)
		filled += n
		isFull := filled == len(b)
		if whole := wholeFrames(b[:filled]); whole > 0 {
			t.post(in, b[:whole], now)
			filled = copy(b, b[whole:filled])
		}
		if isFull && len(b) < chunkBytes && (filled == len(b) || in.isAdmitted.Load()) {
			b = append(make([]byte, 0, min(4*len(b), in.readLimit())), b[:filled]...)
			b = b[:cap(b)]
		}
		if err == nil && n > 0 {
			err = in.acknowledge(now)
		}
		if err != nil {
			return err
		}
	}
}

// readLimit returns the largest buffer of a reader. A guest gets only the space for one frame.
func (in *inbound) readLimit() int {
	if in.isAdmitted.Load() {
		return chunkBytes
	}
	return maxFrameBytes
}

// post adds frames to the inbox, and waits while that is full. A guest's inbox is full with any frame.
func (t *Transport) post(in *inbound, frames []byte, now time.Time) {
	in.mu.Lock()
	isFirst := len(in.inbox) == 0
	in.inbox = append(in.inbox, frames...)
	in.arrived = now.UnixNano()
	isFull := len(in.inbox) >= inboxBytes || !in.isAdmitted.Load()
	select {
	case <-in.taken: // of an earlier inbox
	default:
	}
	in.mu.Unlock()
	if isFirst {
		t.postReady(in)
	}
	if isFull {
		select {
		case <-in.taken:
		case <-in.ctx.Done():
		}
	}
}

// take empties the inbox. The frames are valid until the next call.
func (in *inbound) take() batch {
	in.mu.Lock()
	defer in.mu.Unlock()
	b := batch{in: in, frames: in.inbox, arrived: in.arrived}
	in.inbox, in.spare = in.spare, emptied(in.inbox)
	if !in.isAdmitted.Load() {
		in.spare = nil
	}
	notify(in.taken)
	return b
}

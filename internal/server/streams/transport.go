// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/server/transport"
)

const (
	// maxLinks bounds the addresses to which the transport sends. Beyond it, the link that has been down and unused for
	// the longest time is forgotten. If all are up, datagrams to further addresses are dropped.
	maxLinks = 4 * packet.MaxProcs
	// linkIdle is the time after which an unused link without a stream is forgotten.
	linkIdle = 30 * time.Second
	// flushTimeout limits the wait of Flush.
	flushTimeout = 100 * time.Millisecond
	// stagedBytes for one address are written at once, so that the receiver works while Send continues.
	stagedBytes = 64 << 10
	// keptBytes is the largest buffer that a stream keeps while it is empty.
	keptBytes = 256 << 10
)

// RingConfig configures a Transport.
type RingConfig struct {
	// BesideUDP makes Send return the datagrams for addresses without a stream, and hides refused dials.
	BesideUDP bool
	// QueueBytes bounds the queues of all streams together (STR-7).
	QueueBytes int
	// Wake asks the owner to call Receive soon. It must not wait. Any goroutine may call it, also after Port.Close.
	Wake func()
	// Report, if not nil, learns that an address has no stream, of another fault, and with nil that it has one.
	Report func(to netip.AddrPort, failure *Error)
	// Reached, if not nil, learns of each new stream to a daemon without a host name, and which address it announces.
	Reached func(to, announced netip.AddrPort)
	// Stats gets the counts of datagrams.
	Stats *transport.Stats
}

// Transport carries the datagrams of the ring. Its methods belong to one owner, and only Flush waits. It ends with its
// port.
type Transport struct {
	port   *Port
	cfg    RingConfig
	queued atomic.Int64 // bytes in the queues of all streams

	links   map[netip.AddrPort]*link
	touched []*link       // the links with staged frames
	rest    []packet.Send // the last result of Send
	sweeps  int           // counts the calls of sweep, as a clock for link.usedAt
	isDue   atomic.Bool   // the next Send calls sweep
	timer   *time.Timer   // sets isDue

	receiver
}

// Carry lets the port accept streams of the ring, and returns their transport. Call it at most once, before Serve.
func (p *Port) Carry(cfg RingConfig) *Transport {
	t := &Transport{port: p, cfg: cfg, links: map[netip.AddrPort]*link{}}
	t.timer = time.AfterFunc(linkIdle, func() { t.isDue.Store(true) })
	p.ring.Store(t)
	return t
}

// Send queues datagrams, and drops those that do not fit. Each stream keeps their order. It writes the stream with the
// token last, so that the token overtakes as little data for other daemons as possible (STR-9). With BesideUDP, it
// returns the datagrams that UDP must carry, which are valid until the next Send.
func (t *Transport) Send(sends []packet.Send) []packet.Send {
	if t.isDue.Load() {
		t.sweep()
	}
	t.rest = t.rest[:0]
	var successor *link
	for i := range sends {
		s := &sends[i]
		for j, to := range s.To {
			k := t.linkTo(to)
			switch {
			case t.cfg.BesideUDP && (k == nil || k.stream.Load() == nil):
				k.demand()
				t.rest = append(t.rest, *s)
				t.rest[len(t.rest)-1].To = s.To[j : j+1]
			case k == nil:
				t.cfg.Stats.DropsFull.Add(1)
			default:
				t.stage(k, s.Bytes)
				if s.Kind == packet.KindToken {
					successor = k
				}
			}
		}
	}
	for _, k := range t.touched {
		if k != successor {
			k.flush()
		}
	}
	if successor != nil {
		successor.flush()
	}
	t.touched = t.touched[:0]
	return t.rest
}

func (t *Transport) stage(k *link, datagram []byte) {
	if k.stagedCount == 0 {
		t.touched = append(t.touched, k)
	}
	k.stagedCount++
	k.staged = appendFrame(k.staged, datagram)
	if len(k.staged) >= stagedBytes {
		k.flush()
	}
}

// linkTo returns the link to an address, or nil if there are too many.
func (t *Transport) linkTo(to netip.AddrPort) *link {
	to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
	k := t.links[to]
	if k == nil {
		if len(t.links) >= maxLinks && !t.forgetOne() {
			return nil
		}
		k = newLink(t, to)
		t.links[to] = k
	}
	k.usedAt = t.sweeps
	return k
}

// forgetOne makes space for another link, if that closes no stream.
func (t *Transport) forgetOne() bool {
	var oldest *link
	for _, k := range t.links {
		if k.stream.Load() == nil && k.stagedCount == 0 && (oldest == nil || k.usedAt < oldest.usedAt) {
			oldest = k
		}
	}
	if oldest != nil {
		t.forget(oldest)
	}
	return oldest != nil
}

// sweep forgets the links without a stream that were not used since the last sweep.
func (t *Transport) sweep() {
	for _, k := range t.links {
		if k.usedAt < t.sweeps && k.stream.Load() == nil {
			t.forget(k)
		}
	}
	t.sweeps++
	t.pool.Trim()
	t.isDue.Store(false)
	t.timer.Reset(linkIdle)
}

func (t *Transport) forget(k *link) {
	k.cancel()
	delete(t.links, k.to)
}

var errRedial = &Error{FaultClosed, errors.New("this daemon has dialed again, to reach another daemon")}

// Redial ends the stream to an address, unless it is new. A load balancer or DNS may lead the next one elsewhere.
func (t *Transport) Redial(to netip.AddrPort) {
	k := t.links[to]
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stream.Load() != nil && time.Now().After(k.ripeAt) {
		k.abort(errRedial)
	}
}

// Flush gives the queues a moment to empty before Port.Close, because the last datagrams announce the leave.
func (t *Transport) Flush() {
	end := time.Now().Add(flushTimeout)
	for t.queued.Load() > 0 && time.Now().Before(end) {
		time.Sleep(time.Millisecond)
	}
}

// State describes the stream to an address.
type State struct {
	To netip.AddrPort
	// IsUp says that the stream exists. Announced is the address in the last answer from there, which should be To.
	IsUp      bool
	Announced netip.AddrPort
	// Dials counts the attempts, and Drops the datagrams for which the queue had no space.
	Dials, Drops uint64
	QueuedBytes  int
	// IsLimited says that segments have at most ShortSegment bytes, because the path drops long packets.
	IsLimited bool
	// Last is the last failure, also if a new stream exists. It is nil if there was none.
	Last *Error
}

// States describes the streams to all addresses in use, sorted by address.
func (t *Transport) States() (states []State) {
	for _, to := range slices.SortedFunc(maps.Keys(t.links), netip.AddrPort.Compare) {
		states = append(states, t.links[to].describe())
	}
	return states
}

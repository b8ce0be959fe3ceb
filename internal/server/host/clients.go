// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/advice"
)

// clients has the connections of a loop; C is the loop's type for them. Their life cycle is the same in both loops.
type clients[C connection] struct {
	*core
	loop     clientLoop[C]
	pipes    *pipeLoop[C] // nil: no client has connected in memory
	sessions map[uint64]C
	count    int // connections, also those without a session
	handles  int // open handles of clients' processes

	// Work that is queued, each list in order.
	dirty   []C // may have output
	resumed []C // to read again
	closing []C // by deadline; ended ones are skipped
}

func newClients[C connection](c *core) clients[C] {
	return clients[C]{core: c, sessions: make(map[uint64]C)}
}

// connection is a loop's type for a connection.
type connection interface {
	comparable
	common() *life
}

// clientLoop is how a loop moves the bytes of its connections.
type clientLoop[C connection] interface {
	user(c C) (uid uint32, ok bool) // of the system, at the other end of a Unix socket
	refuse(c C)                     // sends rejectQuota, and then the end
	write(c C)                      // writes output, as far as the peer accepts it
	resume(c C)                     // offers refused input to the machine again
	stopInput(c C)                  // drops refused input, and stops reading
	lost(c C)                       // ends the session of a client that has disconnected
	cut(c C)                        // closes a connection whose peer does not read the last bytes
	breathe() error                 // checks the datagram sockets and the ring's timers if it is time
}

// loopOf returns the code that moves the bytes of a connection.
func (cs *clients[C]) loopOf(c C) clientLoop[C] {
	if c.common().pipe != nil {
		return cs.pipes
	}
	return cs.loop
}

// life is the state of a connection in both loops.
type life struct {
	id       uint64 // zero for connections that were refused
	pipe     *piped // nil: the connection is a socket
	state    clientState
	dirty    bool // in clients.dirty
	resuming bool // in clients.resumed
	paused   bool // input was refused, or waits to be offered again
	deaf     bool // the peer no longer reads; only its input remains
	ended    bool // the peer sends no more; it may still read
	rest     []byte
	deadline time.Duration // time to cut a closing connection
	drained  int           // discarded bytes
}

func (l *life) common() *life { return l }

// clientState is the state of a connection in its life cycle.
type clientState uint8

const (
	clientOpen     clientState = iota // a session of the machine
	clientFlushing                    // closed by the machine; the last bytes are being written
	clientDraining                    // our side is shut down; input is discarded until the peer closes
	clientClosed                      // closed, but a goroutine still works
	clientGone                        // no descriptor, buffer or goroutine is left
)

// markOutput implements shell.
func (cs *clients[C]) markOutput(id uint64) {
	if c, ok := cs.sessions[id]; ok && !c.common().dirty {
		c.common().dirty = true
		cs.dirty = append(cs.dirty, c)
	}
}

// markResume implements shell.
func (cs *clients[C]) markResume(id uint64) {
	if c, ok := cs.sessions[id]; ok && !c.common().resuming {
		c.common().resuming = true
		cs.resumed = append(cs.resumed, c)
	}
}

// beginCloseOf implements shell.
func (cs *clients[C]) beginCloseOf(id uint64) {
	if c, ok := cs.sessions[id]; ok {
		cs.beginClose(c)
	}
}

// closeAll implements shell.
func (cs *clients[C]) closeAll() {
	for _, id := range slices.Sorted(maps.Keys(cs.sessions)) {
		cs.beginCloseOf(id)
	}
}

// connections implements shell.
func (cs *clients[C]) connections() int { return cs.count }

// servedFirst is how many clients may get their output before datagrams for which no daemon waits.
const servedFirst = 4

// writeFirst implements shell. At a low rate, a client waits for this output. Datagrams wake other programs, which on a
// machine with few processors would run before that client.
func (cs *clients[C]) writeFirst() {
	if len(cs.dirty) <= servedFirst {
		for _, c := range cs.dirty {
			cs.loopOf(c).write(c)
		}
	}
}

// isFull reports whether the daemon has reached its client limit.
func (cs *clients[C]) isFull() bool { return len(cs.sessions)+cs.handles >= cs.cfg.MaxSessions }

// join makes a new connection a session, or refuses it.
func (cs *clients[C]) join(c C, local bool, remote netip.AddrPort) {
	cs.count++
	if cs.isFull() {
		if silent, ok := cs.sessions[cs.m.MakeRoom(cs.now, &cs.fx)]; ok {
			cs.perform()
			cs.loopOf(silent).lost(silent)
		}
	}
	k := c.common()
	if cs.isFull() {
		cs.stats.RejectsSessions.Add(1)
		cs.note(slog.LevelWarn, "client refused: the daemon has reached its client limit; raise "+
			advice.MaxClients.For(cs.cfg.Reader), slog.String("reason", "too many clients"),
			slog.Int("sessions", cs.cfg.MaxSessions))
		cs.linger(c)
		cs.loopOf(c).refuse(c)
		if k.state < clientClosed && cs.count-len(cs.sessions) > refusedLinger {
			cs.loopOf(c).cut(c)
		}
		return
	}
	if k.id = cs.m.HandleAccept(cs.now, local, remote, &cs.fx); k.id == 0 {
		panic("a session numbered zero")
	}
	if uid, ok := cs.loopOf(c).user(c); ok {
		cs.m.HandleUser(k.id, uid)
	}
	cs.sessions[k.id] = c
	cs.stats.Sessions.Add(1)
	cs.perform()
}

// beginClose ends a session as the machine wants it: last bytes, shutdown, drain, close.
func (cs *clients[C]) beginClose(c C) {
	if c.common().state != clientOpen {
		return
	}
	cs.linger(c)
	cs.loopOf(c).stopInput(c)
	if c.common().deaf {
		cs.loopOf(c).cut(c)
		return
	}
	cs.loopOf(c).write(c)
}

// linger gives a connection time for its last bytes.
func (cs *clients[C]) linger(c C) {
	c.common().state = clientFlushing
	c.common().deadline = cs.now + lingerTime + cs.cfg.Slack
	cs.closing = append(cs.closing, c)
	cs.stats.Closing.Add(1)
}

// expire cuts closing connections that took too long.
func (cs *clients[C]) expire() {
	for len(cs.closing) > 0 {
		c := cs.closing[0]
		if c.common().state < clientClosed {
			if c.common().deadline > cs.now {
				return
			}
			cs.loopOf(c).cut(c)
		}
		clear(cs.closing[:1])
		cs.closing = cs.closing[1:]
	}
	cs.closing = nil
}

// settle does the queued work: closes, refused input, output. This can queue further work. Then the loop does not
// sleep.
func (cs *clients[C]) settle() {
	cs.expire()
	cs.watchDrops()
	resumed := cs.resumed
	cs.resumed = nil
	for _, c := range resumed {
		c.common().resuming = false
		cs.loopOf(c).resume(c)
		_ = cs.loop.breathe() // the next turn reports errors of the sockets again
	}
	cs.beginCloses()
	cs.flush()
}

// flush writes to every client that may have output, once in a turn. Writing after each 64 KB of deliveries is no
// faster.
func (cs *clients[C]) flush() {
	n := len(cs.dirty)
	for i := range n {
		c := cs.dirty[i]
		c.common().dirty = false
		cs.loopOf(c).write(c)
		_ = cs.loop.breathe()
	}
	// Further output waits for the next turn, in the same memory.
	left := copy(cs.dirty, cs.dirty[n:])
	clear(cs.dirty[left:])
	cs.dirty = cs.dirty[:left]
}

// queued reports whether there is work for settle.
func (cs *clients[C]) queued() bool { return len(cs.dirty)+len(cs.resumed)+len(cs.closes) > 0 }

// next returns the time at which the loop must continue without an event or queued work.
func (cs *clients[C]) next() time.Duration {
	until := cs.core.next()
	if len(cs.closing) > 0 {
		until = min(until, cs.closing[0].common().deadline)
	}
	return until
}

// SPDX-License-Identifier: Apache-2.0

package host

import (
	"net/netip"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/node"
)

// Machine is a whole daemon without its sockets, clock and disk. One goroutine calls all methods. now is the time since
// the host's start, and never goes back. Each input appends its effects to fx. It is a *node.Machine, or a test's
// wrapper that replaces some of these methods, and returns its node from a method Unwrap.
//
// The machine sends first and delivers later, so that other daemons do not wait for the clients of this one:
//
//	m.HandleDatagram(now, from, b, room, fx) // an input
//	perform(fx)                              // its sends, then the rest
//	for m.Deliver(now, fx) {
//		perform(fx)
//	}
//
// Deliver may wait until several datagrams have been handled. All other inputs wait for Deliver, or the machine panics.
type Machine interface {
	Start(now time.Duration, fx *Effects)
	// HandleDatagram borrows b, which is writable, until it returns. If room is not nil, it has b, and the machine may
	// retain it to keep b.
	HandleDatagram(now time.Duration, from netip.AddrPort, b []byte, room *buf.Buffer, fx *Effects)
	// SetSocketWait sets how long the next datagrams have waited in this host, so that a busy daemon does not look
	// like a full link.
	SetSocketWait(d time.Duration)
	// HandleAccept opens a session and returns its number, which is never zero; local says that it came through a Unix
	// socket.
	HandleAccept(now time.Duration, local bool, remote netip.AddrPort, fx *Effects) (id uint64)
	// MakeRoom ends the session that has exceeded the time for its handshake by the most, and returns its number; zero:
	// there is none. The host closes its connection at once, because it has no space for a new one.
	MakeRoom(now time.Duration, fx *Effects) (id uint64)
	// HandleUser reports the system's user at the other end of a Unix socket, directly after HandleAccept, if the
	// system identifies it.
	HandleUser(id uint64, uid uint32)
	// HandleTLS reports that a session uses TLS, and the name in the client's certificate if there is one, before its
	// first HandleInput.
	HandleTLS(id uint64, cert access.CertName)
	// RefuseTLS ends a session whose TLS handshake has failed, before its first HandleInput; why is for users.
	RefuseTLS(now time.Duration, id uint64, why string, fx *Effects)
	// HandleInput offers bytes of a session and returns how many the machine accepted. If it did not accept all, the
	// host keeps the rest, and stops reading this session until Effects.Resumes lists it. Then it offers the rest
	// again.
	HandleInput(now time.Duration, id uint64, b []byte, fx *Effects) int
	// HandleEnd reports the end of a client's input. The client may still read: the host writes the remaining Output,
	// and then closes the connection.
	HandleEnd(now time.Duration, id uint64, fx *Effects)
	// HandleClosed reports that a client has ended its session, or that the host will not write the last bytes of a
	// closed one. Unknown sessions are ignored.
	HandleClosed(now time.Duration, id uint64, fx *Effects)
	// Output appends to dst at most limit slices that must be written next, in order. They do not change until
	// the next input or Output.
	Output(id uint64, dst [][]byte, limit int) [][]byte
	// Renews reports whether a client renews a lease, so that few bytes should wait in its socket.
	Renews(id uint64) bool
	// HandleWritten reports the number of written bytes of the last Output.
	HandleWritten(now time.Duration, id uint64, n int, fx *Effects)
	// Deliver delivers messages that inputs have made ready, and reports whether there were any.
	Deliver(now time.Duration, fx *Effects) bool
	HandleStored(now time.Duration, id uint64, err error, fx *Effects)
	// HandleRefused reports that a host has refused a datagram to at, because no program receives there. Not all hosts
	// that run the machine learn of that.
	HandleRefused(now time.Duration, at netip.AddrPort, fx *Effects)
	// SetListeners sets the addresses to which other daemons send clients.
	SetListeners(now time.Duration, addrs []string, fx *Effects)
	// Leave begins the orderly exit, which ends with Effects.Stopped.
	Leave(now time.Duration, fx *Effects)
	Advance(now time.Duration, fx *Effects)
	// AdvanceRing handles only the ring's timers, if any are due.
	AdvanceRing(now time.Duration, fx *Effects)
	// Deadline is when Advance must be called next; zero if never.
	Deadline() time.Duration
	// TokenNear reports whether the machine cannot use clients' input before the next datagram, which should come
	// within a millisecond or two. The host may then leave clients' input unread until a datagram, a timer or another
	// goroutine wakes it.
	TokenNear(now time.Duration) bool
	// TokenAsked reports whether the machine has requested a resting token, which should arrive in less than a
	// millisecond. The host may poll for it for a moment.
	TokenAsked() bool
}

// Effects are the effects of an input, and Close is one of them, the end of a connection. Both are those of the
// daemon's machine.
type (
	Effects = node.Effects
	Close   = node.Close
)

var _ Machine = (*node.Machine)(nil)

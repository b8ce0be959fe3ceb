// SPDX-License-Identifier: Apache-2.0

package seal

import (
	"crypto/hmac"
	"encoding/binary"
	"net/netip"
	"time"
)

// With hellos, two daemons prove to each other that they are alive. Hellos are datagrams of this package alone.
//
//	+0  salt of the receiver                     12
//	+12 the cookie to return, or zero            16
//	+28 a new cookie for the receiver, or zero   16
//
// A daemon checks a cookie by computing it again from the sender's salt and the time, so cookies take no memory.
const (
	helloSize  = saltSize + 2*cookieSize
	cookieSize = 16
	helloBytes = helloSize + Overhead // of the datagram
)

const (
	// cookiePeriod is the time between changes of the cookies. A cookie is valid until the end of the next period. An
	// answer comes within a round trip.
	cookiePeriod = 10 * time.Second
	// askInterval is the shortest time between two hellos to one sender at one address: the sender may send a window of
	// packets before its answer arrives.
	askInterval = 20 * time.Millisecond
	// askSlots bounds the memory for senders that got a hello. Senders that share a slot get more hellos, not fewer. So
	// an outsider who replays datagrams of dead daemons cannot prevent the hello to a living one. An outsider who
	// replays datagrams of a living newcomer cannot, either: the hello goes to the source of the datagram, and each
	// address counts separately. If the replayed datagram carries the newcomer's own address, the newcomer gets the
	// hello.
	askSlots = 256
	// silentAfter is how long a sender may send without proof before it counts as silent, not as new.
	silentAfter = 2 * time.Second
)

type cookie [cookieSize]byte

// asked is the sender of a slot that got the last hello, with its address.
type asked struct {
	salt   Salt
	from   netip.AddrPort
	known  bool
	first  time.Duration
	latest time.Duration
}

// cookieFor is the cookie that the sender with a salt has to return.
func (x *Box) cookieFor(salt *Salt, period uint64) cookie {
	x.cookies.Reset()
	x.cookies.Write(salt[:])
	var p [8]byte
	binary.LittleEndian.PutUint64(p[:], period)
	x.cookies.Write(p[:])
	return cookie(x.cookies.Sum(x.cookieSum[:0])[:cookieSize])
}

func period(now time.Duration) uint64 { return uint64(now / cookiePeriod) }

// isMine reports whether c is a recent cookie of this daemon for the sender with a salt.
func (x *Box) isMine(now time.Duration, salt *Salt, c *cookie) bool {
	for back := range uint64(2) {
		if p := period(now); p >= back {
			want := x.cookieFor(salt, p-back)
			if hmac.Equal(want[:], c[:]) {
				return true
			}
		}
	}
	return false
}

// askSlot is the slot for a sender at an address. It only needs to spread them: sharing does no harm.
func askSlot(salt *Salt, from netip.AddrPort) int {
	ip := from.Addr().As16()
	n := uint32(salt[0])
	for _, b := range ip {
		n = n*31 + uint32(b)
	}
	n = n*31 + uint32(from.Port())
	return int((n ^ n>>8 ^ n>>16) % askSlots)
}

// ask returns the hello for a sender that is not known to be alive. It returns nil if the datagram's source address got
// one just before. silent says that the sender has not answered there for a while.
func (x *Box) ask(now time.Duration, salt *Salt, from netip.AddrPort) (hello []byte, silent bool) {
	s := &x.asked[askSlot(salt, from)]
	switch {
	case !s.known || s.salt != *salt || s.from != from:
		*s = asked{salt: *salt, from: from, known: true, first: now, latest: now}
	case now-s.latest >= cookiePeriod:
		s.first, s.latest = now, now // it was away
	case now-s.latest < askInterval:
		return nil, now-s.first >= silentAfter
	default:
		s.latest = now
	}
	c := x.cookieFor(salt, period(now))
	return x.hello(salt, nil, &c), now-s.first >= silentAfter
}

// hello seals a hello. Nil cookies are zero.
func (x *Box) hello(to *Salt, back, ask *cookie) []byte {
	b := &x.helloBody
	*b = [helloSize]byte{}
	copy(b[:], to[:])
	if back != nil {
		copy(b[saltSize:], back[:])
	}
	if ask != nil {
		copy(b[saltSize+cookieSize:], ask[:])
	}
	x.helloBuf = x.seal(x.helloBuf[:0], kindHello, b[:])
	return x.helloBuf
}

// handleHello handles an opened hello of the sender with a salt, and returns the answer, if the hello requests one.
func (x *Box) handleHello(now time.Duration, salt *Salt, counter uint64, body []byte) []byte {
	if len(body) != helloSize || Salt(body[:saltSize]) != x.salt {
		return nil
	}
	back, ask := cookie(body[saltSize:]), cookie(body[saltSize+cookieSize:])
	_, known := x.senders[*salt]
	if !known && back != (cookie{}) && x.isMine(now, salt, &back) {
		known = x.admit(now, salt, counter)
	}
	if ask == (cookie{}) {
		return nil
	}
	if known {
		return x.hello(salt, &ask, nil)
	}
	// The sender waits for an answer. With my own cookie in it, no further datagram of the sender is lost.
	mine := x.cookieFor(salt, period(now))
	return x.hello(salt, &ask, &mine)
}

// SPDX-License-Identifier: Apache-2.0

package virtual

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// Port is the port of each host.
const Port = 4803

// Address returns the address of host i.
func Address(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), Port)
}

// Index returns the host with an address, or -1 if it is not one of n hosts.
func Index(a netip.AddrPort, n int) int {
	b := a.Addr().As4()
	if i := int(b[2])<<8 | int(b[3]); b[0] == 10 && b[1] == 0 && i < n {
		return i
	}
	return -1
}

// Host is a machine on a Network. The tests of its layer add their own methods.
type Host interface {
	Deadline() time.Duration    // when Advance must be called next; zero if never
	Advance()                   // lets the machine handle its timers
	Receive(from int, b []byte) // takes a datagram, which other hosts may get, too
}

// Network carries datagrams between hosts, and calls their timers, in virtual time. Its owner sets the fields.
type Network struct {
	Now   time.Duration
	Rand  *rand.Rand
	Hosts []Host // by address; nil: a host that is down

	Delay     time.Duration                           // how long each datagram takes
	Jitter    time.Duration                           // at most so much longer: datagrams overtake each other
	Loss, Dup float64                                 // probabilities for each datagram and receiver
	Carries   func(from, to int) int                  // longest datagram that a path carries; nil: any
	Drop      func(from, to int, s *packet.Send) bool // whether a datagram is lost when it is sent; may be nil
	Cut       func(from, to int) bool                 // whether datagrams that arrive are lost; may be nil
	Refuse    func(from, to int)                      // called for datagrams to a stopped host; may be nil

	events Queue[event]
}

// Datagram is on its way from one host to another.
type Datagram struct {
	From, To int
	Bytes    []byte
}

// Kind returns the kind of packet.
func (d *Datagram) Kind() packet.Kind { return packet.Kind(d.Bytes[3]) }

// event is the arrival of a datagram, or a call.
type event struct {
	Datagram
	call func()
}

// NewNetwork returns a network without faults for n hosts, all of them down. A datagram takes 50 µs.
func NewNetwork(seed uint64, n int) Network {
	return Network{Rand: rand.New(rand.NewPCG(seed, 7)), Hosts: make([]Host, n), Delay: 50 * time.Microsecond}
}

// After plans a call.
func (n *Network) After(d time.Duration, call func()) { n.events.Push(n.Now+d, event{call: call}) }

// Send puts datagrams of a host on their way. It copies their bytes.
func (n *Network) Send(from int, sends []packet.Send) {
	for i := range sends {
		s := &sends[i]
		b := slices.Clone(s.Bytes)
		for _, a := range s.To {
			to := Index(a, len(n.Hosts))
			if to < 0 || n.Carries != nil && len(b) > n.Carries(from, to) || n.Drop != nil && n.Drop(from, to, s) {
				continue
			}
			copies := 1
			if n.Rand.Float64() < n.Loss {
				copies = 0
			} else if n.Rand.Float64() < n.Dup {
				copies = 2
			}
			for range copies {
				late := time.Duration(n.Rand.Int64N(int64(n.Jitter) + 1))
				n.events.Push(n.Now+n.Delay+late, event{Datagram: Datagram{from, to, b}})
			}
		}
	}
}

// Lose removes the datagrams on their way for which lost returns true.
func (n *Network) Lose(lost func(d Datagram) bool) {
	n.events.Remove(func(e event) bool { return e.call == nil && lost(e.Datagram) })
}

// Catch lets time pass until a datagram on its way matches, and removes it. It gives up after a second.
func (n *Network) Catch(match func(d Datagram) bool) (d Datagram, ok bool) {
	for end := n.Now + time.Second; !ok && n.Now < end; n.Pass(5 * time.Microsecond) {
		n.Lose(func(next Datagram) bool {
			if ok || !match(next) {
				return false
			}
			d, ok = next, true
			return true
		})
	}
	return d, ok
}

// Next returns the time of the next event before end, or end, and the host whose timer it is, or -1.
func (n *Network) Next(end time.Duration) (at time.Duration, timer int) {
	at, timer = min(end, n.events.Next()), -1
	for i, h := range n.Hosts {
		if h == nil {
			continue
		}
		if d := h.Deadline(); d != 0 && d < at {
			at, timer = d, i
		}
	}
	return at, timer
}

// Run lets everything happen that is due before end.
func (n *Network) Run(end time.Duration) {
	for {
		at, timer := n.Next(end)
		if at >= end {
			n.Now = end
			return
		}
		n.Now = max(n.Now, at)
		if timer >= 0 {
			n.Hosts[timer].Advance()
			continue
		}
		switch _, e := n.events.Pop(); {
		case e.call != nil:
			e.call()
		case n.Cut != nil && e.From != e.To && n.Cut(e.From, e.To):
		case n.Hosts[e.To] != nil:
			n.Hosts[e.To].Receive(e.From, e.Bytes)
		case n.Refuse != nil:
			n.Refuse(e.From, e.To)
		}
	}
}

// Pass is Run for some time.
func (n *Network) Pass(d time.Duration) { n.Run(n.Now + d) }

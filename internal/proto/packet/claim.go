// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"
	"net/netip"

	"evensong/internal/proto/evs"
)

// Claim asks whether a daemon may use its name, or answers that. A daemon asks before it says anything else, because
// other daemons may take the newest incarnation of a name for the living one.
//
//	+0  verdict 1 · flags 1 · number 2
//	+4  asker 8 · holder 8
//	+20 address of the asker 18 · address of the holder 18, both as the answerer sees them
//	+56 name length 1, name
//	    standing 9, only with HasStanding
//
// An address is 16 bytes, an IPv4 address mapped into IPv6, and the port. A question and its answer have the same
// length.
type Claim struct {
	Verdict Verdict
	// Placed: the asker, or in an answer the holder, is at the address that its configuration gives it.
	Placed bool
	// Established: the asker has been in a configuration already.
	Established bool
	// Settled: the answerer has been in a configuration with others, so it knows the daemons in its reach.
	Settled bool
	// Alive: the holder has spoken since the asker was first noticed.
	Alive bool
	// HasStanding: the packet has a Standing.
	HasStanding bool
	// Standing is that of the asker, or in the answer ClaimTaken that of the holder.
	Standing Standing

	Number     uint16          // of the question; zero in an answer without a question
	Asker      evs.Incarnation // the daemon that wants the name
	Holder     evs.Incarnation // the daemon that has it; zero in questions
	AskerAddr  netip.AddrPort
	HolderAddr netip.AddrPort
	Name       string
}

// Verdict is the result of a Claim.
type Verdict uint8

const (
	// ClaimAsked: a question.
	ClaimAsked Verdict = iota + 1
	// ClaimFree: the answerer knows no other daemon with a better right to the name.
	ClaimFree
	// ClaimTaken: the holder has the name.
	ClaimTaken

	verdictEnd
)

const (
	claimPlaced = 1 << iota
	claimEstablished
	claimSettled
	claimAlive
	claimStanding

	claimFlags = 1<<iota - 1
)

const claimFixed = 57

// ClaimBytes returns the length of a Claim with a Standing, and with its header.
func ClaimBytes(name string) int { return HeaderSize + claimFixed + len(name) + standingBytes }

// AppendClaim appends c's body to b.
func AppendClaim(b []byte, c *Claim) []byte {
	var flags byte
	for i, on := range [...]bool{c.Placed, c.Established, c.Settled, c.Alive, c.HasStanding} {
		if on {
			flags |= 1 << i
		}
	}
	le := binary.LittleEndian
	b = append(b, byte(c.Verdict), flags)
	b = le.AppendUint16(b, c.Number)
	b = le.AppendUint64(b, uint64(c.Asker))
	b = le.AppendUint64(b, uint64(c.Holder))
	for _, a := range [...]netip.AddrPort{c.AskerAddr, c.HolderAddr} {
		var ip [16]byte
		if a.IsValid() {
			ip = a.Addr().As16()
		}
		b = le.AppendUint16(append(b, ip[:]...), a.Port())
	}
	b = appendName(b, c.Name)
	if c.HasStanding {
		b = appendStanding(b, c.Standing)
	}
	return b
}

// ParseClaim reads the body of a Claim. The name is copied.
func ParseClaim(body []byte) (Claim, error) {
	if len(body) < claimFixed || body[claimFixed-1] == 0 {
		return Claim{}, ErrBody
	}
	length := claimFixed + int(body[claimFixed-1])
	if body[1]&claimStanding != 0 {
		length += standingBytes
	}
	if len(body) != length {
		return Claim{}, ErrBody
	}
	r := reader{b: body}
	c := Claim{Verdict: Verdict(r.u8())}
	flags := r.u8()
	c.Placed, c.Established, c.Settled, c.Alive = flags&claimPlaced != 0, flags&claimEstablished != 0, flags&claimSettled != 0, flags&claimAlive != 0
	c.Number = r.u16()
	c.Asker, c.Holder = evs.Incarnation(r.u64()), evs.Incarnation(r.u64())
	for _, a := range [...]*netip.AddrPort{&c.AskerAddr, &c.HolderAddr} {
		ip := netip.AddrFrom16([16]byte(r.bytes(16))).Unmap()
		if port := r.u16(); port != 0 {
			*a = netip.AddrPortFrom(ip, port)
		}
	}
	c.Name = r.name()
	c.HasStanding = flags&claimStanding != 0
	if c.HasStanding {
		c.Standing = r.standing()
	}
	if r.bad || c.Verdict == 0 || c.Verdict >= verdictEnd || flags > claimFlags || c.Asker == 0 || (c.Holder != 0) != (c.Verdict == ClaimTaken) {
		return Claim{}, ErrBody
	}
	return c, nil
}

// SPDX-License-Identifier: Apache-2.0

package ping

import "net/netip"

// The transports of a daemon that uses streams.
const (
	OnlyTCP   = "tcp"
	TCPAndUDP = "both"
)

// The faults of a Dial. They are the words of package streams.
const (
	DialRefused     = "refused"     // nothing listens at the port
	DialUnreachable = "unreachable" // the dial has failed in another way, such as without a route
	DialSilent      = "silent"      // the dial has timed out, or the daemon has stopped answering
	DialNoDaemon    = "no-daemon"   // the connection was accepted, but no daemon has answered the hello
	DialCertificate = "certificate" // one end refuses the other's certificate
	DialTLS         = "tls"         // only one end has TLS
	DialUDP         = "udp"         // the daemon there uses only UDP
	DialSelf        = "self"        // the answer has the dialer's own address
)

// Dial is the result of a connection to another daemon's TCP port.
type Dial struct {
	// Fault is the kind of failure, and Error its text, which is safe for terminals. Both are empty after a success.
	Fault string `json:"fault,omitempty"`
	Error string `json:"error,omitempty"`
	// Announced is the address that the daemon there gave as its own.
	Announced string `json:"announced,omitempty"`
	// SegmentBytes is the size of the segments that pass, if full ones get lost.
	SegmentBytes int `json:"segment_bytes,omitempty"`
	// HasStream is true in a Path if an earlier connection still carries the datagrams.
	HasStream bool `json:"has_stream,omitempty"`
}

// IsToOwnAddress reports whether a path leads to a nameless peer with the address that the daemon itself announces.
// That is no fault, because all daemons may have the same list of peers.
func (p *Path) IsToOwnAddress() bool {
	isNameless := p.To == "" || p.To == p.Address
	return isNameless && p.TCP != nil && p.TCP.Fault == DialSelf && !p.TCP.AnnouncesOther(p.Address)
}

// AnnouncesOther reports whether the daemon has announced another address than the dialed one.
func (d *Dial) AnnouncesOther(dialed string) bool {
	a, err := netip.ParseAddrPort(d.Announced)
	b, _ := netip.ParseAddrPort(dialed)
	return err == nil && (a.Port() != b.Port() || a.Addr() != b.Addr().Unmap().WithZone("")) // a hello has no zone
}

// Transfers is the result of a connection to the port at which another daemon passes snapshots of disk machines.
type Transfers struct {
	Address string `json:"address"`
	// Fault and Error are those of a Dial. Both are empty if the daemon has answered.
	Fault string `json:"fault,omitempty"`
	Error string `json:"error,omitempty"`
}

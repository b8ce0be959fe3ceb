// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"slices"

	"evensong/internal/admin/ping"
)

// Streams describes the TCP port for other daemons, and the connections that carry this daemon's datagrams.
type Streams struct {
	// Address is where the other daemons dial this one. OfProgram is true if a program makes the connections.
	Address   string `json:"address"`
	OfProgram bool   `json:"of_program,omitempty"`
	// Rejected counts the accepted connections that have ended without proving to be a daemon's or a client's.
	Rejected uint64 `json:"rejected"`
	// Peers has a stream for each address to which the daemon sends. It is empty on UDP.
	Peers []Stream `json:"peers"`
}

// Stream is the connection that this daemon dials to an address.
type Stream struct {
	Address string `json:"address"`
	// Name is the daemon at Address, if it is known. Expected is true for a member or a configured peer.
	Name     string `json:"name,omitempty"`
	Expected bool   `json:"expected"`
	Up       bool   `json:"up"`
	// Dial has the last failure, also if the stream is up again.
	ping.Dial
	Dials       uint64 `json:"dials"`
	QueuedBytes int    `json:"queued_bytes"`
	Drops       uint64 `json:"drops"` // datagrams for which the queue had no space
}

// Peer returns the name of the other daemon, or else its address.
func (s *Stream) Peer() string { return cmp.Or(s.Name, s.Address) }

// UsesUDP reports whether the daemon has sockets for datagrams.
func (s *Status) UsesUDP() bool { return s.Transport != ping.OnlyTCP }

// PeerStreams returns the streams to the other daemons.
func (s *Status) PeerStreams() []Stream {
	if s.Streams == nil {
		return nil
	}
	return s.Streams.Peers
}

// judgeStreams reports the streams that stay down until an operator changes a setting or a certificate.
func judgeStreams(s *Status) (out []Finding) {
	lasting := []string{ping.DialCertificate, ping.DialTLS}
	if !s.UsesUDP() { // during a switch, daemons on UDP are expected
		lasting = append(lasting, ping.DialUDP)
	}
	for _, x := range s.PeerStreams() {
		if !x.Up && slices.Contains(lasting, x.Fault) {
			f := KindNoStream.says("cannot connect to %s: %s", x.Peer(), x.Error)
			out = append(out, f.next(StreamRemedy(x.Fault, s.Embedded)))
		}
	}
	return out
}

// StreamRemedy returns the advice about a fault whose cause is a setting or a certificate. Other faults have none.
func StreamRemedy(fault string, isEmbedded bool) string {
	mutual, trusted := "PeerCA, PeerCertificate, PeerKey and PeerName", "the authority in PeerCA, and have PeerName"
	if isEmbedded {
		mutual, trusted = "PeerTLS", "an authority in the RootCAs of PeerTLS, and have its ServerName"
	}
	switch fault {
	case ping.DialCertificate:
		return "at both daemons, the certificate must be valid for servers and clients, come from " + trusted +
			" as an alternative name"
	case ping.DialTLS:
		return "set " + mutual + " at all daemons or at none, and restart the changed ones"
	case ping.DialUDP:
		return "give all daemons the same Transport. To switch a running cluster, first restart each with the value both"
	}
	return ""
}

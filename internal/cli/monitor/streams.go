// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
)

// writeStreams prints the transport, its mutual TLS, and each stream.
func writeStreams(row rowFunc, s *api.Status) {
	if s.Transport != "" {
		row("transport", "%s", transportText(s))
	}
	if t := s.PeerTLS; t != nil {
		row("mutual TLS", "required between daemons on TCP%s", certificateText(t))
	}
	key := "streams"
	for _, x := range s.PeerStreams() {
		row(key, "%s", streamText(&x))
		key = ""
	}
}

func transportText(s *api.Status) string {
	text, port := s.Transport, s.Streams
	if text == ping.TCPAndUDP {
		text += ", for a switch between udp and tcp"
	}
	if port == nil {
		return text
	}
	text += "; daemons dial " + port.Address
	if port.OfProgram {
		text += ", on the program's Streams"
	}
	if s.PeerTLS == nil && len(port.Peers) > 0 && !port.OfProgram {
		text += "; no mutual TLS"
	}
	return fmt.Sprintf("%s; connections rejected %d", text, port.Rejected)
}

func streamText(x *api.Stream) string {
	text := x.Address
	if x.Name != "" {
		text = x.Name + " at " + text
	}
	state := "down"
	if x.Up {
		state = "up"
	}
	text += fmt.Sprintf(": %s, dials %d, %s queued, drops %d", state, x.Dials, amount.Of(x.QueuedBytes, "byte"), x.Drops)
	if x.AnnouncesOther(x.Address) {
		text += "; announces " + x.Announced
	}
	if x.SegmentBytes > 0 {
		text += fmt.Sprintf("; segments of %d bytes, because long packets get lost", x.SegmentBytes)
	}
	if x.Fault != "" {
		text += "; last error (" + x.Fault + "): " + x.Error
	}
	return termsafe.Escape(text)
}

// SPDX-License-Identifier: Apache-2.0

package packet

import "net/netip"

// Send is a datagram to send, in the order of the list. Bytes is a whole sealed packet, and To has the addresses that
// each get it. Both belong to the machine and are valid until its next input. Ring allows a transport to send it once
// to a group address that reaches several of them.
//
// Whole means that the datagram must not be fragmented, neither here nor on its way. It tests whether the path carries
// its length, so it is lost if the path does not. A transport that cannot forbid fragments must not send it: each one
// that arrives is a valid answer.
//
// Single means that the system must not combine the datagram with others. A filter on the way may take them for one
// long packet and drop them all.
//
// Calm means that no daemon is known to wait for the datagram. The host may first deliver messages and write to
// clients. Bytes stays valid until then.
//
// Repeated marks a packet that a repeater passes on. The host may copy Bytes, and first handle further datagrams that
// have already arrived. To stays valid.
type Send struct {
	To     []netip.AddrPort
	Bytes  []byte
	Kind   Kind
	Ring   bool
	Whole  bool
	Single bool
	Calm   bool

	Repeated bool
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/server/transport"
)

// hasNoStream reports whether a daemon that uses streams cannot connect on a path. p may be nil.
func hasNoStream(p *ping.Path) bool {
	return p != nil && p.Transport != "" && p.TCP != nil && p.TCP.Fault != ""
}

// isOnlyDialed reports whether a path was tested without pings, as on streams before a start.
func isOnlyDialed(p *ping.Path) bool { return p.Transport != "" && p.Sent == 0 }

// judgeStream judges a path whose stream has a fault. It returns false for other paths. other may be nil.
func judgeStream(from *Daemon, p *ping.Path, other *Daemon) (Line, bool) {
	l, back := lineOf(from, p), pathTo(other, from.Name)
	isAnswered := p.Name != ""
	switch {
	case p.Transport == "" || p.TCP == nil, p.OtherCluster, isAnswered && p.Name != p.To:
		return l, false
	case !isAnswered && p.Ignored != "": // the keys differ, which also closes the stream
		return l, false
	case p.TCP.Fault == ping.DialSelf && isAnswered: // another dial has reached a peer
		return l.find(Warning, dialCause(from, p)), true
	case hasNoStream(p) && isAnswered && p.TCP.HasStream:
		if p.Transport == ping.TCPAndUDP {
			return l.find(Warning, hiddenCause(from, p)), true
		}
		return l.find(Failure, hiddenCause(from, p)), true
	case hasNoStream(p) && isAnswered && p.Transport == ping.TCPAndUDP:
		c := dialCause(from, p)
		c.text += ". {of} sends by UDP instead, so do not switch it to tcp yet"
		return l.find(Warning, c), true
	case hasNoStream(p):
		return l.find(Failure, dialCause(from, p)), true
	case !isAnswered && hasNoStream(back): // the answers need the other daemon's stream
		return l.find(Failure, dialCause(other, back)), true
	case p.TCP.SegmentBytes > 0 && (isAnswered || isOnlyDialed(p)):
		return l.find(Warning, segmentCause(from, p)), true
	case p.TCP.AnnouncesOther(p.Address) && (isAnswered || isOnlyDialed(p)):
		return l.find(Warning, announceCause(from, p)), true
	case p.TCP.AnnouncesOther(p.Address):
		return l.find(Failure, announceCause(from, p)), true
	case p.TCP.SegmentBytes > 0:
		return l.find(Failure, segmentCause(from, p)), true
	}
	return l, isOnlyDialed(p)
}

func segmentCause(from *Daemon, p *ping.Path) cause {
	return cause{
		of: from.Name, at: p.To,
		text: fmt.Sprintf("long packets between {of} and {at} get lost, while TCP segments of %d bytes arrive",
			p.TCP.SegmentBytes),
		next: "correct the MTU of the link between them, or let its routers clamp TCP's MSS. Until then, a daemon " +
			"stalls for some seconds before it limits its segments",
	}
}

func announceCause(from *Daemon, p *ping.Path) cause {
	return cause{
		of: from.Name, at: p.To,
		text: fmt.Sprintf("{at} announces the address %s, but is dialed at %s by {of}", p.TCP.Announced, p.Address),
		next: "set Advertise of {at} to the address that the others dial, and restart it. " +
			"Or correct its address at {of}. Never advertise a load balancer that several daemons share",
	}
}

// dialCause says why a daemon has no stream on a path.
func dialCause(from *Daemon, p *ping.Path) cause {
	port := portOf(p.Address)
	c := cause{of: from.Name, at: p.To, next: api.StreamRemedy(p.TCP.Fault, from.status != nil && from.status.Embedded)}
	switch p.TCP.Fault {
	case ping.DialRefused:
		c.text = "the host of {at} refuses connections to TCP port " + port
		c.next = "on the host of {at}, start the daemon: systemctl start evensong, or: evensong serve. If it runs, " +
			"check its Transport, and permit the port in the firewall"
	case ping.DialSilent:
		c.from = hostOf(from.address)
		c.text = "connections of {of} to {at} time out. The host is off, a firewall drops them, or the network is cut"
		c.next = "on the host of {at}, permit them. With ufw: ufw allow proto tcp{from} to any port " + port
	case ping.DialNoDaemon:
		c.text = "TCP port " + port + " of {at} accepts connections, but no daemon answers on them"
		c.next = "check that {at} runs and is not paused. If a proxy or another program has the port, " +
			"correct the proxy's target, or the address of {at}"
	case ping.DialSelf:
		c.text = "the connection of {of} to " + p.Address + " leads back to {of}, or to a daemon that also announces " +
			p.TCP.Announced
		c.next = "if that is a load balancer, give {of} the addresses of the other daemons, or a name in DNS for them. " +
			"Otherwise correct the proxy's target, or give each daemon its own Advertise"
	case ping.DialCertificate:
		c.text = "{of} cannot connect to {at} because of a certificate: " + p.TCP.Error
	case ping.DialTLS:
		c.text = "only one of {of} and {at} has mutual TLS. {of} reports: " + p.TCP.Error
	case ping.DialUDP:
		c.text = "Transport is udp at {at}, so TCP port " + port + " admits no daemons"
		c.next += ". If daemons have their own TCP port there, correct the address"
	default:
		c.to = hostOf(p.Address)
		c.text = "{of} cannot connect to {at}: " + p.TCP.Error
		c.next = "start the host of {at}, repair the network between them, or correct the address{test}"
		if from.status != nil && from.status.Streams != nil && from.status.Streams.OfProgram {
			c.next = "the error comes from Dial of the program's Streams. Check that the program of {at} serves them"
		}
	}
	return c
}

// hiddenCause is dialCause for a daemon that answers on an open stream, so that its host and its process run.
func hiddenCause(from *Daemon, p *ping.Path) cause {
	c := dialCause(from, p)
	switch p.TCP.Fault {
	case ping.DialSilent:
		c.text = "new connections of {of} to {at} time out, probably because a firewall drops them"
	case ping.DialRefused:
		c.next = "on the host of {at}, permit the port in the firewall. If a proxy has the port, check that it listens"
	case ping.DialNoDaemon:
		c.next = "if a proxy has the port, it is probably full. Raise its limit of connections, and check its target"
	}
	c.text += ". The open connection still works, but {of} could not reconnect after a restart or an outage"
	return c
}

// nameTransport adds the evidence of TCP to the verdict on a path that is silent on UDP.
func nameTransport(l Line, p *ping.Path) Line {
	if p.Transport != "" || p.TCP == nil || p.Ignored != "" || l.Verdict != Failure {
		return l
	}
	c, fault := l.cause, p.TCP.Fault
	hasStreams := fault == "" || fault == ping.DialTLS // only a ring on streams gives these answers
	hasUDP := p.Heard || p.Fault == transport.FaultPort
	isStopped := fault == ping.DialRefused && p.Fault == transport.FaultRefused
	switch {
	case hasStreams && !hasUDP:
		c = cause{of: l.From, at: l.To, text: "Transport is udp at {of}, but {at} answers only on TCP"}
		c.next = api.StreamRemedy(ping.DialUDP, false) + ". If {at} has that value, permit UDP"
	case c.isNetwork && fault == ping.DialNoDaemon && !p.Heard && p.Fault == "": // the kernel accepts for a paused daemon
		c = cause{of: l.From, at: l.To}
		c.text = "no answer from {at} to {of}, although its host accepts TCP connections. It is probably paused or hangs"
		c.next = "on the host of {at}, " + resumeAdvice + ". If it runs, another program has its TCP port, and UDP " +
			"is blocked. Then permit UDP, or free the port and set Transport = tcp at all daemons"
	case c.isNetwork && !isStopped && fault != ping.DialSilent && fault != ping.DialUnreachable:
		c.next += ". TCP gets through, so if the network cannot pass UDP, set Transport = tcp at all daemons"
	}
	return l.find(Failure, c)
}

// protocolOf returns the protocol that a firewall must permit on a path.
func protocolOf(p *ping.Path) string {
	if p.Transport != "" {
		return "tcp"
	}
	return "udp"
}

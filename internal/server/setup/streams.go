// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"net/netip"

	"evensong/internal/proto/advice"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/streams"
	"evensong/internal/server/transport"
)

// streamConfig returns how daemon self connects to the others.
func (p *parts) streamConfig(c *config.Config, self int) host.StreamConfig {
	mode := c.Peering.Mode()
	s := host.StreamConfig{Carries: mode != config.TransportUDP, BesideUDP: mode == config.TransportBoth}
	if p.peerCertificate != nil {
		s.Trust = p.peerCertificate.Trust
	}
	s.Advertise, s.Host, s.DialsNames = c.Peering.Advertise, c.Peering.Host, c.Peering.HasOwnStreams
	if own := c.Daemons[self].Addr; c.Ranked && own.Addr().IsValid() {
		s.Advertise = cmp.Or(s.Advertise, own)
	}
	return s
}

// checkSharedPort refuses a port at which any remote client could pass for a daemon. A firewall cannot tell them apart.
func checkSharedPort(c *config.Config, self int) error {
	p := &c.Peering
	if p.Mode() == config.TransportUDP || p.HasOwnStreams || p.HasTLS() || c.HasKey() {
		return nil
	}
	sockets, err := socketsOf(c, self)
	if err != nil {
		return nil // the start reports it
	}
	listen, _ := listenAddrs(c, c.Daemons[self])
	daemons := streams.Scope(sockets.Addrs())
	if !daemons.IsRemote() || !daemons.Sharing(listen).IsRemote() {
		return nil
	}
	return advice.Errorf("clients on other machines share TCP port %d with the daemons, so each could pass for a daemon; "+
		"set a cluster key or mutual TLS, or give the daemons their own port with %s", sockets.Bind.Port(), advice.Bind)
}

// socketsOf returns the addresses at which daemon self listens for the others.
func socketsOf(c *config.Config, self int) (transport.Config, error) {
	bind, also, err := bindAddrs(c, c.Daemons[self])
	return transport.Config{Bind: bind, Also: also, AddIPv6: addsIPv6(c, self, bind)}, err
}

// ownAddrs returns the advertised address if there is one, and then those of sockets. None of them is a peer.
func ownAddrs(sockets transport.Config, advertise netip.AddrPort) []netip.AddrPort {
	if advertise.IsValid() {
		return append([]netip.AddrPort{advertise}, sockets.Addrs()...)
	}
	return sockets.Addrs()
}

// renewTrust applies the present certificates for mutual TLS.
func (d *Daemon) renewTrust() {
	port := d.Port()
	if port == nil || d.parts.peerCertificate == nil {
		return
	}
	if closed := port.SetTrust(d.parts.peerCertificate.Trust); closed > 0 {
		d.Config().Logger.Warn("TLS: closing connections of daemons that the new PeerCA or PeerName does not admit",
			"connections", closed)
	}
}

// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"evensong/internal/server/config"
	"evensong/internal/server/streams"
	"evensong/replicated"
)

// Streams makes the connections between members: see [Config.Streams] and [Daemon.Streams].
type Streams = replicated.Streams

// peering sets how the daemon connects to the others, except for the fields that package config parses.
func (cfg *Config) peering(c *config.Config) error {
	if cfg.Advertise.IsValid() && cfg.AdvertiseHost != "" {
		return errors.New("both Advertise and AdvertiseHost are set; set only one")
	}
	if cfg.PeerTLS != nil {
		trust, err := streams.NewTrust(cfg.PeerTLS)
		if err != nil {
			return fmt.Errorf("PeerTLS: %w", err)
		}
		c.Peering.Certificate = &config.Certificate{TLS: cfg.PeerTLS, Trust: trust}
	}
	if cfg.Streams == nil {
		return nil
	}
	c.Peering.HasOwnStreams = true
	usesUDP := cmp.Or(cfg.Transport, c.Peering.Mode()) != config.TransportTCP
	own, err := netip.ParseAddrPort(cfg.Streams.Addr().String())
	switch {
	case cfg.Bind.IsValid() && usesUDP:
		return nil
	case cfg.Bind.IsValid():
		return errors.New("the field Bind has no effect with Streams; remove it, or set Advertise")
	case err != nil && cfg.AdvertiseHost != "":
		own = netip.AddrPortFrom(netip.IPv6Unspecified(), DefaultPort)
	case err != nil && !cfg.Advertise.IsValid():
		return fmt.Errorf("the Addr of Streams, %q, is not an IP address with a port; set AdvertiseHost", cfg.Streams.Addr())
	case err != nil:
		own = cfg.Advertise
	}
	c.Local.Bind = []netip.AddrPort{netip.AddrPortFrom(own.Addr().Unmap(), own.Port())}
	return nil
}

// Streams returns connections to the Streams of the same name at the other members, for example for
// [replicated.DiskConfig]. They use the daemon's TCP port, or [Config.Streams], so the program needs no further port or
// address. They never share a connection with the ring. On UDP, the first call opens the TCP port with the number of
// the UDP port, and fails with [ErrBind] if it cannot.
//
// The Addr of the result has the daemon's name and a port. Dial takes such an address of a member. The connections are
// neither authenticated nor encrypted, also with ClusterKey or PeerTLS. State machines on disk run their own TLS
// inside.
//
// A name has 1 to 255 bytes, and only one Streams of it can be open. After its Close, you can call Streams with that
// name again. Accept fails when the daemon has ended, but the connections stay open until the program closes them.
func (d *Daemon) Streams(name string) (Streams, error) {
	if name == "" || len(name) > streams.MaxServiceName {
		return nil, fmt.Errorf("open streams %q: use a name of 1 to %d bytes", name, streams.MaxServiceName)
	}
	port, err := d.host.OpenPort(context.Background())
	if port == nil && d.hasEnded() {
		return nil, fmt.Errorf("open streams %q: %w", name, err)
	}
	if port == nil {
		return nil, fmt.Errorf("open streams %q: %w: %w", name, ErrBind, err)
	}
	service, err := port.Open(name)
	if err != nil {
		return nil, fmt.Errorf("open streams %q: %w", name, err)
	}
	return &namedStreams{service, d, port.Addr()}, nil
}

// DiskConfig returns the complete configuration of this member's copy of a state machine on disk. dir is a directory
// on the volume of the store. The members follow the voters, so [Daemon.AddVoter] and [Daemon.RemoveVoter] are the only
// steps to change them, and each voter must open a store. A daemon without a vote only joins. For other names
// than those of the daemons, set Name and Members, and clear ListMembers.
//
// The result has new [Daemon.Streams] with the name of the machine. So call DiskConfig for each call of
// [replicated.OpenDiskMachine], which closes them.
func (d *Daemon) DiskConfig(machine, dir string) (replicated.DiskConfig, error) {
	s, err := d.Streams(machine)
	if err != nil {
		return replicated.DiskConfig{}, err
	}
	return replicated.DiskConfig{Name: d.Name(), ListMembers: d.host.Control().VoterNames, Streams: s, Dir: dir}, nil
}

// namedStreams is the result of Daemon.Streams. Its addresses have the names of daemons, because a daemon on all
// addresses does not know by which of them the others reach it. The ring knows that of each member.
type namedStreams struct {
	*streams.Service
	d   *Daemon
	own netip.AddrPort
}

// memberAddr is a [net.Addr] with the name of a daemon and a port.
type memberAddr string

func (memberAddr) Network() string  { return "tcp" }
func (a memberAddr) String() string { return string(a) }

// Addr implements [net.Listener].
func (s *namedStreams) Addr() net.Addr {
	return memberAddr(s.d.name + ":" + strconv.Itoa(int(s.own.Port())))
}

// Dial implements [replicated.Streams].
func (s *namedStreams) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := s.resolve(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("dial %q: %w", address, err)
	}
	c, err := s.Service.Dial(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("dial %q at %v: %w", address, to, err)
	}
	return c, nil
}

// resolve returns the IP address for the Addr of a member.
func (s *namedStreams) resolve(ctx context.Context, address string) (netip.AddrPort, error) {
	i := strings.LastIndexByte(address, ':')
	port, err := strconv.ParseUint(address[i+1:], 10, 16)
	if i < 0 || err != nil {
		return netip.AddrPort{}, errors.New("use the Addr of another member's Streams, which has the form DAEMON:PORT")
	}
	name := address[:i]
	if name == s.d.name {
		return s.own, nil
	}
	at, err := s.d.host.AddrOf(ctx, name)
	if err == nil && !at.IsValid() {
		err = fmt.Errorf("no daemon %q is connected; start it, or let all members use Daemon.Streams", name)
	}
	return netip.AddrPortFrom(at.Addr(), uint16(port)), err
}

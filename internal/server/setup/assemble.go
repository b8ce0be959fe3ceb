// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/proto/path"
	"evensong/internal/proto/ring"
	"evensong/internal/proto/session"
	"evensong/internal/server/config"
	"evensong/internal/server/control"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/host"
	"evensong/internal/server/seal"
	"evensong/internal/server/transport"
)

// Assemble prepares daemon number self of a resolved configuration. It returns the settings of the host, and the
// function that builds the machine once the sockets are bound. That fails with host.ErrConfig. Each line in log names
// the daemon. log may be nil.
func Assemble(c *config.Config, self int, log *slog.Logger) (Config, func(host.Boot) (host.Machine, error), error) {
	d := c.Daemons[self]
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	log = Named(log, d.Name)
	err := checkInterfaces(d)
	if err != nil {
		return Config{}, nil, fmt.Errorf("%w: %w", host.ErrConfig, err)
	}
	bind, also, err := bindAddrs(c, d)
	if err != nil {
		return Config{}, nil, err
	}
	listen, err := listenAddrs(c, d)
	if err != nil {
		return Config{}, nil, err
	}
	p, err := load(c, self)
	if err != nil {
		return Config{}, nil, fmt.Errorf("%w: %w", host.ErrConfig, err)
	}
	if c.Data.Durability == config.DataDisk && !c.DataOnDisk() {
		return Config{}, nil, fmt.Errorf("%w: %w", host.ErrConfig, config.ErrNoStateDir)
	}
	if err := checkSharedPort(c, self); err != nil {
		return Config{}, nil, advice.Errorf("%w: %w", host.ErrConfig, err)
	}
	h := Config{
		Config: p.hostConfig(c, self),
		Admin:  p.controlConfig(c, self),
		Peers:  peersOf(c, self),
		start:  new(*c),
		parts:  p,
	}
	h.Admin.Names = log.Handler().(namingHandler).long
	addLongNames(h.Admin.Names, c)
	h.Transport = transportConfig(c, self, log, bind, also)
	h.Streams = p.streamConfig(c, self)
	h.Listen, h.Unix, h.UnixMode, h.UnixGroup = listen, c.Local.UnixSockets, c.Local.UnixMode, c.Local.UnixGroup
	h.StateDir, h.DataOnDisk, h.NoReuse = c.Local.StateDir, c.DataOnDisk(), c.Local.SocketPortReuse == config.Off
	h.ClientTimeout = c.Sessions.Timeout
	h.Logger = log
	h.Memory = goruntime.FindMemory()
	if h.Unix == nil {
		h.UnixUsual = unixPaths(c, clientPort(listen, d.Addr.Port()))
	}
	n := p.node
	if h.Memory.Limited() {
		reduced := n.WithDefaults()
		log.Info("memory for clients is reduced, because this daemon can use less than 2 GiB", "reason", h.Memory.By,
			"limit", h.Memory.Bytes, "queues", reduced.QueueMemory, "input", reduced.InputMemory)
	}
	n.Membership.Dials = h.Streams.Carries
	n.Membership.Placed = c.Ranked && (bind.Addr().IsUnspecified() || bind == d.Addr) && isHere(d.Addr.Addr())
	if h.Admin.Foreign = len(c.Local.Bind) == 0 && bind.Addr().IsUnspecified() && isForeign(d.Addr.Addr()); h.Admin.Foreign {
		log.Warn("the address of this daemon in the file is not an address of this machine. "+
			c.Reader.Sprintf("Correct the file or %s. Behind NAT or in a container, set %s 0.0.0.0",
				advice.Name, advice.Bind),
			"address", d.Addr.Addr().String())
	}
	if bind.Addr().IsLoopback() && len(c.Local.Bind) == 0 && !d.Addr.Addr().IsValid() {
		log.Info("only daemons on this machine can join; "+c.Reader.Say(advice.AdmitOtherHosts()),
			"address", bind.String())
	}
	build := func(b host.Boot) (host.Machine, error) {
		b.NoGroup = b.NoGroup || len(h.Transport.Groups) == 0
		n := booted(n, c, self, b)
		n.Started = uint64(time.Now().UnixMicro())
		m, err := node.New(n, b.Rand, 0)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", host.ErrConfig, err)
		}
		return m, nil
	}
	return h, build, nil
}

// transportConfig returns where daemon self receives datagrams, and the group address that it can use.
func transportConfig(c *config.Config, self int, log *slog.Logger, bind netip.AddrPort, also []netip.AddrPort) transport.Config {
	path, _ := transport.ParsePath(cmp.Or(c.Local.DatagramPath, transport.PathAuto.String())) // config has checked it
	t := transport.Config{Bind: bind, Also: also, Path: path, Groups: groupsOf(c, self), Loop: sharesHost(c, self)}
	t.AddIPv6 = addsIPv6(c, self, bind)
	if bind.Addr().IsUnspecified() {
		t.Listed = new(transport.Listed)
	}
	if len(t.Groups) == 0 {
		return t
	}
	if bind.Addr().IsUnspecified() {
		t.Interface = interfaceOf(c.Daemons[self].Addr.Addr())
	}
	switch g := t.Groups[0].Addr; {
	case g.Addr().Is4() != bind.Addr().Is4():
		log.Warn("the multicast or broadcast address and this daemon use different IP versions; the daemon sends each packet to every daemon separately", "address", g.String())
		t.Groups = nil
	case bind.Addr().IsLoopback() && !g.Addr().IsMulticast() && !g.Addr().IsLoopback():
		t.Groups = nil // the daemon is not in the network of the broadcast address
	}
	return t
}

// addsIPv6 reports whether daemon self receives at all IPv6 addresses beside bind. An operator who writes 0.0.0.0 gets
// only that.
func addsIPv6(c *config.Config, self int, bind netip.AddrPort) bool {
	isForDaemons := func(in config.Interface) bool { return in.DaemonTraffic }
	isWritten := len(c.Local.Bind) > 0 || slices.ContainsFunc(c.Daemons[self].Interfaces, isForDaemons)
	return (!isWritten && bind.Addr() == netip.IPv4Unspecified()) || isBothVersions(c.Local.Bind)
}

// isBothVersions reports whether a list is the default of --bind, as "config show" prints it.
func isBothVersions(bind []netip.AddrPort) bool {
	if len(bind) == 0 || bind[0].Addr() != netip.IPv4Unspecified() {
		return false
	}
	return slices.Equal(bind, transport.Config{Bind: bind[0], AddIPv6: true}.Addrs())
}

// parts are the settings that a reload can change, with the content of their files.
type parts struct {
	access      *config.Access
	keys        *seal.Keys
	certificate *config.Certificate
	// peerCertificate is for the mutual TLS between daemons.
	peerCertificate *config.Certificate
	node            node.Config
	differences     func(facts []byte, known []string) []string // see host.Config
}

// load reads the files that c names, unless c has their content.
func load(c *config.Config, self int) (p parts, err error) {
	err = checkEtcdLimits(c, goruntime.FindMemory())
	if err != nil {
		return p, err
	}
	if p.access = c.Access; p.access == nil {
		if p.access, err = config.LoadAccess(c); err != nil {
			return p, err
		}
	}
	if p.keys = c.Keys; p.keys == nil {
		if p.keys, err = config.LoadKeys(c); err != nil {
			return p, err
		}
	}
	if p.certificate = c.Certificate; p.certificate == nil {
		if p.certificate, err = config.LoadTLS(c, time.Now()); err != nil {
			return p, err
		}
	}
	p.peerCertificate = c.Peering.Certificate
	if p.peerCertificate == nil {
		if p.peerCertificate, err = config.LoadPeerTLS(c, time.Now()); err != nil {
			return p, err
		}
	}
	p.node, p.differences, err = nodeConfig(c, self, p.access)
	p.node.Session.EtcdDemands = p.etcdDemands(c.Etcd.Listen)
	p.node.Session.OwnerUID = uint32(os.Geteuid())
	return p, err
}

// hostConfig returns the settings of the host that a reload can change.
func (p *parts) hostConfig(c *config.Config, self int) host.Config {
	h := host.Config{
		Name: c.Daemons[self].Name, Cluster: c.Cluster, Keys: p.keys, TLS: p.certificate.Config(), Reader: c.Reader,
		MaxSessions: sessionLimit(c, p.certificate != nil), TokenTimeout: p.node.Ring.TokenTimeout, Differences: p.differences,
		ClientExpiry: p.certificate.ClientExpiry(),
	}
	for i, d := range c.Daemons {
		if i != self && c.ExpectsPeers() && d.Host == "" && d.Addr.Addr().IsValid() && !neverMeet(c, self, i) && !isOwnPeer(c, self, i) {
			h.Daemons = append(h.Daemons, ping.Target{Name: d.Name, Addr: d.Addr})
		}
	}
	return h
}

func sessionLimit(c *config.Config, hasTLS bool) int {
	return host.SessionLimit(c.Sessions.Limit, hasTLS, c.Peering.Mode() != config.TransportUDP)
}

// NodeConfig returns the configuration with which Assemble's function builds the machine, without the incarnation.
func NodeConfig(c *config.Config, self int, b host.Boot) (node.Config, error) {
	n, _, err := nodeConfig(c, self, cmp.Or(c.Access, &config.Access{}))
	return booted(n, c, self, b), err
}

// booted adds the settings that depend on the bound sockets.
func booted(n node.Config, c *config.Config, self int, b host.Boot) node.Config {
	if g := groupsOf(c, self); len(g) > 0 && !b.NoGroup {
		n.Ring.Group = &path.Group{Addr: g[0].Addr, Members: g[0].Members}
	}
	b.Configure(&n)
	n.DataDurable = b.Stable && c.DataOnDisk()
	n.DataLacksStorage = !n.DataDurable && c.Data.Durability != config.DataMemory
	n.Ring.Larger, n.Ring.LargerCut = largerPackets(c, b.Segments, n.Ring.PacketBytes)
	own := c.Daemons[self].Addr.Addr()
	n.Listeners = append(announced(b.Listen, own), announcedNames(c, self, b.Listen)...)
	n.WildcardPort = wildcardPort(b.Listen, own)
	return n
}

// announced returns the addresses at which clients of other daemons can connect when their daemon fails. A listener on
// all addresses has the daemon's own address, if other machines can use that.
func announced(listen []netip.AddrPort, self netip.Addr) (list []string) {
	for _, a := range listen {
		if a.Addr().IsUnspecified() {
			if !self.IsValid() || self.IsUnspecified() {
				continue
			}
			a = netip.AddrPortFrom(self, a.Port())
		}
		list = append(list, a.String())
	}
	return list
}

// controlConfig returns what operators may do with daemon self. There is a socket only if the configuration names one,
// because a program with an embedded daemon may not want one. Daemons that self can never reach are left out: operators
// would see them as missing for ever.
func (p *parts) controlConfig(c *config.Config, self int) control.Config {
	a := control.Config{
		Listen: c.Admin.Listen, TokenFile: c.Admin.TokenFile, CertFile: c.Admin.CertFile, KeyFile: c.Admin.KeyFile,
		Dangerous: c.DangerousMonitor, NoFile: !c.Ranked, EtcdDoors: p.etcdDoors(c, self), Access: p.access,
	}
	a.Embedded = c.Embedded
	a.TimerSettings = c.Timers.Settings()
	if c.Admin.Socket != config.NoSocket {
		a.Socket = c.Admin.Socket
	}
	for i, d := range c.Daemons {
		if neverMeet(c, self, i) || (i != self && !c.ExpectsPeers()) {
			continue
		}
		m := api.Member{Name: d.Name, Segment: d.Segment + 1, Admin: c.AdminPeer(d.Name)}
		if d.Addr.Addr().IsValid() {
			m.Address = d.Addr.String()
		} else if d.Host != "" {
			m.Address = fmt.Sprintf("%s:%d", d.Host, d.Addr.Port())
		}
		a.Daemons = append(a.Daemons, m)
	}
	return a
}

// interfaceOf names the network interface with an address; empty: none has it, or the system does not say.
func interfaceOf(a netip.Addr) string {
	for ifi, p := range transport.Addresses {
		if p.Addr().Unmap() == a.WithZone("") && (a.Zone() == "" || a.Zone() == ifi.Name) {
			return ifi.Name
		}
	}
	return ""
}

// isHere reports whether a is an address of this machine.
func isHere(a netip.Addr) bool {
	return a.IsValid() && !a.IsUnspecified() && !isForeign(a)
}

// isForeign reports whether a is an address that this machine does not have, as far as the system says.
func isForeign(a netip.Addr) bool {
	if !a.IsValid() || a.IsUnspecified() || a.IsLoopback() {
		return false
	}
	here, err := config.ThisHost()
	return err == nil && len(here.Addrs) > 0 && !slices.ContainsFunc(here.Addrs, func(b netip.Addr) bool { return b.WithZone("") == a.Unmap().WithZone("") })
}

// nodeConfig returns the settings of the machine, except for those that only a start decides. The function compares the
// settings of another daemon with these.
func nodeConfig(c *config.Config, self int, access *config.Access) (node.Config, func([]byte, []string) []string, error) {
	rc := RingConfig(c)
	facts := config.FactsOf(c, rc.TokenTimeout)
	if MembershipConfig(c).Wide {
		facts.TokenTimeout = membership.WideTokenTimeout // as all daemons with this file report it
	}
	encoded, err := facts.AppendBinary(nil)
	if err != nil {
		return node.Config{}, nil, err
	}
	// Package config has checked the policy.
	policy, _ := session.ParsePolicy(cmp.Or(c.Sessions.SlowPolicy, session.PolicyClose.String()))
	n := node.Config{
		Me:          evs.ProcID{Rank: c.Rank(self), Name: c.Daemons[self].Name},
		Cluster:     c.Cluster,
		Accelerated: c.Ring.Accelerated,
		Ring:        rc,
		Membership:  MembershipConfig(c),
		Facts:       encoded,
		Session:     session.Config{Methods: access.Methods, Rules: access.Rules, TLSRequired: c.TLS.Required},
		MaxSessions: c.Sessions.Limit,

		SlowPolicy:       policy,
		SessionBytes:     int(c.Sessions.ByteBudget),
		SessionHardBytes: int(c.Sessions.HardBytes),
		SessionQueue:     c.Sessions.MaxMessages,
		SessionStall:     c.Sessions.Stall,
		SessionWait:      c.Sessions.Wait,
		QueueMemory:      int(c.Sessions.TotalBytes),
		Memory:           goruntime.FindMemory().Bytes,
		MessageBytes:     int(c.Sessions.MessageBytes),
		Program:          "evensong " + host.Version(),
	}
	long := c.LongNames()
	for _, short := range slices.Sorted(maps.Keys(long)) {
		n.LongNames = append(n.LongNames, short, long[short])
	}
	for i, p := range c.Daemons {
		if p.Name != "" && !neverMeet(c, self, i) && (i == self || c.ExpectsPeers()) {
			n.Daemons = append(n.Daemons, p.Name)
		}
	}
	sockets, err := socketsOf(c, self)
	if err != nil {
		return node.Config{}, nil, err
	}
	found := newFinder(new(peersOf(c, self)), ownAddrs(sockets, c.Peering.Advertise), nil)
	n.Peers = found.peers()
	n.Hosts = found.hosts()
	n.Unresolved = found.unresolved()
	n.Voters, n.DataVoters, n.DataLimit = c.Voters(), c.DataVoters(), uint64(c.Data.Limit)
	n.ListedVoters = c.ListedVoters()
	n.Named = c.NamedMembers()
	n.DaemonAt = found.daemonsAt(n.Named)
	n.Join, n.FirstVoters = c.Data.Join, c.FirstVoters()
	n.Membership.PeerDigest, n.Membership.Host = peerDigest(c, self), c.Peering.Host
	n.Reader = c.Reader
	n.EtcdPort = c.Etcd.Listen != ""
	if c.Ranked {
		n.Listed = c.Names()
	}
	n.ListedOnly = c.AdmitsOnlyListed()
	return n, func(b []byte, known []string) []string {
		theirs, err := config.DecodeFacts(b)
		if err != nil {
			return []string{"this daemon cannot decode the other daemon's settings: " + err.Error()}
		}
		ours := facts
		if c.Embedded || !c.ExpectsPeers() { // one running peer is enough, so the lists of peers may differ
			ours.Daemons, theirs.Daemons = nil, nil
		}
		return compareFacts(c, c.Daemons[self].Name, ours, theirs.Knowing(known))
	}, nil
}

// RingConfig returns the settings of the ring, with all defaults.
func RingConfig(c *config.Config) ring.Config {
	r := ring.Config{TokenTimeout: c.Timers.TokenTimeout, PersonalWindow: c.Ring.Personal, GlobalWindow: c.Ring.Global, AcceleratedWindow: c.Ring.AcceleratedWindow, PacketBytes: c.Ring.PacketBytes}
	if r.TokenTimeout == 0 && c.WideTimers() && !c.Timers.AreMeasured() {
		r.TokenTimeout = membership.WideTokenTimeout
	}
	if c.Timers.Hurry > 0 && 2*c.Timers.Hurry <= r.WithDefaults().TokenTimeout {
		r.TokenRetransmit = c.Timers.Hurry
		r.FixedRetransmit = true
	}
	d := ring.Config{}.WithDefaults()
	w := c.Ring.WithDefaults(config.Ring{Global: d.GlobalWindow, Personal: d.PersonalWindow, AcceleratedWindow: d.AcceleratedWindow})
	// Files for Spread may have windows of six digits, which mean no limit. The limit here is the capacity of a ring.
	r.GlobalWindow = min(w.Global, ring.MaxSpan/2)
	r.PersonalWindow, r.AcceleratedWindow = min(w.Personal, r.GlobalWindow), min(w.AcceleratedWindow, w.Personal, r.GlobalWindow)
	// A few rotations of full windows fit into the gap, so it does not limit them.
	r.MaxGap = min(max(d.MaxGap, 4*r.GlobalWindow), ring.MaxSpan/2)
	if c.Ring.Global == 0 && c.Ring.Personal == 0 && c.Ring.AcceleratedWindow == 0 {
		r.Tune, r.TuneLong, r.TuneGlobal = ring.DefaultTune, ring.DefaultTuneLong, ring.DefaultTuneGlobal
	} else {
		r.WholeVisit = 1 // the operator's windows count at every visit
	}
	r = r.WithDefaults()
	if c.HasKey() {
		r.Overhead = seal.Overhead
		r.PacketBytes -= seal.Overhead // in a configuration, PacketBytes includes it
	}
	return r
}

// Larger packets that a ring may try, as multiples of the usual length, so that they fill windows.
const (
	// wholePackets fit a frame of 9000 bytes, also when they are sealed and travel over IPv6. Loopback carries them,
	// too.
	wholePackets = 6
	// cutPackets travel in 22 fragments. That is half a slot of the transport, which keeps such a datagram without a
	// copy. 44 fragments are no faster, and one lost fragment loses all.
	cutPackets = 22
)

// largerPackets returns a longer packet length that the ring may try. cut means that the packets may travel in
// fragments. The length is zero if the configuration sets one. With segmentation offload, which segments reports,
// fragments gain nothing.
func largerPackets(c *config.Config, segments bool, usual int) (n int, cut bool) {
	switch {
	case c.Ring.PacketBytes != 0, c.Peering.Mode() == config.TransportBoth: // a test on a stream says nothing about UDP
		return 0, false
	case segments, c.Peering.Mode() == config.TransportTCP: // longer ones would delay the token during TCP's slow start
		return wholePackets * usual, false
	}
	return cutPackets * usual, true
}

var rollCalls = [...]membership.RollCall{
	config.Auto: membership.RollCallAuto, config.On: membership.RollCallOn, config.Off: membership.RollCallOff,
}

// MembershipConfig returns the settings of the membership. Spread has nine timers, and fewer are enough here, because
// gathering has one stage. Missing timers derive from the token timeout. A daemon must start with every file that
// Spread accepts. So if timers of a file do not fit each other here, the intervals become shorter.
func MembershipConfig(c *config.Config) membership.Config {
	t := RingConfig(c).TokenTimeout
	m := membership.Config{TokenTimeout: t, ConsensusTimeout: c.Timers.Gather, CommitTimeout: c.Timers.Form, JoinInterval: c.Timers.Join, ProbeInterval: c.Timers.Lookup}
	d := m.WithDefaults()
	set := c.Timers
	m.FixedTimers = set.AreSet()
	m.AutoVariant = c.AutoVariant() && !c.Ring.Accelerated
	m.Local = set.Profile == config.ProfileLAN
	m.Wide = set.AreMeasured() && c.WideTimers()
	m.RollCall = rollCalls[set.FastExclusion]
	m.JoinInterval = min(d.JoinInterval, d.ConsensusTimeout/4, d.CommitTimeout/2)
	m.ReachTimeout = max(d.ReachTimeout, 3*d.ProbeInterval)
	return m
}

// Check returns the errors with which a daemon would refuse a configuration that package config has accepted. These are
// relations between settings of the protocols, and between settings and the memory of this machine.
func Check(c *config.Config) error {
	m := MembershipConfig(c)
	m.Me = evs.ProcID{Name: "check", Inc: 1}
	return errors.Join(RingConfig(c).Validate(), m.Validate(), checkEtcdLimits(c, goruntime.FindMemory()))
}

// bindAddrs returns the addresses at which daemon d receives datagrams. These are the addresses of --bind, or else the
// interfaces for daemon traffic. Without both, it is the daemon's own address if that is a loopback address, so that
// several daemons can share a host, and loopback if it lists no other daemon. Otherwise the daemon receives at all
// addresses. The main address is the one that the other daemons know.
func bindAddrs(c *config.Config, d config.Daemon) (main netip.AddrPort, also []netip.AddrPort, err error) {
	if isBothVersions(c.Local.Bind) {
		return c.Local.Bind[0], nil, nil
	}
	all := slices.Clone(c.Local.Bind)
	if len(all) == 0 {
		for _, in := range d.Interfaces {
			if in.DaemonTraffic && in.Addr.IsValid() {
				all = append(all, netip.AddrPortFrom(in.Addr, d.Addr.Port()))
			}
		}
		if i := slices.Index(all, d.Addr); i > 0 {
			all[0], all[i] = all[i], all[0]
		}
	}
	// An unspecified address includes the others.
	if i := slices.IndexFunc(all, func(a netip.AddrPort) bool { return a.Addr().IsUnspecified() }); i >= 0 && len(all) > 1 {
		if len(c.Local.Bind) > 0 {
			return main, nil, fmt.Errorf("%w: --bind %v means all addresses; remove it or the other addresses", host.ErrConfig, all[i])
		}
		all = all[i : i+1]
	}
	if len(all) > 0 {
		return all[0], all[1:], nil
	}
	port := d.Addr.Port()
	a := d.Addr.Addr()
	switch {
	case a.IsValid() && a.IsLoopback():
		return d.Addr, nil, nil
	case !a.IsValid() && listsOnlyItself(c, d):
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port), nil, nil
	case a.IsValid() && a.Is6() && !a.Is4In6(), !a.IsValid() && c.Ranked && c.Is6(d.Segment):
		return netip.AddrPortFrom(netip.IPv6Unspecified(), port), nil, nil
	}
	return netip.AddrPortFrom(netip.IPv4Unspecified(), port), nil, nil
}

// listenAddrs returns the TCP addresses for clients. These are the addresses of --listen, or else the interfaces for
// clients. Without both, the daemon listens at a loopback address if only programs of this machine may connect (see
// clientsHere), and otherwise at all addresses.
func listenAddrs(c *config.Config, d config.Daemon) ([]netip.AddrPort, error) {
	if c.Local.Listen != nil && len(c.Local.Listen) == 0 {
		return nil, nil // an embedded daemon without listeners
	}
	var out []netip.AddrPort
	for _, s := range c.Local.Listen {
		if a, err := netip.ParseAddrPort(s); err == nil {
			out = append(out, a)
			continue
		}
		name, port, err := net.SplitHostPort(s)
		if err != nil {
			return nil, fmt.Errorf("%w: listen %q: %w", host.ErrConfig, s, err)
		}
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("%w: listen %q: port %q: use a number from 0 to 65535", host.ErrConfig, s, port)
		}
		if name == "" || name == "*" {
			out = append(out, netip.AddrPortFrom(netip.IPv6Unspecified(), uint16(n)))
			continue
		}
		ips, err := net.LookupIP(name)
		if err != nil {
			return nil, fmt.Errorf("%w: listen %q: %w", host.ErrBind, s, err)
		}
		for _, ip := range ips {
			a, _ := netip.AddrFromSlice(ip)
			out = append(out, netip.AddrPortFrom(a.Unmap(), uint16(n)))
		}
	}
	if len(out) > 0 {
		return out, nil
	}
	port := d.Addr.Port()
	if len(d.Interfaces) > 0 {
		for _, in := range d.Interfaces {
			if in.Client && in.Addr.IsValid() {
				out = append(out, netip.AddrPortFrom(in.Addr, port))
			}
		}
		return out, nil
	}
	if a := clientsHere(c, d); a.IsValid() {
		return []netip.AddrPort{netip.AddrPortFrom(a, port)}, nil
	}
	return []netip.AddrPort{netip.AddrPortFrom(netip.IPv6Unspecified(), port)}, nil
}

// clientsHere returns the loopback address at which daemon d listens for clients. An invalid address means that it
// listens at all addresses. The address of a daemon in a file is for other daemons, and does not restrict clients. A
// loopback address in --bind restricts them, and so does a start without a file. If loopback daemons of one file have
// the same port, each listens at its own address, so that they can run on one machine.
func clientsHere(c *config.Config, d config.Daemon) netip.Addr {
	own := d.Addr.Addr()
	remote := func(a netip.AddrPort) bool { return !a.Addr().IsLoopback() }
	neighbor := func(o config.Daemon) bool {
		return o.Addr != d.Addr && o.Addr.Port() == d.Addr.Port() && o.Addr.Addr().IsLoopback()
	}
	switch bind := c.Local.Bind; {
	case !own.IsLoopback() && len(bind) > 0 && !slices.ContainsFunc(bind, remote):
		return bind[0].Addr()
	case !own.IsLoopback():
		return netip.Addr{}
	case len(bind) > 0 && !slices.ContainsFunc(bind, remote), c.Source == "" || !c.Ranked, slices.ContainsFunc(c.Daemons, neighbor):
		return own
	}
	return netip.Addr{}
}

// clientPort returns the port that clients know: the port of the first TCP listener that has one, or else the port of
// the segment.
func clientPort(listen []netip.AddrPort, segment uint16) uint16 {
	for _, a := range listen {
		if a.Port() != 0 {
			return a.Port()
		}
	}
	return segment
}

// unixPaths returns the paths of the sockets for clients on this host. Clients of the Spread protocol know /tmp/PORT.
// The other socket is in the runtime directory.
func unixPaths(c *config.Config, port uint16) []string {
	name := strconv.Itoa(int(port))
	paths := []string{filepath.Join(os.TempDir(), name)}
	if os.PathSeparator == '/' {
		paths[0] = "/tmp/" + name
	}
	switch {
	case c.Local.RuntimeDir != "":
		paths = append(paths, filepath.Join(c.Local.RuntimeDir, name))
	case os.Getenv("XDG_RUNTIME_DIR") != "":
		paths = append(paths, filepath.Join(os.Getenv("XDG_RUNTIME_DIR"), "evensong", name))
	}
	return paths
}

// groupsOf returns the multicast or broadcast address that saves copies of packets. That is the address of the daemon's
// segment, if the segment has other members. Members of other segments get unicast datagrams, because a multicast
// address can mean something else in another network. The ring tests whether the address reaches all members
// (ring.Config.Group), and finds the members that repeat packets in other segments.
func groupsOf(c *config.Config, self int) []transport.Group {
	s := c.Segments[c.Daemons[self].Segment]
	own := c.Daemons[self].Addr
	isUnicast := s.Kind == config.Unicast || c.Peering.Mode() != config.TransportUDP
	if isUnicast || len(s.Daemons) < 2 || !s.Reaches(own.Addr()) {
		return nil
	}
	g := transport.Group{Addr: s.Addr, Join: true}
	for _, k := range s.Daemons {
		if a := c.Daemons[k].Addr; a.Addr().IsValid() && a != own && s.Reaches(a.Addr()) && !apart(own.Addr(), a.Addr()) {
			g.Members = append(g.Members, a)
		}
	}
	return []transport.Group{g}
}

// sharesHost reports whether another daemon of the segment is on this host, so that multicasts must come back to it.
func sharesHost(c *config.Config, self int) bool {
	return slices.ContainsFunc(c.Segments[c.Daemons[self].Segment].Daemons, func(k int) bool {
		return k != self && c.Daemons[k].Addr.Addr().IsLoopback()
	})
}

// FreePorts returns ports of loopback that no program uses, neither for UDP nor for TCP.
func FreePorts(n int) (ports []uint16, err error) {
	for len(ports) < n {
		c, err := net.ListenPacket("udp4", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("find a free port: %w", err)
		}
		defer c.Close() // at the end, so that all ports differ
		port := c.LocalAddr().(*net.UDPAddr).AddrPort().Port()
		if l, err := net.Listen("tcp4", fmt.Sprint("127.0.0.1:", port)); err == nil {
			l.Close()
			ports = append(ports, port)
		}
	}
	return ports, nil
}

// Loopback returns the configuration of a cluster on this machine. Daemon i has the name name(i), and port i for
// datagrams.
func Loopback(cluster string, ports []uint16, name func(i int) string) config.Config {
	c := config.Config{Cluster: cluster, Ranked: true, Ring: config.Ring{Accelerated: true}}
	for i, port := range ports {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port)
		c.Daemons = append(c.Daemons, config.Daemon{Name: name(i), Addr: addr, Segment: i})
		c.Segments = append(c.Segments, config.Segment{Addr: addr, Kind: config.Unicast, Daemons: []int{i}})
	}
	return c
}

// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/ping"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/node"
	"evensong/internal/proto/packet"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/statedir"
	"evensong/internal/server/transport"
)

const (
	// A daemon that lacks a voter or the data looks up the names of its peers every findFirst, on which
	// node.SearchTime relies. One that is only alone doubles that time up to findAlone. Otherwise it is findTogether.
	findFirst    = time.Second
	findAlone    = 10 * time.Second
	findTogether = time.Minute
	// findTimeout limits one look-up. After that, the name keeps its addresses.
	findTimeout = 5 * time.Second
	// findWarn is the time between two warnings about a name that the resolver does not find.
	findWarn = 10 * time.Minute
)

// PeerName is a host name of other daemons. It can stand for any number of them, and for others later.
type PeerName struct {
	Host string
	Port uint16
	// Sought means that the name was looked up before the start, and stood for Addrs. If that was empty, there was a
	// warning.
	Sought bool
	Addrs  []netip.Addr
	// Others are the addresses of that answer that a daemon of a file does not use. Its host's programs may.
	Others []netip.Addr
	// IPVersion, 4 or 6, is the only kind of address that the name stands for. Zero: both.
	IPVersion int
	// Daemon is the name of the daemon at this host. Empty: unknown.
	Daemon string
}

// Peers are the other daemons, by address and by name. While the daemon runs, a goroutine looks up the names, one after
// the other, and passes the addresses to the loop.
type Peers struct {
	Fixed    []netip.AddrPort // peers with an address
	Names    []PeerName
	Written  []netip.Addr                 // of all daemons and their interfaces, except those of Names
	Own      netip.Addr                   // of this daemon in the configuration; may be invalid
	AreHints bool                         // see config.Config.ExpectsPeers
	Resolver config.Resolver              // nil: the resolver of the system
	Here     func() ([]netip.Addr, error) // the addresses of this machine; nil: asks the system
}

// peersOf returns the other daemons of a configuration, by address or by host name. A host name in a file stands for
// one address.
func peersOf(c *config.Config, self int) (p Peers) {
	p.Own = c.Daemons[self].Addr.Addr()
	p.Written, p.AreHints = writtenAddrs(c), !c.ExpectsPeers()
	for i, d := range c.Daemons {
		switch {
		case i == self, neverMeet(c, self, i), d.Addr == c.Peering.Advertise && d.Addr.IsValid():
		case c.ByName(i):
			p.Names = append(p.Names, PeerName{Host: d.Host, Port: d.Addr.Port(), Sought: true, Addrs: d.Addrs, Daemon: d.Name})
		case d.Host != "":
			p.Names = append(p.Names, PeerName{Host: d.Host, Port: d.Addr.Port(), Sought: true, Daemon: d.Name,
				Addrs: config.Usable([]netip.Addr{d.Addr.Addr()}), Others: d.Answer, IPVersion: c.IPVersion})
		case d.Addr.Addr().IsValid():
			p.Fixed = append(p.Fixed, d.Addr)
		}
	}
	return p
}

// neverMeet reports whether daemon i of a file can never be in one ring with self: it is another name for the address
// of self, or a loopback address lies between them. A DNS answer proves neither, because the next one can differ.
func neverMeet(c *config.Config, self, i int) bool {
	own, other := cmp.Or(c.Peering.Advertise, c.Daemons[self].Addr), c.Daemons[i].Addr
	isDuplicateAnswer := own == other && !own.Addr().IsLoopback()
	isRemoteAnswer := c.Daemons[i].IsLookedUp() && !other.Addr().IsLoopback()
	if isDuplicateAnswer || isRemoteAnswer {
		return false
	}
	return i != self && c.Ranked && own.Addr().IsValid() && own == other || apart(own.Addr(), other.Addr())
}

// isOwnPeer reports whether peer i is daemon self, which binds all addresses of this machine. All daemons can get the
// same list of peers.
func isOwnPeer(c *config.Config, self, i int) bool {
	own := c.Daemons[self].Addr
	peer := c.Daemons[i].Addr
	bindsAll := !slices.ContainsFunc(c.Local.Bind, func(a netip.AddrPort) bool { return !a.Addr().IsUnspecified() })
	if peer.IsValid() && peer == c.Peering.Advertise {
		return true
	}
	if c.Ranked || !bindsAll || own.Port() != peer.Port() {
		return false
	}
	here, _ := config.ThisHost() // without its addresses, each peer counts as another daemon
	return slices.Contains(here.Addrs, peer.Addr().Unmap())
}

// listsOnlyItself reports whether daemon d would refuse each daemon beyond loopback. A cluster can have grown without a
// change of its settings, so the voters in the state directory count.
func listsOnlyItself(c *config.Config, d config.Daemon) bool {
	if !c.AdmitsOnlyListed() || len(c.Daemons) > 1 || d.Host != "" || len(c.NamedMembers()) > 1 {
		return false
	}
	if c.Local.StateDir == "" {
		return true
	}
	known, err := statedir.ReadVoters(c.Local.StateDir)
	isOther := func(h packet.NameHash) bool { return h != packet.HashName(d.Name) }
	return err == nil && !slices.ContainsFunc(known.Past, isOther)
}

// apart reports whether daemons at a and b can never reach each other, because one of the addresses is a loopback
// address.
func apart(a, b netip.Addr) bool {
	return a.IsValid() && b.IsValid() && a.IsLoopback() != b.IsLoopback()
}

// peerDigest identifies the peers of daemon self as its operator has written them, in any order. Without peers,
// it is zero.
func peerDigest(c *config.Config, self int) uint64 {
	var peers []string
	for i, d := range c.Daemons {
		if i != self {
			peers = append(peers, fmt.Sprint(cmp.Or(d.Host, d.Addr.Addr().String()), " ", d.Addr.Port()))
		}
	}
	if len(peers) == 0 {
		return 0
	}
	slices.Sort(peers)
	sum := sha256.Sum256([]byte(strings.Join(peers, "\n")))
	return binary.BigEndian.Uint64(sum[:])
}

// peerName is a name with its known addresses.
type peerName struct {
	daemon      string // empty: unknown
	host        string
	port        uint16
	kind        string           // of addresses, for the resolver: ip, ip4, ip6
	answer      []netip.Addr     // of the last successful look-up
	found       []netip.AddrPort // sorted
	first       bool             // the last look-up has found the first addresses
	sought      bool             // it was looked up before the start
	warned      bool
	isForDialer bool      // the resolver does not know it, so found has its key
	warnAt      time.Time // time of the next warning, after the first one
}

// isWarningDue reports whether the log may get a warning about the name, and then starts the pause until the next one.
func (n *peerName) isWarningDue(now time.Time) bool {
	if n.warned && now.Before(n.warnAt) {
		return false
	}
	n.warned = true
	n.warnAt = now.Add(findWarn)
	return true
}

// finder looks up the names of peers.
type finder struct {
	own      netip.Addr
	listed   *transport.Listed // gets the addresses by which other daemons know this one; may be nil
	fixed    []netip.AddrPort
	names    []*peerName
	bind     []netip.AddrPort // of this daemon, the main one first
	resolver config.Resolver
	here     func() ([]netip.Addr, error)
	log      *slog.Logger
	reader   advice.Reader // of the log
	next     chan *Peers   // peers of a new configuration, for run
	areHints bool
	isQuiet  bool // the daemon needs no peer, so a name that has gone is no fault
	// keyOf, if not nil, returns the address for a host name that only the program's dialer knows.
	keyOf func(host string) (key netip.AddrPort, isOwn bool)
	found func() // run calls it after the first address of a host; may be nil

	written   []netip.Addr
	setHosts  func(context.Context, []netip.Addr) // may be nil
	toldHosts []netip.Addr
}

// newFinder returns a finder that begins with the addresses from before the start.
func newFinder(p *Peers, bind []netip.AddrPort, log *slog.Logger) *finder {
	f := &finder{bind: bind, resolver: p.Resolver, here: p.Here, log: log, next: make(chan *Peers, 1)}
	if f.resolver == nil {
		f.resolver = net.DefaultResolver
	}
	if f.here == nil {
		f.here = func() ([]netip.Addr, error) {
			h, err := config.ThisHost()
			return h.Addrs, err
		}
	}
	f.take(p)
	return f
}

// take replaces the peers. Names that stay keep their addresses.
func (f *finder) take(p *Peers) {
	old := f.names
	f.own, f.areHints = p.Own, p.AreHints
	f.written, f.toldHosts = p.Written, nil
	f.fixed, f.names = p.Fixed, nil
	if len(p.Names) == 0 {
		return
	}
	here, _ := f.here() // without them, the machine recognizes its own datagrams
	for _, n := range p.Names {
		if i := slices.IndexFunc(old, func(o *peerName) bool { return o.host == n.Host && o.port == n.Port && o.daemon == n.Daemon }); i >= 0 {
			f.names = append(f.names, old[i])
			continue
		}
		f.names = append(f.names, &peerName{
			daemon: n.Daemon, host: n.Host, port: n.Port, kind: [...]string{0: "ip", 4: "ip4", 6: "ip6"}[n.IPVersion], found: peersAt(n.Addrs, n.Port, f.bind, here), sought: n.Sought,
			warned: n.Sought && len(n.Addrs) == 0, warnAt: time.Now().Add(findWarn), answer: config.Usable(slices.Concat(n.Addrs, n.Others)),
		})
	}
}

// replace gives run the peers of another configuration. It must not be called concurrently.
func (f *finder) replace(p *Peers) {
	select {
	case <-f.next:
	default:
	}
	f.next <- p
}

// peersAt returns the addresses of a name at which other daemons can be. The daemon is bound to bind, whose first
// address is the main one. So it must be able to send to these addresses, and they are not its own. here are the
// addresses of its machine.
func peersAt(addrs []netip.Addr, port uint16, bind []netip.AddrPort, here []netip.Addr) (out []netip.AddrPort) {
	reach := reachable(config.Usable(addrs), bind)
	if routed := ofVersions(reach, here); len(routed) > 0 {
		reach = routed
	}
	for _, a := range config.PreferIPv4(reach) {
		if peer := netip.AddrPortFrom(a, port); !isOwn(peer, bind, here) {
			out = append(out, peer)
		}
	}
	slices.SortFunc(out, netip.AddrPort.Compare)
	return out
}

// isOwn reports whether a daemon that is bound to bind receives at an address. here are the addresses of its machine.
func isOwn(at netip.AddrPort, bind []netip.AddrPort, here []netip.Addr) bool {
	a := at.Addr()
	isHere := a.IsLoopback() || slices.Contains(here, a.WithZone("")) || slices.Contains(here, a)
	return slices.ContainsFunc(bind, func(b netip.AddrPort) bool {
		return b == at || (b.Addr().IsUnspecified() && isHere && b.Port() == at.Port())
	})
}

// publish gives the transport the addresses by which other daemons may know this one. All daemons can have the same
// list of peers, so these are the peers at this daemon's port. The transport ignores those of other machines.
func (f *finder) publish() {
	var addrs []netip.Addr
	if f.own.IsValid() {
		addrs = append(addrs, f.own)
	}
	port := f.bind[0].Port()
	for _, peer := range f.fixed {
		if peer.Port() == port {
			addrs = append(addrs, peer.Addr())
		}
	}
	for _, n := range f.names {
		if n.port == port && n.daemon == "" {
			sorted := slices.SortedFunc(slices.Values(n.answer), netip.Addr.Compare) // resolvers rotate their answers
			addrs = append(addrs, sorted...)
		}
	}
	f.listed.Set(addrs)
}

// peers returns all known addresses of other daemons, at most as many as a cluster can have daemons.
func (f *finder) peers() []netip.AddrPort {
	var here []netip.Addr
	if len(f.fixed) > 0 {
		here, _ = f.here() // without them, this daemon counts as one of its peers
	}
	out := slices.DeleteFunc(slices.Clone(f.fixed), func(a netip.AddrPort) bool { return isOwn(a, f.bind, here) })
	for _, n := range f.names {
		for _, a := range n.found {
			if !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	return out[:min(len(out), packet.MaxProcs)]
}

// unresolved returns the names for which the resolver has found no address yet.
func (f *finder) unresolved() (hosts []string) {
	for _, n := range f.names {
		if len(n.answer) == 0 && !n.isForDialer {
			hosts = append(hosts, n.host)
		}
	}
	return hosts
}

// daemonsAt finds the hosts of the named daemons: a daemon runs at the only host that has its name.
func (f *finder) daemonsAt(named []string) map[string]string {
	var hosts []string
	for _, n := range f.names {
		hosts = append(hosts, n.host)
	}
	at := map[string]string{}
	for _, name := range named {
		i, _ := config.FindName(hosts, name) // the error lists several matches
		if i >= 0 {
			at[hosts[i]] = name
		}
	}
	for _, n := range f.names {
		if n.daemon != "" {
			at[n.host] = n.daemon
		}
	}
	return at
}

// targets returns the addresses of all names, with the names of their daemons. Hints have no such names.
func (f *finder) targets() (out []ping.Target) {
	if f.areHints {
		for _, a := range f.peers() {
			out = append(out, ping.Target{Addr: a})
		}
		return out
	}
	for _, n := range f.names {
		for _, a := range n.found {
			out = append(out, ping.Target{Name: n.daemon, Addr: a})
		}
	}
	return out[:min(len(out), packet.MaxProcs)]
}

// find looks up the names, except those of some daemons. If the resolver does not find one, it keeps its addresses: its
// daemons may still run.
func (f *finder) find(ctx context.Context, now time.Time, except ...string) {
	here, _ := f.here()
	for _, n := range f.names {
		n.first = false
		if n.daemon != "" && slices.Contains(except, n.daemon) {
			continue
		}
		within, cancel := context.WithTimeout(ctx, findTimeout)
		addrs, err := f.resolver.LookupNetIP(within, n.kind, n.host)
		cancel()
		if ctx.Err() != nil {
			return
		}
		addrs = config.Usable(addrs)
		if err == nil && len(addrs) == 0 {
			err = errors.New("no usable address")
		}
		isUnusable := err != nil || len(reachable(addrs, f.bind)) == 0
		if n.isForDialer = f.keyOf != nil && len(n.answer) == 0 && isUnusable; n.isForDialer {
			if key, isOwn := f.keyOf(fmt.Sprintf("%s:%d", strings.ToLower(n.host), n.port)); !isOwn {
				n.found = []netip.AddrPort{key}
			}
			continue
		}
		if err != nil {
			if !f.isQuiet && n.isWarningDue(now) {
				f.log.Warn("peers: cannot resolve a host name; the daemon will try again", "peer", n.host,
					"reason", err.Error(), "kept", len(n.found))
			}
			continue
		}
		n.answer = addrs
		why := f.whyUnusable(addrs, here)
		if why != "" && n.isWarningDue(now) {
			f.warnUnusable(n.host, why)
		}
		if found := peersAt(addrs, n.port, f.bind, here); !slices.Equal(found, n.found) {
			n.first = len(n.found) == 0
			n.found = found
			f.log.Info("peers: a host name has new addresses", "peer", n.host, "address", fmt.Sprint(found))
		}
	}
}

// A search says how urgently a daemon needs the addresses of its peers.
type search struct {
	isAlone   bool
	lacksData bool     // it lacks a voter or the data, or refuses a daemon that DNS may list by now
	members   []string // of its ring
}

// run looks up names until ctx ends. set passes the known addresses to the loop.
func (f *finder) run(ctx context.Context, set func(context.Context, []netip.AddrPort) (search, error)) {
	wait, backoff, last := findFirst, findFirst, time.Now()
	if slices.ContainsFunc(f.names, func(n *peerName) bool { return !n.sought }) {
		wait, last = 0, time.Time{}
	}
	f.tellHosts(ctx)
	for {
		var due <-chan time.Time
		if len(f.names) > 0 || f.listed != nil {
			due = time.After(wait)
		}
		select {
		case <-ctx.Done():
			return
		case p := <-f.next:
			f.take(p)
			f.checkFixed()
			f.tellHosts(ctx)
			wait, backoff, last = 0, findFirst, time.Time{} // the configuration may have newer addresses
			continue
		case <-due:
		}
		if len(f.names) == 0 {
			f.publish()
			f.tellHosts(ctx)
			wait = findAlone
			continue
		}
		wait = findFirst
		s, err := set(ctx, f.peers()) // a reload may have changed them
		if err != nil {
			return
		}
		isMissing := !f.areHints && slices.ContainsFunc(f.names, func(n *peerName) bool { return len(n.found) == 0 })
		f.isQuiet = f.areHints && !s.lacksData
		switch age := time.Since(last); {
		case age >= findTogether, age >= backoff && !f.isQuiet && (s.isAlone || isMissing):
			f.find(ctx, time.Now())
			if !last.IsZero() {
				backoff = min(2*backoff, findAlone)
			}
			last = time.Now()
		case s.lacksData:
			f.find(ctx, time.Now(), s.members...)
		default:
			continue
		}
		if _, err = set(ctx, f.peers()); err != nil {
			return
		}
		if f.found != nil && slices.ContainsFunc(f.names, func(n *peerName) bool { return n.first }) {
			f.found()
		}
		f.publish()
		f.tellHosts(ctx)
	}
}

// setPeers gives the machine the addresses of other daemons. The finder's goroutine calls it.
func (d *Daemon) setPeers(ctx context.Context, peers []netip.AddrPort) (s search, err error) {
	var refused error
	found := d.finder.targets()
	unresolved := d.finder.unresolved()
	dialed := map[netip.AddrPort]string{}
	for _, n := range d.finder.names {
		if n.isForDialer && len(n.found) > 0 {
			dialed[n.found[0]] = n.host
		}
	}
	err = d.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
		_, refused = m.SetPeers(now, peers, fx)
		m.SetUnresolved(unresolved, dialed)
		d.SetFound(found)
		s.lacksData = host.LacksData(m) || len(m.Unlisted(now)) > 0
		s.isAlone = host.Searching(m)
		if conf := m.Configuration(); conf != nil {
			s.members = host.Names(conf.Members)
		}
	})
	if refused != nil {
		d.Config().Logger.Error("peers: cannot use the new addresses of other daemons", "reason", refused.Error())
	}
	return s, err
}

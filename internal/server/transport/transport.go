// SPDX-License-Identifier: Apache-2.0

// Package transport moves datagrams between daemons. It knows addresses and bytes, not their contents.
//
// There are three implementations. Batch (Linux) owns raw non-blocking sockets, and moves a batch of datagrams with one
// system call. Its caller waits for readiness itself, so that one thread can wait for datagrams and clients together.
// Portable uses the net package, for other systems; its caller reads each Source in a goroutine of its own. Mem is a
// network inside the process for tests.
//
// All of them perform packet.Sends in the given order. Protocols rely on this: the accelerated ring sends its token
// before its last data packets. Only consecutive Sends to the same addresses may be combined: each address gets them in
// order, and one address after the other. No transport blocks the sender for longer than a moment. Instead it drops and
// counts a datagram for which there is no buffer space, and the protocol above repairs the loss like any other.
//
// A group address is one of IP multicast or broadcast. If it is configured, one datagram carries a Send to the whole
// ring to all members that the group reaches. All other datagrams are unicast, which works in every network.
//
// A Send that must stay Whole tests whether its path carries datagrams of that length. Batch makes the kernel refuse it
// if the interface is too small, and forbids routers to fragment it. Portable does not send it, because systems have no
// common option for this. Mem carries all lengths whole.
package transport

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/packet"
)

// DefaultBufferBytes is the requested size of each socket's receive buffer. A whole window of packets may
// arrive while the daemon is busy with clients. If the kernel cannot hold them, the lost ones must be retransmitted.
const DefaultBufferBytes = 4 << 20

// Config says where a transport receives and which groups it may use.
type Config struct {
	// Bind is the address and port of the socket. Port zero lets the system choose. The unspecified IPv6 address
	// also serves IPv4. A specific address is also the source of all that is sent.
	Bind netip.AddrPort
	// AddIPv6 adds a socket for all IPv6 addresses, at the port of Bind, which must be the unspecified IPv4 address. If
	// the system refuses that socket, the transport has only IPv4. The transport uses two sockets, because few systems
	// support IPv4 multicast and broadcast on a dual-stack socket.
	AddIPv6 bool
	// Listed, if not nil, has the preferred source addresses for a Bind that is unspecified.
	Listed *Listed
	// Also has further addresses of a host in several networks. The transport receives at each. It sends from the
	// address in the receiver's network, or else from Bind. All addresses must be specific, then also Bind.
	Also []netip.AddrPort
	// Path is how the transport exchanges datagrams with the kernel. Zero selects the best way that the kernel
	// supports.
	Path Path
	// BufferBytes is wanted for the receive buffers; the kernel may grant less. Zero means DefaultBufferBytes.
	BufferBytes int
	// Groups are the multicast or broadcast addresses that reach several daemons at once. None means unicast only. One
	// that the system refuses is not used (Stats.GroupError).
	Groups []Group
	// Interface names the network interface that multicast uses. Empty leaves it to Bind's address or, if that is
	// unspecified, to the system.
	Interface string
	// Loop lets multicast datagrams come back to this host. It is needed only where several daemons share a host; a
	// daemon then gets its own datagrams, too, and must ignore them.
	Loop bool
	// Loss is the share of received datagrams that the transport drops at random, as if the network had lost them, for
	// tests and benchmarks. At least 0, the default, and below 1.
	Loss float64
}

// A Path is a way of datagrams into the kernel and out of it.
type Path uint8

const (
	// PathAuto takes the first of the others that works here, and another one where a route refuses it later.
	PathAuto Path = iota
	// PathSegment passes runs of equally long datagrams as one (UDP_SEGMENT, UDP_GRO), and many runs with one system
	// call. It is an error if the kernel does not support it. Routes may still refuse runs.
	PathSegment
	// PathBatch moves many datagrams with one system call (sendmmsg, recvmmsg). It is an error if the system has no
	// such call.
	PathBatch
	// PathSingle moves one datagram with a system call.
	PathSingle
)

var pathNames = [...]string{"auto", "segment", "batch", "single"}

// String returns the name in configurations.
func (p Path) String() string {
	if int(p) < len(pathNames) {
		return pathNames[p]
	}
	return "unknown path"
}

// ParsePath is the path of a name.
func ParsePath(name string) (Path, bool) {
	i := slices.Index(pathNames[:], name)
	return Path(max(i, 0)), i >= 0
}

// ErrPath means that the system does not support the requested Path.
var ErrPath = errors.New("the operating system does not support this datagram path")

// Group is one address that reaches several daemons.
type Group struct {
	// Addr is an IP multicast address, or the broadcast address of a network, with the port its members listen on.
	Addr netip.AddrPort
	// Members are the addresses that a datagram to Addr reaches. A group that is joined may have none yet.
	Members []netip.AddrPort
	// Join says that this daemon is itself a member and listens on Addr.
	Join bool
}

// Validate returns all that is wrong with c at once, or nil.
func (c Config) Validate() error {
	var errs []error
	if !c.Bind.Addr().IsValid() {
		errs = append(errs, errors.New("bind: no address"))
	}
	if c.Bind.Addr().IsMulticast() {
		errs = append(errs, fmt.Errorf("bind %v: a multicast address is not a local address", c.Bind))
	}
	if len(c.Also) > 0 && c.Bind.Addr().IsUnspecified() {
		errs = append(errs, fmt.Errorf("bind %v receives on all addresses; remove the other addresses", c.Bind))
	}
	if c.AddIPv6 && c.Bind.Addr() != netip.IPv4Unspecified() {
		errs = append(errs, fmt.Errorf("bind %v: only a socket for all IPv4 addresses can have one for IPv6", c.Bind))
	}
	for i, a := range c.Also {
		switch {
		case !a.Addr().IsValid() || a.Addr().IsUnspecified() || a.Addr().IsMulticast():
			errs = append(errs, fmt.Errorf("bind %v: with several addresses, each must be an address of this machine", a))
		case a.Addr().Is4() != c.Bind.Addr().Is4():
			errs = append(errs, fmt.Errorf("bind %v: its IP version differs from that of %v", a, c.Bind))
		case a == c.Bind || slices.Contains(c.Also[:i], a):
			errs = append(errs, fmt.Errorf("bind %v: listed twice", a))
		}
	}
	if c.BufferBytes < 0 {
		errs = append(errs, fmt.Errorf("buffer of %d bytes: must not be negative", c.BufferBytes))
	}
	if !(c.Loss >= 0 && c.Loss < 1) {
		errs = append(errs, fmt.Errorf("loss of %v: must be at least 0 and below 1", c.Loss))
	}
	return errors.Join(append(errs, c.checkGroups()...)...)
}

func (c Config) checkGroups() (errs []error) {
	for _, g := range c.Groups {
		switch {
		case !g.Addr.IsValid() || g.Addr.Port() == 0:
			errs = append(errs, fmt.Errorf("group %v: the address or the port is missing", g.Addr))
		case c.Bind.Addr().IsValid() && g.Addr.Addr().Is4() != c.Bind.Addr().Is4():
			errs = append(errs, fmt.Errorf("group %v: its IP version differs from that of %v", g.Addr, c.Bind))
		case g.Addr.Addr().Is6() && !g.Addr.Addr().IsMulticast():
			errs = append(errs, fmt.Errorf("group %v: not a multicast address, and IPv6 has no broadcast", g.Addr))
		}
		if len(g.Members) == 0 && !g.Join {
			errs = append(errs, fmt.Errorf("group %v: no members", g.Addr))
		}
	}
	return errs
}

// Addrs returns the addresses at which the transport receives, the main one first.
func (c Config) Addrs() []netip.AddrPort {
	all := append([]netip.AddrPort{c.Bind}, c.Also...)
	if c.AddIPv6 {
		all = append(all, anyIPv6(c.Bind.Port()))
	}
	return all
}

func anyIPv6(port uint16) netip.AddrPort { return netip.AddrPortFrom(netip.IPv6Unspecified(), port) }

// isIPv6 reports whether a datagram to a needs IPv6.
func isIPv6(a netip.Addr) bool { return a.Is6() && !a.Is4In6() }

// WantedBuffer returns the size in bytes that the transport requests for each receive buffer.
func (c Config) WantedBuffer() int { return cmp.Or(c.BufferBytes, DefaultBufferBytes) }

// multicastTTL keeps a multicast datagram on its own network.
const multicastTTL = 1

// joinsOnMain reports whether the main socket, bound to local, receives datagrams to g once it has joined. A second
// socket on that port would then take some of them.
func (c Config) joinsOnMain(g Group, local netip.AddrPort) bool {
	return local.Addr().IsUnspecified() && g.Addr.Port() == local.Port()
}

// Stats counts a transport's datagrams. Any goroutine may read it; only the transport writes.
type Stats struct {
	DatagramsIn, DatagramsOut atomic.Uint64
	BytesIn, BytesOut         atomic.Uint64
	// ReceiveCalls and SendCalls are system calls, so DatagramsIn/ReceiveCalls is the batch.
	ReceiveCalls, SendCalls atomic.Uint64
	// GroupSends is how many datagrams went to a group address in place of several unicasts.
	GroupSends atomic.Uint64
	// RunsOut counts messages to the kernel with several datagrams, RunDatagramsOut their datagrams. RunsIn and
	// RunDatagramsIn count the same for received ones. RunsRefused counts runs that the kernel refused, whose datagrams
	// were then sent one by one.
	RunsOut, RunDatagramsOut, RunsIn, RunDatagramsIn, RunsRefused atomic.Uint64
	// DropsFull counts datagrams not sent for lack of buffer space. DropsError counts those that the kernel refused for
	// another reason, and DropsTruncated received ones longer than MaxDatagram.
	// DropsInjected counts those of DatagramsIn that Config.Loss dropped. A datagram that must stay Whole and is too
	// long for its path is in no counter: the refusal is its result.
	DropsFull, DropsError, DropsTruncated, DropsInjected atomic.Uint64
	// DropsReceive counts datagrams that the system dropped because the receive buffer was full. Batch.CountDrops
	// updates it.
	DropsReceive atomic.Uint64
	// ReceiveBuffer and SendBuffer are twice the granted bytes, as Linux reports them; zero where unknown.
	ReceiveBuffer, SendBuffer atomic.Int64

	path        atomic.Uint32
	lastError   atomic.Pointer[error]
	lastRefusal atomic.Pointer[error]
	group       atomic.Pointer[error]
}

// GroupError is why a group of the configuration cannot be used, so that each member gets a copy; nil if all can.
func (s *Stats) GroupError() error { return loadError(&s.group) }

// Path is the one in use, never PathAuto once the transport is open.
func (s *Stats) Path() Path { return Path(s.path.Load()) }

// LastRefusal is the most recent reason for a RunsRefused, or nil.
func (s *Stats) LastRefusal() error { return loadError(&s.lastRefusal) }

// LastError is the most recent reason for a DropsError, or nil.
func (s *Stats) LastError() error { return loadError(&s.lastError) }

func loadError(p *atomic.Pointer[error]) error {
	if e := p.Load(); e != nil {
		return *e
	}
	return nil
}

func (s *Stats) dropError(err error) {
	s.DropsError.Add(1)
	s.lastError.Store(&err)
}

// Datagram is one received packet. Bytes is borrowed and writable until the next receive of the same transport. If Room
// is not nil, it is the buffer that holds Bytes. The receiving goroutine, and no other, may retain it to keep Bytes.
// The capacity of Bytes contains no other datagram's memory.
type Datagram struct {
	From    netip.AddrPort
	Bytes   []byte
	Room    *buf.Buffer
	Arrived int64 // when it reached the host, in Unix nanoseconds; zero: unknown
}

// Conn is a transport for blocking receivers. Only one goroutine at a time may call Send; all other methods may be
// called at any time.
type Conn interface {
	// Send sends each datagram to each of its addresses, in order. It drops and counts datagrams that cannot be sent at
	// once. It does not send those that must stay Whole and cannot.
	Send([]packet.Send)
	// Sources are the independent places to receive from, each to be read by one goroutine.
	Sources() []Source
	// LocalAddr is the bound address, with the real port.
	LocalAddr() netip.AddrPort
	Stats() *Stats
	// Close ends every Receive with net.ErrClosed.
	Close() error
}

// Source is one place to receive from.
type Source interface {
	// Receive waits for a datagram and copies it into b, which should hold packet.MaxDatagram bytes.
	Receive(b []byte) (int, netip.AddrPort, error)
}

// homes selects the local address from which a datagram is sent. It has the networks of the addresses, in their order,
// the main one first. It is nil if there is only one address. It caches its answers, and is not safe for concurrent
// use.
type homes struct {
	nets  []netip.Prefix // by socket: the network of its address; invalid if the system does not say
	known map[netip.Addr]int
}

// maxHomes bounds what homes remembers; it forgets all when full.
const maxHomes = 1024

// newHomes finds out the networks of the addresses of c.
func newHomes(c Config) (*homes, error) {
	if len(c.Also) == 0 {
		return nil, nil
	}
	list, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("find the networks of %v and %v: %w", c.Bind, c.Also, err)
	}
	h := &homes{known: map[netip.Addr]int{}}
	for _, b := range c.Addrs() {
		var network netip.Prefix
		for _, a := range list {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr() == b.Addr().WithZone("") {
				network = p.Masked()
			}
		}
		h.nets = append(h.nets, network)
	}
	return h, nil
}

// from is the index of the socket that sends to a: 0 for the main one.
func (h *homes) from(a netip.Addr) int {
	if h == nil {
		return 0
	}
	a = a.WithZone("")
	i, ok := h.known[a]
	if !ok {
		i = max(slices.IndexFunc(h.nets, func(p netip.Prefix) bool { return p.IsValid() && p.Contains(a) }), 0)
		if len(h.known) >= maxHomes {
			clear(h.known)
		}
		h.known[a] = i
	}
	return i
}

// planner selects the addresses of a Send. It caches its last answer, because nearly all ring Sends of one
// configuration have the same members. Not safe for concurrent use.
type planner struct {
	groups []Group
	last   []netip.AddrPort // To of the remembered answer
	answer []netip.AddrPort
	nGroup int // how many of answer are groups
}

// join calls prepare for each group of cfg, and uses those that the system accepts. The interface may be nil.
func (p *planner) join(cfg Config, stats *Stats, prepare func(Config, Group, *net.Interface) error) error {
	if len(cfg.Groups) == 0 {
		return nil
	}
	ifi, err := multicastInterface(cfg)
	if err != nil {
		return err
	}
	for _, g := range cfg.Groups {
		if err := prepare(cfg, g, ifi); err != nil {
			stats.group.Store(&err)
		} else {
			p.groups = append(p.groups, g)
		}
	}
	return nil
}

// destinations returns the addresses for s. A group replaces its members if it reaches at least two of them; for one,
// unicast works in more networks. The result is borrowed until the next call. The second result is the number of
// groups, which come first.
func (p *planner) destinations(s *packet.Send) ([]netip.AddrPort, int) {
	if !s.Ring || len(p.groups) == 0 || len(s.To) < 2 {
		return s.To, 0
	}
	if slices.Equal(s.To, p.last) {
		return p.answer, p.nGroup
	}
	p.last = append(p.last[:0], s.To...)
	p.answer, p.nGroup = p.answer[:0], 0
	rest := slices.Clone(s.To)
	for _, g := range p.groups {
		reached := func(a netip.AddrPort) bool { return slices.Contains(g.Members, a) }
		n := 0
		for _, a := range rest {
			if reached(a) {
				n++
			}
		}
		if n >= 2 {
			p.answer = append(p.answer, g.Addr)
			p.nGroup++
			rest = slices.DeleteFunc(rest, reached)
		}
	}
	p.answer = append(p.answer, rest...)
	return p.answer, p.nGroup
}

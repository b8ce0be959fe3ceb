// SPDX-License-Identifier: Apache-2.0

package config

import (
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/advice"
	"evensong/internal/server/seal"
)

const (
	// DefaultPort is the port of a segment that names none, and where clients look for a daemon.
	DefaultPort = 4803
	// MaxDaemons bounds the daemons of one configuration and of one segment. More is an error.
	MaxDaemons = 128
	// MaxInterfaces bounds the addresses of one interface stanza. More is an error.
	MaxInterfaces = 10
	// OriginalSegments is how many segments Spread accepts. More is a warning: here the only bound is
	// MaxDaemons, because one segment per daemon is how a cluster works without multicast.
	OriginalSegments = 20
	// MaxFileSize bounds a configuration file in bytes. The largest sensible one is some ten kilobytes.
	MaxFileSize = 256 << 10
	// MaxClusterName bounds the name of a cluster in bytes, so that Facts stay below 1 KiB.
	MaxClusterName = 63
)

// Config is a checked configuration.
type Config struct {
	// Source is the file it was read from; empty without a file. Chosen says in words why that one, or why none.
	Source, Chosen string
	// Cluster separates clusters that can hear each other. Empty is a name like any other; a file has none.
	Cluster string
	// Daemons of the cluster, in the order of the file. Without a file, this daemon comes first and its peers follow.
	Daemons []Daemon
	// Segments in the order of the file. Without a file every daemon is a Unicast segment of its own.
	Segments []Segment
	// Ranked says that the order of Daemons is the order of the ring (they come from a file). Otherwise all daemons
	// have rank zero and the ring is ordered by name.
	Ranked bool
	// IPVersion, 4 or 6, is the only kind of address that host names stand for. Zero: IPv4, or IPv6 if a name has no
	// other.
	IPVersion int
	// Wide means that the first daemons of the segments are not in one network (/16 for IPv4, /48 for IPv6). The daemon
	// then announces the timers of a wide-area network. It is known once all addresses are (after Resolve).
	Wide bool

	// Primary is the rule by which a configuration of daemons is primary: PrimaryMajority, or PrimaryNone. Empty:
	// PrimaryNone.
	Primary string
	// VoterNames are the names of all daemons, as written, if Daemons lacks them. Otherwise it is nil. An embedded
	// daemon knows its peers by address only.
	VoterNames []string

	Data     Data
	Local    Local
	Ring     Ring
	Timers   Timers
	Sessions Sessions
	Log      Log
	Auth     Auth
	TLS      TLS
	Peering  Peering
	Admin    Admin
	Etcd     Etcd

	// Embedded says that the settings come from the fields of a daemon.Config.
	Embedded bool
	// Reader chooses the wording of the daemon's log, of its answers to operators, and of the texts for its clients.
	Reader advice.Reader

	// Certificate is what TLS comes to, with its files read; nil without TLS, and before Read or LoadTLS.
	Certificate *Certificate

	// Access is what Auth comes to, with its files read; nil before Read or LoadAccess.
	Access *Access
	// Keys has the content of Local.KeyFile, or an embedded daemon's key; nil without one, and before Read or LoadKeys.
	Keys *seal.Keys

	// DangerousMonitor permits the operator's commands that disturb service: partitions, windows, terminate. Default
	// false.
	DangerousMonitor bool

	// Warnings holds the warnings and notices of a configuration without errors, in the order of the file.
	Warnings []Problem

	origins    map[string]Origin
	overridden map[string]string // the values in the file that flags and variables replace, by key
	where      places
	sought     bool // Resolve has looked up host names; it has not found those without an address
}

// The rules for primary configurations.
const (
	// PrimaryMajority: more than half of the daemons of the list.
	PrimaryMajority = "majority"
	// PrimaryNone: no configuration is said to be primary.
	PrimaryNone = "none"
)

// Voters returns the names of the daemons that are counted: a primary configuration has more than half of them. With
// nil, daemons call no configuration primary.
func (c *Config) Voters() []string {
	switch {
	case c.Primary != PrimaryMajority:
		return nil
	case c.VoterNames != nil:
		return shortNames(c.VoterNames)
	}
	return c.Names()
}

// Rank returns the place of daemon i in the ring, which is the same on all daemons: its index, or zero without a file.
func (c *Config) Rank(i int) uint16 {
	if !c.Ranked {
		return 0
	}
	return uint16(i)
}

// ByName reports whether daemon i is a peer with the name of a host. The addresses of that may change while the cluster
// runs. The daemons of a file keep the address that they have when the file is read.
func (c *Config) ByName(i int) bool { return !c.Ranked && i > 0 && c.Daemons[i].Host != "" }

// Index returns the position of the daemon called name in Daemons, or -1.
func (c *Config) Index(name string) int {
	return slices.IndexFunc(c.Daemons, func(d Daemon) bool { return d.Name == name })
}

// Names returns the names of the daemons in order. A peer that has only an address has an empty name.
func (c *Config) Names() []string {
	names := make([]string, len(c.Daemons))
	for i, d := range c.Daemons {
		names[i] = d.Name
	}
	return names
}

// Resolved reports whether every address is known, so that Resolve has nothing to do.
func (c *Config) Resolved() bool {
	for _, d := range c.Daemons {
		if !d.Addr.Addr().IsValid() && d.Host != "" && len(d.Addrs) == 0 {
			return false
		}
		for _, in := range d.Interfaces {
			if !in.Addr.IsValid() {
				return false
			}
		}
	}
	return true
}

// Daemon is one server process of the cluster.
type Daemon struct {
	// Name is unique: 1 to MaxNameLength characters from '$' to '~' of ASCII. Empty for a peer given by address only.
	Name string
	// LongName is the operator's name for the daemon, if Name is derived from it (ShortName). Otherwise it is empty.
	LongName string
	// Host is the host name in the file, if that has no address. It is also the daemon's name if the file has no other.
	Host string
	// Addr is the address for other daemons, with the port of its segment. Until Resolve finds Host, it has only the
	// port. It stays so in three cases: the name was not found; this daemon has no address of its own, and its peers
	// know one; or this is a peer by name (ByName).
	Addr netip.AddrPort
	// Addrs are the addresses that Resolve has found for Host, if this is a peer by name. Any number of daemons may be
	// there, and later others. Empty: Resolve has found none.
	Addrs []netip.Addr
	// Answer has all addresses that Resolve has found for Host, also if Addr is only one of them.
	Answer []netip.Addr
	// Segment indexes Config.Segments.
	Segment int
	// Interfaces lists the only local addresses that the daemon opens. Empty: all addresses, for every purpose.
	Interfaces []Interface
}

// IsLookedUp reports whether the daemon's address comes from a resolver, so that it can be outdated. The name localhost
// counts as an address.
func (d Daemon) IsLookedUp() bool { return d.Host != "" && !sameHost(d.Host, "localhost") }

// Interface is a local address of a daemon, with at least one purpose.
type Interface struct {
	Addr          netip.Addr // invalid while Host is unresolved
	Host          string     // host name as written, if no address was
	Client        bool       // letter C: connections of clients
	DaemonTraffic bool       // letter D: token and data of other daemons
	Monitor       bool       // letter M: the operator's console. The daemon does not use it
}

// SegmentKind is how one packet reaches all daemons of a segment.
type SegmentKind uint8

const (
	// Unicast: one copy to each daemon. The address of the segment is not used, only its port.
	Unicast SegmentKind = iota + 1
	// Multicast: to a group address, 224.0.0.0/4 or ff00::/8.
	Multicast
	// Broadcast: to the broadcast address of an IPv4 subnet.
	Broadcast
)

// String is the lower-case word.
func (k SegmentKind) String() string {
	return [...]string{Unicast: "unicast", Multicast: "multicast", Broadcast: "broadcast"}[k]
}

// MarshalText is String, for JSON.
func (k SegmentKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// Segment is a set of daemons that one packet may reach together.
type Segment struct {
	Addr    netip.AddrPort
	Kind    SegmentKind
	Daemons []int // indexes into Config.Daemons, ascending, never empty
}

// Local has the settings that concern only this daemon. They may differ on every host.
type Local struct {
	// Name is the name of this daemon. If it is empty, Identify finds it, or it is the host name without a file.
	Name string
	// Bind are the addresses for daemon traffic. Empty: the addresses of the interface stanza, or all addresses on the
	// port of the segment.
	Bind []netip.AddrPort
	// Listen are host:port pairs for clients over TCP. Port 0 means any free one. Nil: the interfaces with purpose
	// Client on the port of the segment, or the daemon's own address if that is a loopback address, or all addresses.
	// Empty but not nil: none.
	Listen []string
	// UnixSockets are paths of stream sockets for clients. Nil: the default, /tmp/<port>, and <port> in RuntimeDir or
	// evensong in $XDG_RUNTIME_DIR; empty but not nil: none.
	UnixSockets []string
	// UnixMode are the permissions of these sockets; zero: 0666, everybody on this machine. UnixGroup is their group, a
	// name or a number; empty: the group of the daemon.
	UnixMode  fs.FileMode
	UnixGroup string
	// DatagramPath is how datagrams pass into the kernel and out of it: auto, segment, batch or single. Empty: auto,
	// the best that the system offers.
	DatagramPath string
	// KeyFile has the keys with which daemons encrypt their traffic. Empty: they do not encrypt it.
	KeyFile string
	// StateDir holds the data that survives a restart, above all the ring sequence number. Empty: nothing survives.
	StateDir string
	// RuntimeDir holds sockets. Empty: for clients it is evensong in $XDG_RUNTIME_DIR, if that is set, and for
	// operators admin.Dir. Spread changes its root to this directory when root starts it.
	RuntimeDir string
	// User and Group are the identity that the daemon takes after root has started it, at most 32 bytes. Empty: the
	// file has none.
	User, Group string
	// SocketPortReuse is the address reuse option of the TCP listener: Auto (the zero value), On or Off. Auto reuses
	// the port always, so that a daemon can start again at once. Spread then does so only at a specific address.
	SocketPortReuse Tristate
}

// Tristate is a choice that may be left to the program.
type Tristate uint8

const (
	Auto Tristate = iota // the program decides
	On
	Off
)

// Ring is flow control and the variant of the ring protocol. Windows count packets of the usual length; zero means the
// default of the ring.
type Ring struct {
	// Global is the maximum number of packets that all daemons together send in a token round (Window, 1 to 999,999).
	Global int
	// Personal is the maximum number of packets that one daemon sends in a token visit (PersonalWindow, 1 to Global).
	Personal int
	// AcceleratedWindow is the number of these that may follow the token (AcceleratedWindow, at most Personal). With 0
	// in a file, the daemon uses the regular ring, which does the same.
	AcceleratedWindow int
	// PacketBytes is the maximum length of datagrams that this daemon sends, 512 to 65507 bytes. Zero means 1472, which
	// fits an Ethernet frame, and more if every daemon receives longer ones. IP fragments datagrams that the path does
	// not carry in one frame.
	PacketBytes int
	// Accelerated selects the accelerated ring. All daemons of a cluster must agree. The default is the accelerated
	// ring, unless the configuration is Wide. Resolve decides once, before Facts are computed, so a reload changes
	// nothing. See also Config.AutoVariant.
	Accelerated bool
}

// WithDefaults replaces each window that is zero by the one in defaults. It reduces a default that exceeds a given
// window, and never changes a given one.
func (r Ring) WithDefaults(defaults Ring) Ring {
	if r.Global == 0 {
		r.Global = max(defaults.Global, r.Personal)
	}
	if r.Personal == 0 {
		r.Personal = max(r.AcceleratedWindow, min(defaults.Personal, r.Global))
	}
	if r.AcceleratedWindow == 0 {
		r.AcceleratedWindow = min(defaults.AcceleratedWindow, r.Personal)
	}
	return r
}

// Profile selects the defaults of timers that are not set.
type Profile uint8

const (
	ProfileAuto Profile = iota // the timers follow the measured round trips
	ProfileLAN                 // daemons near each other
	ProfileWAN                 // daemons far from each other
)

// WideTimers reports whether timers that are neither set nor measured have the defaults for a wide-area network. It is
// known after Resolve.
func (c *Config) WideTimers() bool {
	byAddresses := c.Timers.Profile == ProfileAuto && c.Wide && !c.Embedded
	return c.Timers.Profile == ProfileWAN || byAddresses
}

// setTimers returns the names of the timers that the operator has set, among those that the protocols use.
func (t *Timers) setTimers() (names []string) {
	for name, value := range map[string]time.Duration{
		"TokenTimeout":  t.TokenTimeout,
		"HurryTimeout":  t.Hurry,
		"JoinTimeout":   t.Join,
		"GatherTimeout": t.Gather,
		"FormTimeout":   t.Form,
		"LookupTimeout": t.Lookup,
	} {
		if value != 0 {
			names = append(names, name)
		}
	}
	return names
}

// Settings returns the names of the settings with which the operator has chosen timers, sorted.
func (t *Timers) Settings() []string {
	names := t.setTimers()
	if t.Profile != ProfileAuto {
		names = append(names, "TimerProfile")
	}
	slices.Sort(names)
	return names
}

// AreSet reports whether the operator has set a timer that the protocols use.
func (t *Timers) AreSet() bool { return len(t.setTimers()) > 0 }

// AreMeasured reports whether the timers follow the round trips, because the operator has set no timer and no profile.
func (t *Timers) AreMeasured() bool { return t.Profile == ProfileAuto && !t.AreSet() }

// Timers are the nine timers of Spread, and the profile of the defaults. Zero means that the operator has not set the
// timer. A file may set any of them.
type Timers struct {
	// Profile chooses the defaults of the others. It should be the same on all daemons, as the timers are.
	Profile Profile
	// FastExclusion says when a roll call excludes a silent daemon before the token timeout.
	FastExclusion Tristate
	// TokenTimeout: no token and no packet of the ring for this long means that the ring is lost.
	TokenTimeout time.Duration
	// Hurry: the representative sends the token again when it did not come round. Less than TokenTimeout.
	Hurry time.Duration
	// Alive: interval of the packets by which daemons of a segment find each other. At most half of Seg and of Rep.
	Alive time.Duration
	// Seg: how long a daemon collects its segment before one of it becomes representative.
	Seg time.Duration
	// Join: interval of the packets by which representatives find each other. At most half of Gather.
	Join time.Duration
	// Rep: a daemon starts over when its representative is silent for this long.
	Rep time.Duration
	// Gather: how long representatives collect others before they form a ring. At least half of TokenTimeout, so that
	// daemons which have not yet missed the token are not left out.
	Gather time.Duration
	// Form: limit for the rounds of the forming token.
	Form time.Duration
	// Lookup: interval at which a stable ring looks for daemons that are missing. More than Gather.
	Lookup time.Duration
}

// Sessions has the limits for clients. Zero means the default of the session layer.
type Sessions struct {
	// MaxMessages closes a client with this many undelivered messages (MaxSessionMessages). Zero: no limit by count,
	// only by bytes.
	MaxMessages int
	// ByteBudget is how many bytes may wait for a client before it counts as slow. Default 8 MiB.
	ByteBudget int64
	// HardBytes closes a client with this many bytes waiting, even if it reads. Default: eight times the budget.
	HardBytes int64
	// TotalBytes is how many bytes may wait for all clients together. Zero means shares.Queues.
	TotalBytes int64
	// SlowPolicy is the policy for a slow client that still reads: close (at HardBytes), block, or drop. Empty: close.
	SlowPolicy string
	// Stall closes a slow client that has read nothing for this time. Default 10 s.
	Stall time.Duration
	// Wait is how long the others wait for a slow client under the policy block. Default 10 s.
	Wait time.Duration
	// Timeout is how long a TCP client stays connected after its host has vanished. Default 2 min, at least 5 s.
	Timeout time.Duration
	// Limit is the maximum number of connected clients. Default 20,000, or fewer if the limit of open files does not
	// allow that.
	Limit int
	// MessageBytes is the maximum length of the data of a message in the Evensong protocol. Default 16 MiB, at most 64
	// MiB.
	MessageBytes int64
}

// Log selects the events to log and their destination.
type Log struct {
	// Flags are the event types of DebugFlags that remain after every !X, sorted. Nil, the default: all.
	Flags []string
	// Priority is the word of EventPriority; empty: INFO.
	Priority string
	// File receives the log, appended; empty: standard error. "%h" and "%H" stand for the host name, see Path.
	File string
	// TimeStamp asks for a time in front of each line; TimeFormat is its strftime format, empty for the built-in one.
	TimeStamp  bool
	TimeFormat string
	// Precise adds microseconds.
	Precise bool
}

// Level returns Priority as a level of log/slog. That has no levels for PRINT and FATAL of Spread. FATAL counts as an
// error.
func (l Log) Level() slog.Level {
	switch l.Priority {
	case "pDEBUG":
		return slog.LevelDebug
	case "WARNING":
		return slog.LevelWarn
	case "ERROR", "CRITICAL", "FATAL":
		return slog.LevelError
	}
	return slog.LevelInfo
}

// Path returns File with the host name filled in.
func (l Log) Path(host string) string {
	return strings.NewReplacer("%h", host, "%H", host).Replace(l.File)
}

// The access control policies.
const (
	policyPermit = "PERMIT"
	policyDeny   = "DENY"
)

// Auth has the settings that admit clients and limit their rights. LoadAccess turns it into the Access of a daemon.
type Auth struct {
	// Required methods (NULL, IP, PWORD) are checked for every client; Allowed are those a client may choose. Both nil:
	// NULL is allowed.
	Required, Allowed []string
	// NetworksFile and PasswordsFile are the files of IP and PWORD. Empty: spread.access_ip and spread.access_pword, in
	// the working directory or else in /etc.
	NetworksFile, PasswordsFile string
	// Policy decides requests that no rule matches: PERMIT or DENY. Empty: PERMIT.
	Policy string
	// Rules are the rules of the configuration file. RulesFile is a file of rules that replaces them.
	Rules     []access.Rule
	RulesFile string
}

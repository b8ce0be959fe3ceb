// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"time"

	"evensong/internal/admin/ping"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/server/disk"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/listener"
	"evensong/internal/server/seal"
	"evensong/internal/server/transport"
)

// LoopKind chooses how the host waits.
type LoopKind uint8

const (
	// LoopAuto is LoopEpoll where it exists and LoopPortable elsewhere.
	LoopAuto LoopKind = iota
	// LoopEpoll is one thread that waits for everything (Linux only).
	LoopEpoll
	// LoopPortable uses goroutines and the net package.
	LoopPortable
)

// Config configures a host. Do not modify it after Start.
type Config struct {
	// Name and Cluster are the names of the daemon and its cluster.
	Name, Cluster string
	// Transport says where datagrams are received.
	Transport transport.Config
	// Conn, if not nil, replaces a socket (the host closes it); it needs LoopPortable or LoopAuto.
	Conn transport.Conn
	// Streams says whether and how connections carry the datagrams.
	Streams StreamConfig
	// Keys are the cluster's: the host seals its datagrams, and accepts only sealed ones. Nil: it seals none.
	Keys *seal.Keys
	// Loop selects the event loop; the zero value is the usual choice.
	Loop LoopKind

	// Listen are the TCP addresses for clients. The unspecified IPv6 address also serves IPv4.
	Listen []netip.AddrPort
	// Unix are the paths of Unix sockets for clients. UnixUsual are further ones, the default addresses of clients on
	// this machine: the host only warns if it cannot create one. UnixMode are their permissions (zero means 0666), and
	// UnixGroup is their group, a name or a number (empty means that of the process). The host creates missing
	// directories.
	Unix, UnixUsual []string
	UnixMode        fs.FileMode
	UnixGroup       string
	// UnixPrivate is the path of one more socket for clients, for the daemon's user and root. Empty: none.
	UnixPrivate string
	// MaxSessions bounds the connections. Further ones get REJECT_QUOTA. Zero means DefaultMaxSessions, or fewer if the
	// limit of open files is lower.
	MaxSessions int

	// ClientTimeout is how long a client over TCP stays connected after its host has vanished. Zero means
	// DefaultClientTimeout, and the minimum is LeastClientTimeout. While bytes are on their way to the client, only
	// Linux respects it.
	ClientTimeout time.Duration

	// NoReuse forbids TCP listeners to take an address that connections of an earlier daemon still hold.
	NoReuse bool

	// TLS, if not nil, is the configuration for clients over TCP that begin with a TLS hello. The minimum version is
	// 1.3 in any case. The name in a verified client's certificate is the cert of access rules. The machine decides
	// whether TLS is required.
	TLS *tls.Config
	// ClientExpiry is the end of the authorities in TLS.ClientCAs, for the status. Zero: unknown.
	ClientExpiry struct {
		At, WarnAt time.Time
		Authority  string
	}

	// StateDir is the directory in which the ring sequence number survives a crash. Empty means none.
	StateDir string

	// TokenTimeout is the machine's. The watchdog reports stalls longer than half of it, or of the timeout in force if
	// the machine stretches it. Zero means DefaultTokenTimeout.
	TokenTimeout time.Duration

	// MaxProcs is the minimum of GOMAXPROCS while the host runs, for a host beside busy goroutines. With
	// goruntime.AutoProcs, the host chooses a value, and with BesideProgram it adapts that to the load.
	// Zero leaves GOMAXPROCS unchanged, which is right for a process with only a daemon.
	MaxProcs int
	// BesideProgram says that goroutines of a user's program can delay the loop. The host then measures that delay.
	BesideProgram bool

	// Daemons are the other daemons whose addresses are in the configuration. See Targets.
	Daemons []ping.Target

	// Logger gets the machine's notes and the host's. Nil means none.
	Logger *slog.Logger
	// Reader chooses the wording of the log.
	Reader advice.Reader
	// Differences describes in sentences the differences between another daemon's configuration and this one. known are
	// names of further daemons that the differences may concern. Nil: notes about differences only name the daemon.
	Differences func(facts []byte, known []string) []string
	// Open, if not nil, is called by Start when the host has bound its addresses and received nothing yet. An error
	// ends Start.
	Open func(*Host) error
	// Background are functions that run as long as the host. Their context ends with the loop, and Done waits for them.
	Background []func(context.Context)
	// Replies gets answers to Ask inputs of the machine, and Messages the messages of other daemons for operators. The
	// loop calls them. Nil: there are none.
	Replies  func(*dataserver.JSONReply)
	Messages func(node.AdminMessage)
	// Changed, if not nil, is called by the loop after each membership change.
	Changed func()

	// Alone says that the process runs only this daemon. Then the host adapts Go's processors and memory to the daemon.
	Alone bool
	// Memory is the memory that the process may use. Zero: unknown.
	Memory goruntime.Memory
	// NewCluster says that no daemon of the cluster has run before: see replica.Config.
	NewCluster bool
	// Slack extends the deadlines of closing connections and of the daemon's exit. Tests in real time set it, so that a
	// pause of their process loses no last bytes, log lines or writes.
	Slack time.Duration
	// DataOnDisk says that updates of replicated data wait for the disk.
	DataOnDisk bool
	// Loading is called, if not nil, after each part of the replicated data that Start has read from the disk.
	Loading func()

	ownMemory bool // Alone, and the user has not set GOGC
	// ownProc says that the loop may keep a processor of the Go runtime while it waits: see epollLoop.block.
	ownProc bool
	// EditDisk lets a test replace the storage of replicated data, unless it is nil.
	EditDisk func(*disk.Config)
	// Rand lets a test choose the random numbers of the daemon. Nil means a generator that the system has seeded.
	Rand *rand.Rand
	// ProcessCPU lets a test in virtual time hide the real CPU time. Nil means goruntime.ProcessCPU.
	ProcessCPU func() time.Duration
	// Listener lets a test add clients of a simulated network, unless it is nil. The host closes it.
	Listener net.Listener
	// Applied lets a test see the data after each input that may have changed it, unless it is nil.
	Applied func(*data.State)
	// checkPause replaces the constant with this name, unless it is zero.
	checkPause time.Duration
}

// Validate returns all errors of c, or nil.
func (c *Config) Validate() error {
	var errs []error
	refuse := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	if c.Conn == nil {
		errs = append(errs, c.Transport.Validate())
	}
	refuse(c.Conn != nil && c.Loop == LoopEpoll, "the epoll loop cannot use a custom transport")
	refuse(c.Loop == LoopEpoll && !haveEpoll, "the epoll loop is not available on %s", runtime.GOOS)
	refuse(slices.ContainsFunc(c.Listen, func(a netip.AddrPort) bool { return !a.IsValid() }),
		"invalid address in Listen")
	refuse(slices.Contains(slices.Concat(c.Unix, c.UnixUsual), ""), "the path of a Unix socket is empty")
	refuse(c.MaxSessions < 0, "MaxSessions %d: must not be negative", c.MaxSessions)
	refuse(c.TokenTimeout < 0, "token timeout %v: must not be negative", c.TokenTimeout)
	refuse(c.ClientTimeout != 0 && c.ClientTimeout < LeastClientTimeout,
		"client timeout %v: must be at least %v", c.ClientTimeout, LeastClientTimeout)
	return errors.Join(errs...)
}

// setDefaults replaces missing values by defaults.
func (c *Config) setDefaults() {
	if c.MaxSessions == 0 {
		c.MaxSessions = SessionLimit(0, c.TLS != nil, c.Streams.Carries)
	}
	c.TokenTimeout = cmp.Or(c.TokenTimeout, DefaultTokenTimeout)
	c.ClientTimeout = cmp.Or(c.ClientTimeout, DefaultClientTimeout)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.ProcessCPU == nil {
		c.ProcessCPU = goruntime.ProcessCPU
	}
	if c.Rand == nil { // the generator makes the secrets of package slots, so one result must not reveal others
		var seed [32]byte
		_, _ = crand.Read(seed[:]) // never fails
		c.Rand = rand.New(rand.NewChaCha8(seed))
	}
	if c.Alone {
		c.ownProc, c.ownMemory = goruntime.CanPreempt(), os.Getenv("GOGC") == ""
		goruntime.LimitMemory()
	}
}

// listeners returns the part of c that says where clients connect.
func (c *Config) listeners() *listener.Config {
	return &listener.Config{
		TCP: c.Listen, NoReuse: c.NoReuse, Logger: c.Logger,
		Unix: c.Unix, UnixUsual: c.UnixUsual, UnixPrivate: c.UnixPrivate, UnixMode: c.UnixMode, UnixGroup: c.UnixGroup,
	}
}

// Reconfigure applies the values of next that can change while the host runs: Keys, TLS, MaxSessions, TokenTimeout,
// Differences and Daemons. It must be called in the loop. Turning encryption on or off needs a restart.
func (h *Host) Reconfigure(next *Config) {
	c := h.core
	if c.sealing.box != nil && next.Keys != nil {
		c.sealing.box.SetKeys(next.Keys)
		c.cfg.Keys = next.Keys
	}
	c.cfg.TLS = next.TLS
	c.cfg.MaxSessions = next.MaxSessions
	c.publishSessionLimit()
	c.cfg.Differences = next.Differences
	c.cfg.Daemons = next.Daemons
	c.cfg.ClientExpiry = next.ClientExpiry
	c.tls.set(next.TLS)
	c.stall.Store(int64(next.TokenTimeout / 2))
}

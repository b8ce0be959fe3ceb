// SPDX-License-Identifier: Apache-2.0

// Package host runs a machine: it waits for datagrams, clients and the clock, calls one input of the machine at a time,
// and performs the effects. It makes no decisions about the protocol.
//
// One goroutine, the loop, owns the machine. On Linux it waits for everything in its own epoll. On other systems
// goroutines read and write, and exchange bytes with the loop through channels. Both pass the same tests;
// docs/decisions/0004-event-loop.md has the figures. Datagrams come before clients: while the loop serves clients, it
// checks the datagram sockets every few operations, so that a busy client cannot delay the token.
//
// Separate goroutines do slow work: stable storage, the log, a watchdog that notices when the process does not run, and
// those of Config.Background. Other packages make the loop run functions between two inputs: Host.Read reads the
// machine, and Host.Change gives it an input.
//
// The cost of a message, besides the kernel's copies: its sender's daemon copies it three times (into the queue for the
// ring, a packet, the delivery), and each other daemon once. Single datagrams are copied once more, and so are messages
// of less than 6 KiB that were fragmented. A daemon allocates no memory for a message. One system call sends all
// packets of a token's visit, and one receives up to 32 datagrams or runs of them. One writes all deliveries of a turn
// of the loop to a client.
package host

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/admin/ping"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/server/budget"
	"evensong/internal/server/disk"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/listener"
	"evensong/internal/server/password"
	"evensong/internal/server/seal"
	"evensong/internal/server/transport"
)

// The bounds of the host, each with the behavior at the bound.
const (
	// readBufferBytes is the buffer for one read of a client.
	readBufferBytes = 256 << 10
	// shortReadBytes is the size of a read while the refused input of all clients exceeds shares.Unread.
	shortReadBytes = 16 << 10
	// lingerTime is how long the peer of a closing connection may take to read its last bytes and to close its side.
	// Then the host cuts the connection. It reads and discards lingerBytes of further input.
	lingerTime  = time.Second
	lingerBytes = 1 << 20
	// refusedLinger connections over the session limit may linger at a time. Further ones are closed at once, and may
	// lose their answer.
	refusedLinger = 256
	// leaveTime is the limit of an orderly exit, after which the host stops anyway. Then clients have farewellTime to
	// read their last bytes.
	leaveTime    = 2 * time.Second
	farewellTime = 500 * time.Millisecond
	// acceptPause is how long the host accepts no connections after it has run out of descriptors.
	acceptPause = 50 * time.Millisecond
	// memoryPause is the pause before the next write to a client after the kernel had no memory for one.
	memoryPause = 20 * time.Millisecond
	// DefaultMaxSessions applies if Config.MaxSessions is zero.
	DefaultMaxSessions = 20000
	// descriptorsTLS is the number of descriptors of a client with TLS: its connection, and the pair of sockets to the
	// loop.
	descriptorsTLS = 3
	// spareFiles descriptors are reserved for other purposes than sessions.
	spareFiles = 64
	// DefaultTokenTimeout applies if Config.TokenTimeout is zero.
	DefaultTokenTimeout = 250 * time.Millisecond
)

// rejectQuota is the whole answer to a client over the limit: the code -3 (client-protocol 2.5).
var rejectQuota = []byte{0xfd}

// ErrBind marks errors of Start about addresses, sockets and their files; ErrConfig those about an impossible Config.
// ErrLeaveTimeout is Err after an orderly exit that took too long and was cut, ErrTerminated after an operator ended it
// without a good-bye.
var (
	ErrBind         = errors.New("cannot bind")
	ErrConfig       = errors.New("configuration")
	ErrLeaveTimeout = errors.New("the graceful shutdown timed out")
	ErrTerminated   = errors.New("terminated by an operator")
)

// PanicError is Err after the machine has violated one of its invariants: a bug of ours. The host has stopped without a
// good-bye, like after a crash.
type PanicError struct {
	Value any
	Stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprintf("internal error: %v", e.Value) }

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
		At        time.Time
		Authority string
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
	// Trace, if not nil, is called by the loop with the machine's trace. It must not keep the trace.
	Trace func([]evs.Trace)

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
	refuse(slices.ContainsFunc(c.Listen, func(a netip.AddrPort) bool { return !a.IsValid() }), "invalid address in Listen")
	refuse(slices.Contains(slices.Concat(c.Unix, c.UnixUsual), ""), "the path of a Unix socket is empty")
	refuse(c.MaxSessions < 0, "MaxSessions %d: must not be negative", c.MaxSessions)
	refuse(c.TokenTimeout < 0, "token timeout %v: must not be negative", c.TokenTimeout)
	refuse(c.ClientTimeout != 0 && c.ClientTimeout < LeastClientTimeout, "client timeout %v: must be at least %v", c.ClientTimeout, LeastClientTimeout)
	return errors.Join(errs...)
}

// Boot has facts that are known only after the host has bound its sockets and read its state.
type Boot struct {
	Addr    netip.AddrPort   // address for datagrams
	RingSeq uint64           // stored ring sequence number, zero if none
	Stable  bool             // the host performs Stores
	Listen  []netip.AddrPort // TCP addresses for clients
	// NoGroup says that the system refuses the group address of the configuration.
	NoGroup bool
	// Segments says that the system sends runs of datagrams as one (transport.PathSegment). A route may refuse them
	// later.
	Segments bool
	// DataID and DataDurableState are the replica's part of the state directory; zero and nil without one.
	DataID           uint64
	DataDurableState *replica.DurableState
	// Disk describes the disk that has them; nil without one.
	Disk *persist.Config
	// DataNeeds is the memory for data that the host has not loaded; zero: it has loaded them.
	DataNeeds int64
	// KnownVoters are those of the state directory; zero without one.
	KnownVoters membership.KnownVoters
	// NewCluster and Slack are from Config.
	NewCluster bool
	Slack      time.Duration
}

// Configure completes the configuration of a daemon's machine.
func (b *Boot) Configure(n *node.Config) {
	n.Stable, n.StoredRingSeq, n.DataID, n.DataDurableState = b.Stable, b.RingSeq, b.DataID, b.DataDurableState
	n.Disk = b.Disk
	n.KnownVoters = b.KnownVoters
	n.DataNeeds = b.DataNeeds
	n.NewCluster = b.NewCluster
	n.Slack = b.Slack
}

// Host is a running machine. Its methods may be called concurrently.
type Host struct {
	stats  Stats
	addr   netip.AddrPort
	tcp    []netip.AddrPort
	unix   []string
	mail   mailbox
	core   *core
	budget *budget.Budget
	stop   sync.Once
	quit   chan struct{} // stop at once
	over   chan struct{} // the loop has ended
	done   chan struct{} // everything has ended

	etcdClients EtcdClients

	terminated   atomic.Bool // by an operator
	releaseProcs func()      // reverts Config.MaxProcs

	err error // readable once done is closed
}

// setDefaults replaces missing values by defaults.
func (c *Config) setDefaults() {
	if c.MaxSessions == 0 {
		c.MaxSessions = SessionLimit(0, c.TLS != nil)
	}
	c.TokenTimeout, c.ClientTimeout = cmp.Or(c.TokenTimeout, DefaultTokenTimeout), cmp.Or(c.ClientTimeout, DefaultClientTimeout)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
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

// Start binds all addresses, builds the machine and runs it. It returns when clients can connect.
func Start(cfg Config, build func(Boot) (Machine, error)) (_ *Host, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	cfg.setDefaults()
	h := &Host{quit: make(chan struct{}), over: make(chan struct{}), done: make(chan struct{}), releaseProcs: func() {}}
	c := &core{cfg: &cfg, stats: &h.stats, notes: newNotes(cfg.Logger, &h.stats), mail: &h.mail, quit: h.quit, over: h.over, tls: newTLSSide(cfg.TLS, &h.stats)}
	if !cfg.Alone {
		c.notes.cacheLevels()
	}
	c.notes.slack = cfg.Slack
	c.closing = make(chan struct{})
	h.core = c
	h.budget = budget.New(cfg.Memory.Bytes)
	c.logins.checker = password.NewChecker()
	c.logins.cancels = map[uint64]context.CancelFunc{}
	c.stall.Store(int64(cfg.TokenTimeout / 2))
	go c.notes.run()
	undo := []func(){c.notes.close}
	defer func() {
		for _, f := range slices.Backward(undo) {
			if err != nil {
				f()
			}
		}
	}()
	if cfg.StateDir != "" {
		if err := c.openState(); err != nil {
			return nil, err
		}
		undo = append(undo, c.stateDir.Abandon)
	}
	if c.disk != nil {
		undo = append(undo, c.disk.files.Log().Close)
	}
	ls, err := listener.Bind(cfg.listeners())
	if err != nil {
		return nil, advice.Errorf("%w: %w", ErrBind, err)
	}
	undo = append(undo, func() { listener.CloseAll(ls) })
	h.setAddrs(ls)
	c.history.log = openHistory(&cfg, c.notes)
	if cfg.Keys != nil {
		c.sealing.box = seal.New(cfg.Keys)
		cfg.Logger.Info("datagrams between daemons are encrypted", "key", cfg.Keys.String())
	}
	newLoop := newPortableLoop
	if cfg.Conn == nil && cfg.Loop != LoopPortable && haveEpoll {
		newLoop = newEpollLoop
	}
	l, err := newLoop(c, ls)
	if err != nil {
		return nil, advice.Errorf("%w: %w", ErrBind, err)
	}
	undo = append(undo, l.release)
	c.shell, h.addr, h.mail.wake = l, l.localAddr(), l.wake
	if cfg.Open != nil {
		if err := cfg.Open(h); err != nil {
			return nil, err
		}
	}
	if err := c.build(h, build); err != nil {
		return nil, err
	}
	if cfg.MaxProcs != 0 {
		var keep bool
		before := runtime.GOMAXPROCS(0)
		keep, h.releaseProcs = goruntime.RaiseProcs(cfg.MaxProcs)
		if now := runtime.GOMAXPROCS(0); now != before && !cfg.Alone {
			cfg.Logger.Info("GOMAXPROCS is raised while the daemon runs; to keep it, set Config.MaxProcs to -1",
				"from", before, "to", now)
		}
		cfg.ownProc = keep && goruntime.CanPreempt()
		undo = append(undo, h.releaseProcs)
	}
	if c.disk != nil {
		if err := c.disk.files.Start(); err != nil {
			return nil, err
		}
	}
	h.run(l)
	_, isNode := c.m.(*node.Machine)
	if isNode && cfg.Alone && cfg.Memory.By != "" {
		go h.followPressure(cfg.Memory.Bytes)
	}
	return h, nil
}

// setAddrs stores the addresses for clients.
func (h *Host) setAddrs(ls []*listener.Listener) {
	for _, l := range ls {
		if a, ok := l.Addr().(*net.TCPAddr); ok {
			h.tcp = append(h.tcp, a.AddrPort())
		} else {
			h.unix = append(h.unix, l.Path())
		}
	}
}

// build builds the machine.
func (c *core) build(h *Host, build func(Boot) (Machine, error)) (err error) {
	groupErr := c.stats.Transport.GroupError()
	if groupErr != nil {
		c.cfg.Logger.Warn("cannot use the multicast or broadcast address; the daemon sends each packet to every daemon separately", "reason", groupErr.Error())
	}
	boot := Boot{Addr: h.addr, Stable: c.stateDir != nil, NoGroup: groupErr != nil, Listen: h.tcp, Segments: c.stats.Transport.Path() == transport.PathSegment}
	boot.NewCluster = c.cfg.NewCluster
	boot.Slack = c.cfg.Slack
	if c.stateDir != nil {
		boot.RingSeq, boot.DataNeeds = c.stateDir.RingSeq(), c.needs
		boot.KnownVoters = c.storedVoters()
	}
	if c.disk != nil {
		boot.DataID, boot.DataDurableState = c.disk.id, c.disk.stored
		boot.Disk = c.disk.found()
	}
	if c.m, err = build(boot); err != nil {
		return err
	}
	if m, ok := c.m.(dataMachine); ok {
		c.data = newApplier(c, m)
	}
	if m, ok := c.m.(*node.Machine); ok && c.disk != nil {
		c.disk.attach(m)
	} else if c.disk != nil {
		c.disk.files.Log().Close()
		c.disk = nil
	}
	return nil
}

// run starts the goroutines and ensures that they all end.
func (h *Host) run(l loop) {
	c := h.core
	c.start = time.Now()
	var side sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	c.dog = newWatchdog(func() time.Duration { return time.Duration(c.stall.Load()) }, &h.stats, func(d time.Duration) {
		h.mail.post(func() {
			c.history.stall(d)
			c.note(slog.LevelWarn, "the daemon got no CPU time", slog.Duration("for", d), slog.String("reason", stallReason))
		})
	})
	side.Go(func() { c.dog.run(ctx.Done()) })
	if c.cfg.BesideProgram {
		side.Go(func() { c.watchScheduler(ctx) })
	}
	for _, f := range c.cfg.Background {
		side.Go(func() { f(ctx) })
	}
	c.history.begin()
	if why := h.DataDamage(); why != "" {
		c.history.damage(why)
	}
	for _, n := range h.DataNotices() {
		c.history.loss(n)
	}
	go c.history.log.Run()
	if c.stateDir != nil {
		go c.stateDir.Run()
	}
	if c.data != nil {
		go c.data.run()
	}
	if c.disk != nil {
		go c.disk.run()
	}
	go func() {
		defer close(h.done)
		h.err = protect(l.run)
		h.mail.close()
		close(h.over)
		cancel()
		if h.err == nil && h.terminated.Load() {
			h.err = ErrTerminated
		}
		c.history.end(h.err, c.stopped, c.drained)
		l.release()
		if c.data != nil {
			c.data.close()
		}
		writers := []<-chan struct{}{c.history.log.Done()}
		if c.disk != nil {
			c.disk.close(h.err == nil && c.stopped, h.quit)
			writers = append(writers, c.disk.done)
		}
		if c.stateDir != nil {
			c.stateDir.Close(writers...) // its lock keeps the next daemon away from the last writes
		}
		c.logins.close()
		side.Wait()
		h.releaseProcs()
		if h.err != nil {
			c.note(slog.LevelError, "stopped because of an error", slog.String("reason", h.err.Error()))
		}
		c.notes.close()
	}()
}

// protect turns a panic of the machine into an error. Then the host only releases its resources, and does not continue.
func protect(run func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return run()
}

// Leave begins an orderly exit and returns at once: the host informs the cluster and the clients, and then ends.
func (h *Host) Leave() { h.mail.post(h.core.leave) }

// Stop ends the host at once and returns without waiting for it.
func (h *Host) Stop() {
	h.stop.Do(func() { close(h.quit) })
	h.mail.post(func() {}) // wakes the loop
}

// Close makes an orderly exit and waits for it, a few seconds at most, or longer while other daemons need its data. It
// returns the result of Err, and may be called again.
func (h *Host) Close() error {
	h.Leave()
	<-h.done
	return h.err
}

// Done is closed when the host has ended. Only a write that hangs can keep the state directory locked after that.
func (h *Host) Done() <-chan struct{} { return h.done }

// Err is nil while the host runs and after an orderly exit, otherwise the error that ended it.
func (h *Host) Err() error {
	select {
	case <-h.done:
		return h.err
	default:
		return nil
	}
}

// Do runs f in the loop, where f may read the machine, and waits for it. It fails if ctx or the host ends before f
// runs. After Do has returned, f does not run, so the caller may use the variables that f writes.
func (h *Host) Do(ctx context.Context, f func(now time.Duration)) error {
	ran := make(chan struct{})
	var taken atomic.Bool // by the loop, which runs f, or by Do, which gives up
	posted := h.mail.post(func() {
		if taken.CompareAndSwap(false, true) {
			f(h.core.now)
			close(ran)
		}
	})
	if !posted {
		return net.ErrClosed
	}
	select {
	case <-ran:
	case <-h.over:
	case <-ctx.Done():
		if taken.CompareAndSwap(false, true) {
			return ctx.Err()
		}
		select { // f runs, or has run
		case <-ran:
		case <-h.over:
		}
	}
	select {
	case <-ran: // perhaps just before the end of the loop
		return nil
	default:
		return net.ErrClosed
	}
}

// Addr returns the address for datagrams.
func (h *Host) Addr() netip.AddrPort { return h.addr }

// ListenAddrs returns the TCP addresses for clients, in the order of Config.Listen.
func (h *Host) ListenAddrs() []netip.AddrPort { return h.tcp }

// Stats may be read at any time.
func (h *Host) Stats() *Stats { return &h.stats }

// Sockets returns the paths of the Unix sockets for clients.
func (h *Host) Sockets() []string { return h.unix }

// Closing is closed once the host takes no new clients, because it drains or leaves.
func (h *Host) Closing() <-chan struct{} { return h.core.closing }

// Over is closed once the loop has ended.
func (h *Host) Over() <-chan struct{} { return h.over }

// Config returns the present configuration. The values that Reconfigure changes belong to the loop.
func (h *Host) Config() *Config { return h.core.cfg }

// Budget returns the memory for the clients of the ports for etcd and HTTP.
func (h *Host) Budget() *budget.Budget { return h.budget }

// History returns the daemon's history of events.
func (h *Host) History() *history.Log { return h.core.history.log }

// Refuse makes the host refuse new clients. Connected ones stay.
func (h *Host) Refuse() {
	h.mail.post(func() {
		c := h.core
		c.draining = true
		c.turnAway()
		if m, ok := c.m.(interface {
			SetListeners(now time.Duration, addrs []string, fx *Effects)
		}); ok {
			m.SetListeners(c.now, nil, &c.fx) // the other daemons stop sending clients here
			c.perform()
		}
	})
}

// LeaveDrained is Leave at the end of a drain.
func (h *Host) LeaveDrained() {
	h.mail.post(func() {
		h.core.drained = true
		h.core.leave()
	})
}

// Terminate ends the host at once for an operator: Err returns ErrTerminated.
func (h *Host) Terminate() {
	h.terminated.Store(true)
	h.Stop()
}

// Reconfigure applies the values of next that can change while the host runs: Keys, TLS, MaxSessions, TokenTimeout,
// Differences and Daemons. It must be called in the loop. Turning encryption on or off needs a restart.
func (h *Host) Reconfigure(next *Config) {
	c := h.core
	if c.sealing.box != nil && next.Keys != nil {
		c.sealing.box.SetKeys(next.Keys)
		c.cfg.Keys = next.Keys
	}
	c.cfg.TLS, c.cfg.MaxSessions, c.cfg.Differences, c.cfg.Daemons = next.TLS, next.MaxSessions, next.Differences, next.Daemons
	c.cfg.ClientExpiry = next.ClientExpiry
	c.tls.set(next.TLS)
	c.stall.Store(int64(next.TokenTimeout / 2))
}

// SessionLimit returns how many clients may connect. n is the configured number; zero leaves it to the system.
func SessionLimit(n int, tls bool) int {
	if n != 0 { // Validate refuses a negative one
		return n
	}
	files := int(min(fileLimit(), math.MaxInt32)) - spareFiles
	if tls && haveEpoll {
		files /= descriptorsTLS
	}
	return min(DefaultMaxSessions, max(files, 1))
}

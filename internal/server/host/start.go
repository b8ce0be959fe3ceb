// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/server/budget"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/listener"
	"evensong/internal/server/password"
	"evensong/internal/server/seal"
	"evensong/internal/server/transport"
)

// Boot has facts that are known only after the host has bound its sockets and read its state.
type Boot struct {
	Addr     netip.AddrPort   // address for datagrams
	RingSeq  uint64           // stored ring sequence number, zero if none
	RingJump uint64           // see replica.RingNumbers
	IsCopy   bool             // see replica.Config
	Stable   bool             // the host performs Stores
	Listen   []netip.AddrPort // TCP addresses for clients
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
	// Incarnation is new at each start, so that other daemons notice a crash and a restart (M-1).
	Incarnation evs.Incarnation
	// These are from Config.
	BesideProgram bool
	Rand          *rand.Rand
	NewCluster    bool
	Slack         time.Duration
}

// Configure completes the configuration of a daemon's machine.
func (b *Boot) Configure(n *node.Config) {
	n.Me.Inc = b.Incarnation
	n.Stable = b.Stable
	n.StoredRingSeq = b.RingSeq
	n.RingJump, n.IsCopy = b.RingJump, b.IsCopy
	n.DataID = b.DataID
	n.DataDurableState = b.DataDurableState
	n.Disk = b.Disk
	n.KnownVoters = b.KnownVoters
	n.DataNeeds = b.DataNeeds
	n.NewCluster = b.NewCluster
	n.Slack = b.Slack
	n.IsEmbedded = b.BesideProgram
}

// Start binds all addresses, builds the machine and runs it. It returns when clients can connect.
func Start(cfg Config, build func(Boot) (Machine, error)) (_ *Host, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	cfg.setDefaults()
	h := &Host{quit: make(chan struct{}), over: make(chan struct{}), done: make(chan struct{}), releaseProcs: func() {}}
	c := &core{
		cfg: &cfg, stats: &h.stats, notes: newNotes(cfg.Logger, &h.stats), mail: &h.mail,
		quit: h.quit, over: h.over, tls: newTLSSide(cfg.TLS, &h.stats),
	}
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
	if cfg.Listener != nil {
		ls = append(ls, &listener.Listener{Listener: cfg.Listener})
	}
	undo = append(undo, func() { listener.CloseAll(ls) })
	h.setAddrs(ls)
	c.history = recorder{log: openHistory(&cfg, c.notes), clock: time.Now}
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
	c.shell = l
	h.addr = l.localAddr()
	h.mail.wake = l.wake
	undo = append(undo, c.closePort, h.mail.close)
	if err := h.openStreams(l); err != nil {
		return nil, advice.Errorf("%w: %w", ErrBind, err)
	}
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
	c.servePort()
	h.run(l)
	if cfg.Alone && cfg.Memory.By != "" {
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
		c.cfg.Logger.Warn(
			"cannot use the multicast or broadcast address; the daemon sends each packet to every daemon separately",
			"reason", groupErr.Error())
	}
	boot := Boot{
		Addr: h.addr, Stable: c.stateDir != nil, NoGroup: groupErr != nil, Listen: h.tcp,
		Segments: c.stats.Transport.Path() == transport.PathSegment,
	}
	boot.Incarnation = evs.Incarnation(c.cfg.Rand.Uint64() | 1) // zero means none
	boot.Rand = c.cfg.Rand
	boot.NewCluster = c.cfg.NewCluster
	boot.Slack = c.cfg.Slack
	boot.BesideProgram = c.cfg.BesideProgram
	if c.stateDir != nil {
		numbers := c.stateDir.RingNumbers()
		boot.RingSeq, boot.RingJump = numbers.Highest, numbers.Jump
		boot.IsCopy = c.isCopy
		boot.DataNeeds = c.needs
		boot.KnownVoters = c.storedVoters()
	}
	if c.disk != nil {
		boot.DataID, boot.DataDurableState = c.disk.id, c.disk.stored
		boot.Disk = new(c.disk.files.Found())
		boot.Disk.Path = c.cfg.StateDir
	}
	if c.m, err = build(boot); err != nil {
		return err
	}
	m := c.m
	if wrapper, ok := m.(interface{ Unwrap() *node.Machine }); ok {
		m = wrapper.Unwrap()
	}
	c.node = m.(*node.Machine)
	c.data = newApplier(c)
	if c.disk != nil {
		c.disk.stored = nil // the machine has it
		c.disk.noteFound()
	}
	return nil
}

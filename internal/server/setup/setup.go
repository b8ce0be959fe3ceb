// SPDX-License-Identifier: Apache-2.0

// Package setup builds a daemon from its configuration, and changes the running daemon when the configuration changes.
// "evensong serve" and embedded daemons both use it.
package setup

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"

	"evensong/internal/server/config"
	"evensong/internal/server/control"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/host"
)

// Config has all settings of a daemon. Assemble fills it in, and its caller may change the exported fields.
type Config struct {
	host.Config
	Admin control.Config
	// Peers are the other daemons, by address and by host name. Without host names there is nothing to look up.
	Peers Peers

	// Start calls Bound, if not nil, when the daemon has its sockets and files, but before it receives anything. Bound
	// can give up rights. An error ends Start. sockets are the paths of all Unix sockets.
	Bound func(sockets []string) error
	// Run calls Started, if not nil, with the daemon that it has started.
	Started func(*Daemon)
	// Reread reads the configuration again for Reload, and resolves its names. Nil: the daemon cannot reload.
	Reread func(context.Context) (config.Config, error)
	// Reloadables are the parts of the program that a reload also changes.
	Reloadables []Reloadable
	// ListenEtcd, if not nil, replaces net.Listen for etcd's port. Listeners and connections need TCP addresses.
	ListenEtcd func(network, address string) (net.Listener, error)

	start *config.Config // for Assemble; nil without it
	parts parts
}

type editKey struct{}

// WithEdit returns a context with which daemon.Start lets edit change the assembled settings. Tests use it to replace
// the sockets of an embedded daemon, which can then run in virtual time.
func WithEdit(ctx context.Context, edit func(*Config)) context.Context {
	return context.WithValue(ctx, editKey{}, edit)
}

// Edit calls the function that WithEdit has put into ctx, if there is one.
func (c *Config) Edit(ctx context.Context) {
	edit, found := ctx.Value(editKey{}).(func(*Config))
	if found {
		edit(c)
	}
}

// Daemon is a running daemon. Its methods may be called concurrently.
type Daemon struct {
	*host.Host
	cfg     Config
	control *control.Control
	finder  *finder
	etcd    *EtcdPort // nil: there is none

	reloading sync.Mutex     // held by a reload
	now       *config.Config // in force, except for settings that need a restart; reloading guards it and parts
	parts     parts
	waiting   []string // settings that the last reload has left for a restart
	renewed   bool     // the daemon has taken renewed files of TLS, and no reload has reported them
}

// Start binds all addresses, builds the machine and runs it. It returns once clients can connect.
func Start(cfg Config, build func(host.Boot) (host.Machine, error)) (*Daemon, error) {
	d := &Daemon{now: cfg.start, parts: cfg.parts}
	cfg.Admin.Reload = d.reloadByOperator
	var err error
	if d.control, err = control.New(&cfg.Admin, &cfg.Config); err != nil {
		return nil, fmt.Errorf("%w: %w", host.ErrConfig, err)
	}
	d.showPeerCertificate()
	open := cfg.Open
	cfg.Open = func(h *host.Host) error {
		err := d.open(h)
		if err == nil && open != nil {
			err = open(h)
		}
		return err
	}
	cfg.Background = append(cfg.Background, d.find, d.seek, d.serveEtcd, d.followRenewals)
	d.cfg = cfg
	if _, err = host.Start(cfg.Config, build); err != nil {
		d.control.Close()
		if d.etcd != nil {
			d.etcd.Close()
		}
		return nil, err
	}
	return d, nil
}

// open opens everything that needs the sockets of host.Start.
func (d *Daemon) open(h *host.Host) error {
	d.Host = h
	cfg := &d.cfg
	if text := textOf(cfg.parts.certificate); text != "" {
		h.Config().Logger.Info("TLS is enabled for clients", "certificate", text)
	}
	if len(cfg.Peers.Fixed)+len(cfg.Peers.Names) > 0 {
		h.CheckBuffer()
	}
	var advertise netip.AddrPort
	if cfg.start != nil {
		advertise = cfg.start.Peering.Advertise
	}
	if cfg.Streams.Trust != nil {
		h.Config().Logger.Info("mutual TLS is enabled between daemons", "certificate", textOf(cfg.parts.peerCertificate))
	}
	sockets := cfg.Transport
	sockets.Bind = h.Addr()
	d.finder = newFinder(&cfg.Peers, ownAddrs(sockets, advertise), h.Config().Logger)
	d.finder.reader = cfg.Reader
	if cfg.Conn == nil {
		d.finder.listed = sockets.Listed
	}
	d.finder.checkFixed()
	d.finder.publish()
	h.SetFound(d.finder.targets()) // the loop does not run yet
	if err := d.openEtcd(cfg.start); err != nil {
		return err
	}
	d.checkAddresses()
	if err := d.control.Open(h); err != nil || cfg.Bound == nil {
		return err
	}
	if err := cfg.Bound(slices.Concat(h.Sockets(), d.control.Sockets())); err != nil {
		return fmt.Errorf("%w: %w", host.ErrConfig, err)
	}
	return nil
}

// find looks up the host names of other daemons until ctx ends.
func (d *Daemon) find(ctx context.Context) {
	if d.cfg.Reread != nil && d.cfg.start != nil && d.cfg.start.Ranked {
		d.finder.found = func() { d.readdress(ctx) }
	}
	d.finder.setHosts = d.setHosts
	if d.dialsNames() && d.cfg.Streams.Host != "" {
		d.finder.keyOf = d.keyOf
	}
	d.finder.run(ctx, d.setPeers)
}

// Run starts a daemon and waits until it has ended. The daemon leaves its cluster when ctx ends, or at the first
// signal. A second signal stops it at once. The process should do nothing else.
func Run(ctx context.Context, cfg Config, build func(host.Boot) (host.Machine, error), signals <-chan os.Signal) error {
	cfg.Alone = true
	if cfg.start != nil && cfg.start.Etcd.Listen != "" {
		cfg.MaxProcs = goruntime.AutoProcs // the goroutines of gRPC compute beside the loop, which keeps a processor
	}
	d, err := Start(cfg, build)
	if err != nil {
		return err
	}
	log, clients := d.Config().Logger, d.ListenAddrs()
	log.Info("ready", "clients", fmt.Sprint(clients), "sockets", fmt.Sprint(d.Sockets()), "daemons", d.Addr().String())
	if open, how := reachOf(clients); open {
		log.Info("clients can connect from other machines", "address", fmt.Sprint(clients),
			"data", dataReach(cfg.Admin.Access), "reason", how)
	} else {
		log.Info("clients can connect from this machine only", "address", fmt.Sprint(clients), "reason", how)
	}
	if cfg.Started != nil {
		cfg.Started(d)
	}
	why := "the program canceled the daemon's context"
	select {
	case <-ctx.Done():
	case s := <-signals:
		why = "signal: " + s.String()
	case <-d.Done(): // after a drain, or because of an error
		if d.Err() == nil {
			log.Info("stopped")
		}
		return d.Err()
	}
	log.Info("stopping", "reason", why)
	d.Leave()
	select {
	case <-signals:
		log.Info("stopping immediately", "reason", "received a second signal")
		d.Stop()
		<-d.Done()
	case <-d.Done():
	}
	log.Info("stopped")
	return d.Err()
}

// AdminAddrs returns the addresses for operators: the path of a socket, and HOST:PORT for TCP.
func (d *Daemon) AdminAddrs() []string { return d.control.Addrs() }

// Control returns the part of the daemon that carries out the requests of operators.
func (d *Daemon) Control() *control.Control { return d.control }

// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strconv"

	"evensong/internal/admin"
	"evensong/internal/proto/advice"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/listener"
	"evensong/internal/server/setup"
)

// assemble builds the host's configuration and the machine of the daemon that cfg describes.
func (cfg *Config) assemble(ctx context.Context) (h setup.Config, build func(host.Boot) (host.Machine, error), err error) {
	var c *config.Config
	self := 0
	if cfg.file != nil {
		c, self, err = cfg.located(ctx)
	} else {
		c, err = cfg.resolved()
	}
	if err != nil {
		return h, nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	found := c // the warnings below depend on the settings, not on DNS
	if cfg.file == nil {
		found = setup.FindPeers(ctx, c, resolver)
	}
	if ctx.Err() != nil {
		return h, nil, ctx.Err()
	}
	h, build, err = setup.Assemble(found, self, cfg.logger())
	if err != nil {
		return h, nil, err
	}
	if cfg.Streams != nil {
		h.Streams.Listener, h.Streams.Dial = cfg.Streams, cfg.Streams.Dial
	}
	setup.LogWarnings(h.Logger, c)
	problem, isUnsealed := c.Unsealed()
	if isUnsealed && cfg.Logger == nil { // an unset variable for the key must not go unnoticed
		slog.WarnContext(ctx, "evensong: "+problem.Text+"; "+problem.Hint)
	}
	if cfg.file != nil {
		h.FollowFile(c, self, cfg.reread)
		return h, build, nil
	}
	for i := range h.Peers.Names {
		h.Peers.Names[i].Sought = false // the running daemon looks them up again at once, and logs failures
	}
	if cfg.AdminSocket {
		err = addSockets(&h, cmp.Or(cfg.RuntimeDir, os.Getenv(admin.EnvDir)))
	}
	return h, build, err
}

// reader returns the reader of the daemon's log, of its answers to operators, and of the texts for its clients.
func (cfg *Config) reader() advice.Reader {
	switch {
	case cfg.file != nil:
		return advice.Operator
	case cfg.AdminSocket:
		return advice.Fields
	}
	return advice.Fields | advice.Methods | advice.NoSocket
}

func (cfg *Config) logger() *slog.Logger { return cmp.Or(cfg.Logger, slog.New(lastResort{})) }

// addSockets adds the sockets of Config.AdminSocket. dir may be empty.
func addSockets(h *setup.Config, dir string) error {
	dir = admin.Dir(dir)
	err := admin.MakeDir(dir)
	if err != nil {
		return advice.Errorf("%w: admin socket: %w%s", ErrBind, err, listener.IfForbidden(err, advice.RuntimeDir))
	}
	h.Admin.Socket = admin.SocketPath(dir, h.Name, h.Transport.Bind.Port())
	h.UnixPrivate = admin.ClientSocket(h.Admin.Socket)
	return nil
}

// expectsData reports whether the daemon joins a cluster, or has voters with which to bootstrap.
func (cfg *Config) expectsData() bool {
	if cfg.file != nil {
		return cfg.file.config.Data.Join || len(cfg.file.config.DataVoters()) > 0
	}
	return cfg.Join || len(cfg.Voters) > 0
}

// local sets what configuration files do not have.
func (cfg *Config) local(c *config.Config) {
	c.Local.Name = cmp.Or(cfg.Name, c.Local.Name)
	if cfg.Bind.Addr().IsValid() {
		c.Local.Bind = []netip.AddrPort{cfg.Bind}
	}
	if cfg.Listen != nil {
		c.Local.Listen = []string{}
	}
	for _, a := range cfg.Listen {
		c.Local.Listen = append(c.Local.Listen, a.String())
	}
	if cfg.Unix != nil {
		c.Local.UnixSockets = slices.Clone(cfg.Unix)
	}
	c.Local.StateDir, c.Sessions.Limit, c.Sessions.ByteBudget = cfg.StateDir, cfg.MaxSessions, int64(cfg.SessionBytes)
}

// resolved converts cfg to the configuration of "evensong serve". Package config checks both by the same rules, and
// package setup builds both kinds of daemon from the result, so they cannot differ.
//
// The zero value differs in three places. An embedded daemon has no listeners, sockets and admin address unless its
// program sets them. With a key or other voters, it binds to all addresses also without peers. Its addresses never
// choose its timers.
func (cfg *Config) resolved() (*config.Config, error) {
	c := config.Config{
		Cluster:  cfg.Cluster,
		Local:    config.Local{Listen: []string{}, UnixSockets: []string{}, UnixMode: cfg.UnixMode},
		Timers:   config.Timers{TokenTimeout: cfg.TokenTimeout},
		Sessions: config.Sessions{Timeout: cfg.ClientTimeout},
		TLS:      config.TLS{Required: cfg.TLSRequired},
		Admin:    config.Admin{Socket: config.NoSocket},
		Reader:   cfg.reader(),
	}
	cfg.local(&c)
	if cfg.DataInMemory {
		c.Data.Durability = config.DataMemory
	}
	if cfg.EtcdLeaseReads {
		c.Etcd.Reads = config.EtcdByLease
	}
	if cfg.Voters != nil {
		c.Primary = config.PrimaryMajority
		c.VoterNames = slices.Clone(cfg.Voters)
	}
	err := errors.Join(cfg.admission(&c), cfg.encryption(&c), cfg.peers(&c), cfg.peering(&c))
	if err != nil {
		return nil, err
	}
	advertise := config.Field{Name: "Advertise", Flag: "advertise", Value: cfg.Advertise}
	if cfg.AdvertiseHost != "" {
		advertise.Name, advertise.Value = "AdvertiseHost", cfg.AdvertiseHost
	}
	c, err = config.Embed(c, []config.Field{
		{Name: "Name", Flag: "name", Value: cfg.Name},
		{Name: "Transport", Flag: "transport", Value: cfg.Transport},
		advertise,
		{Name: "PlainRing", Flag: "accelerated-ring", Value: strconv.FormatBool(!cfg.PlainRing)},
		{Name: "Join", Flag: "join", Value: cfg.Join},
		{Name: "FirstVoters", Flag: "first-voters", Value: cfg.FirstVoters},
		{Name: "DataLimit", Flag: "data-limit", Value: cfg.DataLimit},
		{Name: "DangerousMonitor", Flag: "dangerous-monitor", Value: cfg.DangerousMonitor},
		{Name: "EtcdListen", Flag: "etcd-listen", Value: cfg.EtcdListen},
		{Name: "EtcdAdvertise", Flag: "etcd-advertise", Value: cfg.EtcdAdvertise},
		{Name: "EtcdProgressInterval", Flag: "etcd-progress-interval", Value: cfg.EtcdProgressInterval},
		{Name: "EtcdMaxRequestBytes", Flag: "etcd-max-request-bytes", Value: cfg.EtcdMaxRequestBytes},
		{Name: "EtcdMaxTxnOps", Flag: "etcd-max-txn-ops", Value: cfg.EtcdMaxTxnOps},
	}, hostName)
	return &c, err
}

// Tests replace these variables.
var (
	hostName = os.Hostname
	resolver config.Resolver // nil: the resolver of the system
)

// peers sets the other daemons.
func (cfg *Config) peers(c *config.Config) error {
	for _, p := range cfg.Peers {
		if !p.IsValid() || p.Port() == 0 {
			return fmt.Errorf("the peer %v is not an address with a port", p)
		}
		c.Daemons = append(c.Daemons, config.Daemon{Addr: p})
	}
	for _, s := range cfg.PeerHosts {
		peer, err := config.ParseHost(s)
		if err != nil {
			return fmt.Errorf("PeerHosts: %w", err)
		}
		c.Daemons = append(c.Daemons, peer)
	}
	return nil
}

// encryption sets the cluster's key, or the file that has it.
func (cfg *Config) encryption(c *config.Config) (err error) {
	switch {
	case cfg.ClusterKey == "":
		c.Local.KeyFile = cfg.ClusterKeyFile
	case cfg.ClusterKeyFile != "":
		err = errors.New("both ClusterKey and ClusterKeyFile are set; set only one")
	default:
		c.Keys, err = config.ParseKeys("ClusterKey", cfg.ClusterKey)
	}
	return err
}

// admission sets which clients may connect and what they may do.
func (cfg *Config) admission(c *config.Config) error {
	if t := cfg.TLS; t != nil {
		if len(t.Certificates) == 0 && t.GetCertificate == nil && t.GetConfigForClient == nil {
			return errors.New("TLS has no certificate; set Certificates or GetCertificate")
		}
		c.Certificate = &config.Certificate{TLS: t}
	} else if cfg.TLSRequired {
		return errors.New("TLSRequired needs TLS; set TLS")
	}
	rules, err := config.ParseRules("AccessRules", []byte(cfg.AccessRules), cfg.AccessDeny)
	if err != nil {
		return err
	}
	c.Access = &config.Access{}
	if len(rules.List) > 0 || rules.Deny {
		c.Access.Rules = rules // without any, nothing needs judging
	}
	return nil
}

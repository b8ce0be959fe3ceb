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
	"strings"

	"evensong/internal/admin"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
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
	if h, build, err = setup.Assemble(c, self, cmp.Or(cfg.Logger, slog.New(lastResort{}))); err != nil {
		return h, nil, err
	}
	if cfg.file != nil {
		setup.LogWarnings(h.Logger, c)
		h.FollowFile(c, self, cfg.reread)
		return h, build, nil
	}
	for i := range h.Peers.Names {
		h.Peers.Names[i].Sought = false // the running daemon looks them up, at once
	}
	if cfg.AdminSocket {
		err = addSockets(&h, cmp.Or(cfg.RuntimeDir, os.Getenv(admin.EnvDir)))
	}
	return h, build, err
}

// addSockets adds the sockets of Config.AdminSocket. dir may be empty.
func addSockets(h *setup.Config, dir string) error {
	dir = admin.Dir(dir)
	err := admin.MakeDir(dir)
	if err != nil {
		return fmt.Errorf("%w: admin socket: %w%s", ErrBind, err, host.IfForbidden(err, "Config.RuntimeDir"))
	}
	h.Admin.Socket = admin.SocketPath(dir, h.Name, h.Transport.Bind.Port())
	h.UnixPrivate = admin.ClientSocket(h.Admin.Socket)
	return nil
}

// hasVoters reports whether the daemon knows the voters with which replicated data begins.
func (cfg *Config) hasVoters() bool {
	if cfg.file != nil {
		return len(cfg.file.config.DataVoters()) > 0
	}
	return len(cfg.Voters) > 0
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

// resolved converts cfg to the configuration of "evensong serve". Package host builds both kinds of daemon from it, so
// they cannot differ.
//
// The zero value differs in three places. An embedded daemon has no listeners, sockets and admin address unless its
// program sets them. It binds to all IPv4 addresses. Its timers are always those for one network.
func (cfg *Config) resolved() (*config.Config, error) {
	c := &config.Config{
		Cluster: cfg.Cluster,
		Local: config.Local{
			Bind: []netip.AddrPort{netip.AddrPortFrom(netip.IPv4Unspecified(), config.DefaultPort)}, Listen: []string{},
			UnixSockets: []string{}, UnixMode: cfg.UnixMode, KeyFile: cfg.ClusterKeyFile,
		},
		Ring:     config.Ring{Accelerated: !cfg.PlainRing},
		Timers:   config.Timers{Profile: config.ProfileLAN, TokenTimeout: cfg.TokenTimeout},
		Sessions: config.Sessions{Timeout: cfg.ClientTimeout},
		TLS:      config.TLS{Required: cfg.TLSRequired},
		Admin:    config.Admin{Socket: config.NoSocket},
		Etcd:     config.Etcd{Listen: cfg.EtcdListen, Advertise: cfg.EtcdAdvertise, Progress: cfg.EtcdProgressInterval},
	}
	c.Etcd.RequestBytes = int64(cfg.EtcdMaxRequestBytes)
	c.Embedded = true
	c.Reword = cfg.advice().reword
	c.DangerousMonitor = cfg.DangerousMonitor
	c.Data.Limit = cfg.DataLimit
	if cfg.DataLimit != 0 && (cfg.DataLimit < 1<<20 || cfg.DataLimit > 64<<30) {
		return nil, fmt.Errorf("DataLimit is %d bytes; use 1 MiB to 64 GiB, or 0 for the default", cfg.DataLimit)
	}
	c.Etcd.TxnOps = cfg.EtcdMaxTxnOps
	if cfg.EtcdLeaseReads {
		c.Etcd.Reads = config.EtcdByLease
	}
	cfg.local(c)
	name, bind := c.Local.Name, c.Local.Bind[0]
	if name == "" {
		var err error
		if name, err = hostName(); err != nil {
			return nil, fmt.Errorf("%w; set Name", err)
		}
		c.Local.Name = name
	}
	if err := cfg.admission(c); err != nil {
		return nil, err
	}
	if err := cfg.encryption(c); err != nil {
		return nil, err
	}
	if cfg.Voters != nil {
		if !slices.Contains(cfg.Voters, name) {
			return nil, fmt.Errorf("this daemon, %q, is not in Voters; set Name to its name in that list, or add it", name)
		}
		c.Primary, c.VoterNames = config.PrimaryMajority, slices.Clone(cfg.Voters)
	}
	self := bind
	if self.Addr().IsUnspecified() {
		self = netip.AddrPortFrom(netip.Addr{}, self.Port()) // the other daemons know where this one is
	}
	daemons := []config.Daemon{{Name: name, Addr: self}}
	for _, p := range cfg.Peers {
		switch {
		case !p.IsValid() || p.Port() == 0:
			return nil, fmt.Errorf("the peer %v is not an address with a port", p)
		case p != bind:
			daemons = append(daemons, config.Daemon{Addr: p})
		}
	}
	for _, s := range cfg.PeerHosts {
		peer, err := config.ParseHost(s)
		if err != nil {
			return nil, fmt.Errorf("PeerHosts: %w", err)
		}
		if peer.Addr != bind {
			daemons = append(daemons, peer)
		}
	}
	c.SetDaemons(daemons)
	return c, nil
}

// encryption sets the cluster's key, if cfg has it as text.
func (cfg *Config) encryption(c *config.Config) (err error) {
	switch {
	case cfg.ClusterKey == "":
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

// hostName derives a daemon name from the host name.
func hostName() (string, error) {
	s, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("the host name is unknown: %w", err)
	}
	s, _, _ = strings.Cut(s, ".")
	return config.ShortName(s), nil
}

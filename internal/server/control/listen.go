// SPDX-License-Identifier: Apache-2.0

// Package control lets operators watch and steer a running daemon. It implements the daemon's side of the admin API.
package control

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/admin/longname"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/listener"
	"evensong/internal/shared/inproc"
)

// Config has the addresses for operators of a daemon, and their permissions. With the zero value, they reach it only
// through other daemons.
type Config struct {
	// Socket is the path of the Unix socket, for the daemon's own user and root. Empty: none.
	Socket string
	// Optional means that the daemon also starts without the socket, with a warning. Before that, it tries the path
	// Fallback, unless that is empty.
	Optional bool
	Fallback string
	// Listen are HOST:PORT pairs for TCP, which need TokenFile.
	Listen []string
	// TokenFile has the tokens that admit clients over TCP; see admin.ReadTokens.
	TokenFile string
	// CertFile and KeyFile are the certificate for TCP in PEM. Both empty: plain TCP.
	CertFile, KeyFile string
	// Dangerous permits the commands that disturb service.
	Dangerous bool
	// Daemons are the daemons of the configuration. Foreign: this machine does not have the daemon's address.
	Daemons []api.Member
	Foreign bool
	// EtcdDoors and Access are for the status, which reads the users of the password file. Access may be nil.
	EtcdDoors []api.Door
	Access    *config.Access
	// NoFile means that no file lists the daemons. The voters then say which daemons are missing.
	NoFile bool
	// TimerSettings are the names of the settings with which an operator has chosen timers.
	TimerSettings []string
	// Names are the long names of daemons. Nil: there are none.
	Names *longname.Table
	// Level is the level of the log. Nil: operators cannot change it.
	Level *slog.LevelVar
	// LogLost returns the number of lines that could not be written to the log. Nil: not known.
	LogLost func() uint64
	// Embedded is for api.Status.
	Embedded bool
	// Reload reads the configuration again.
	Reload func(context.Context) (api.Reloaded, error)
}

// validate returns all errors of a, or nil.
func (a *Config) validate() error {
	var errs []error
	if len(a.Listen) > 0 && a.TokenFile == "" {
		errs = append(errs, errors.New("the admin API over TCP needs a token file; set --admin-token-file"))
	}
	if (a.CertFile == "") != (a.KeyFile == "") {
		errs = append(errs, errors.New("the admin API needs a certificate and its key; set both --admin-cert and --admin-key, or neither"))
	}
	return errors.Join(errs...)
}

// UseDefaultSocket sets the socket at which commands look for daemon self of c, unless c has another one or none.
func (a *Config) UseDefaultSocket(c *config.Config, self int) {
	if c.Admin.Socket != "" {
		return
	}
	path := func(dir string) string {
		return admin.SocketPath(dir, c.Daemons[self].Name, c.Daemons[self].Addr.Port())
	}
	a.Socket, a.Optional = path(admin.Dir(c.Local.RuntimeDir)), true
	if c.Local.RuntimeDir != "" {
		a.Fallback = path(admin.Dir("")) // commands without --runtime-dir look there
	}
}

// hosts returns the names of this host in its settings and in the file. name is the name of the daemon.
func (a *Config) hosts(name string) []string {
	addrs := slices.Clone(a.Listen)
	for _, d := range a.Daemons {
		if d.Name == name {
			addrs = append(addrs, d.Address, d.Admin)
		}
	}
	var names []string
	for _, addr := range addrs {
		if name, _, err := net.SplitHostPort(addr); err == nil && name != "" {
			names = append(names, name)
		}
	}
	return names
}

// Control answers operators of a daemon, at its own sockets and through other daemons.
type Control struct {
	// EtcdURL is the URL of the port for etcd's clients, for the status. Set it before Open.
	EtcdURL string
	// AddressProblems are for the status. A new certificate changes them.
	AddressProblems atomic.Pointer[[]api.AddressProblem]
	// PeerCertificate is the mutual TLS in force between daemons, for the status.
	PeerCertificate atomic.Pointer[config.Certificate]
	// RefusedFiles are the files of TLS that differ from those in force, for the status.
	RefusedFiles atomic.Pointer[[]api.RefusedFiles]
	// Machines has the problems of the state machines in the program that embeds the daemon.
	Machines inproc.Problems

	host        *host.Host
	cfg         atomic.Pointer[Config]
	server      *admin.Server
	listeners   []net.Listener
	certificate atomic.Pointer[tls.Certificate] // for TCP

	asks       asks
	calls      calls
	changed    chan struct{} // has a value after a membership change
	drain      drain
	diskSize   diskSize
	partitions atomic.Uint64 // commands about partitions: a new one cancels one that is delayed
}

// New returns the control of a daemon, and makes the configuration of its host use it. Call Open when the daemon has
// bound its own addresses.
func New(cfg *Config, h *host.Config) (*Control, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Control{changed: make(chan struct{}, 1), drain: drain{over: make(chan struct{}), told: make(chan struct{})}}
	c.asks.waiting = map[uint64]chan<- *datajson.Answer{}
	c.calls = calls{last: rand.Uint64(), waiting: map[uint64]call{}}
	c.cfg.Store(cfg)
	h.Replies, h.Messages, h.Changed = c.asks.answer, c.handleMessage, c.handleChange
	h.Background = append(h.Background, c.run, c.introduce)
	return c, nil
}

// Open binds the addresses for operators. Close must follow if the daemon does not start.
func (c *Control) Open(h *host.Host) (err error) {
	c.host = h
	a, cfg := c.cfg.Load(), h.Config()
	sc := admin.Config{
		Dangerous: a.Dangerous, Logger: cfg.Logger, Events: h.History(), Others: others{c}, Sealed: cfg.Keys != nil, Hosts: a.hosts(cfg.Name),
		Measure: c.measurePaths, Names: a.Names, Budget: h.Budget(), Reader: cfg.Reader,
	}
	sc.FindDaemon = func(ctx context.Context, name string) (string, error) {
		short, _, err := c.findDaemon(ctx, name)
		return short, err
	}
	if a.TokenFile != "" {
		if sc.Tokens, err = admin.ReadTokens(a.TokenFile); err != nil {
			return fmt.Errorf("%w: admin token file: %w", host.ErrConfig, err)
		}
	}
	if a.CertFile != "" {
		_, err := c.RenewCertificate()
		if err != nil {
			return fmt.Errorf("%w: %w", host.ErrConfig, err)
		}
		sc.TLS = &tls.Config{
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate.Load(), nil },
			MinVersion:     tls.VersionTLS13, NextProtos: []string{"http/1.1"},
		}
	}
	c.server = admin.NewServer(sc, c)
	if a.Socket != "" {
		if err := c.openSocket(a); err != nil {
			return err
		}
	}
	for _, addr := range a.Listen {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("%w: admin API: %w", host.ErrBind, err)
		}
		c.listeners = append(c.listeners, l)
		if t, ok := l.Addr().(*net.TCPAddr); ok && !t.IP.IsLoopback() && sc.TLS == nil {
			c.log().Warn("the admin API accepts connections from the network without TLS, so attackers can read the tokens; set --admin-cert and --admin-key", "address", l.Addr().String())
		}
	}
	return nil
}

// RenewCertificate reads the certificate for TCP, and describes it if it is new. After an error, the old one stays.
func (c *Control) RenewCertificate() (text string, err error) {
	a := c.cfg.Load()
	pair, err := config.LoadKeyPair(a.CertFile, a.KeyFile)
	if err != nil {
		return "", fmt.Errorf("cannot load the admin certificate %s and its key %s: %w. Both files must be PEM",
			a.CertFile, a.KeyFile, err)
	}
	old := c.certificate.Load()
	if old != nil {
		if err := config.CheckRenewal(old, &pair, time.Now()); err != nil {
			return "", err
		}
	}
	c.certificate.Store(&pair)
	if old != nil && slices.EqualFunc(old.Certificate, pair.Certificate, bytes.Equal) {
		return "", nil
	}
	return "admin certificate for " + config.CertificateNames(pair.Leaf), nil
}

// ReloadTokens reads a token file, and reports whether its tokens are new. After an error, the old tokens stay.
func (c *Control) ReloadTokens(path string) (changed bool, err error) {
	tokens, err := admin.ReadTokens(path)
	if err != nil {
		return false, err
	}
	return c.server.SetTokens(tokens), nil
}

// openSocket makes the Unix socket.
func (c *Control) openSocket(a *Config) error {
	l, err := listenUnix(a.Socket)
	if err != nil && a.Fallback != "" {
		if other, otherErr := listenUnix(a.Fallback); otherErr == nil {
			c.log().Warn("cannot create the admin socket in the runtime directory; using the default path", "path", a.Fallback, "reason", err.Error())
			l, err = other, nil
		}
	}
	switch {
	case err == nil:
		c.listeners = append(c.listeners, l)
	case a.Optional:
		c.log().Warn("cannot create the admin socket, so \"evensong status\" cannot reach this daemon; choose another path with --admin-socket or --runtime-dir", "reason", err.Error())
	default:
		return advice.Errorf("%w: %w", host.ErrBind, err)
	}
	return nil
}

// listenUnix makes a socket that only the daemon's user and root can open.
func listenUnix(path string) (net.Listener, error) {
	if err := admin.MakeDir(filepath.Dir(path)); err != nil {
		return nil, advice.Errorf("admin socket: %w%s", err, listener.IfForbidden(err, advice.AdminSocket))
	}
	l, err := listener.ListenUnix(path, 0o600, "")
	if err != nil {
		return nil, advice.Errorf("admin socket %s: %w%s", path, err, listener.IfForbidden(err, advice.AdminSocket))
	}
	return l, nil
}

// run answers operators until ctx ends.
func (c *Control) run(ctx context.Context) {
	for _, l := range c.listeners {
		if err := c.server.Serve(l); err != nil {
			c.log().Error("admin API stopped", "reason", err.Error(), "address", l.Addr().String())
		}
	}
	<-ctx.Done()
	c.Close()
}

// Close ends the answers and removes the sockets.
func (c *Control) Close() {
	if c.server != nil {
		c.server.Close()
	}
	for _, l := range c.listeners {
		l.Close()
	}
}

// Update applies the settings of another configuration that can change while the daemon runs.
func (c *Control) Update(next *Config) {
	cfg := *c.cfg.Load()
	cfg.Daemons, cfg.Dangerous = next.Daemons, next.Dangerous
	cfg.EtcdDoors = next.EtcdDoors
	cfg.Access = next.Access
	c.cfg.Store(&cfg)
	c.server.SetDangerous(cfg.Dangerous)
}

// Server returns the server of the admin API. It exists after Open, also without listeners.
func (c *Control) Server() *admin.Server { return c.server }

func (c *Control) log() *slog.Logger { return c.host.Config().Logger }

// Sockets returns the paths of the Unix sockets for operators.
func (c *Control) Sockets() (paths []string) {
	for _, l := range c.listeners {
		if l.Addr().Network() == "unix" {
			paths = append(paths, l.Addr().String())
		}
	}
	return paths
}

// Addrs returns the addresses for operators: the path of a socket, and HOST:PORT for TCP.
func (c *Control) Addrs() []string {
	out := []string{}
	for _, l := range c.listeners {
		out = append(out, l.Addr().String())
	}
	return out
}

// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"evensong/internal/admin"
	"evensong/internal/proto/advice"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/shared/errno"
)

// An EtcdPort is the port of a daemon for etcd's clients.
type EtcdPort struct {
	Host      *host.Host
	Admin     admin.Daemon   // for the metrics and the member list
	Listeners []EtcdListener // in the order of EtcdListen, and then of EtcdMetricsListen
	URL       string         // that the daemon announces
	Leased    bool           // reads trust the clocks

	access   atomic.Pointer[EtcdAccess]
	limits   atomic.Pointer[EtcdLimits]
	progress atomic.Int64
}

// An EtcdListener is one address of the port.
type EtcdListener struct {
	net.Listener
	// TLS returns the present settings for a handshake, with the protocols for ALPN; nil: the listener is plain.
	TLS func(*tls.ClientHelloInfo) (*tls.Config, error)
	// Loopback says that the listener is plain, and that the operator has given it a loopback address.
	Loopback bool
	// OnlyProbes says that the listener serves health checks and metrics, but no calls.
	OnlyProbes bool
}

// Close closes the listeners.
func (p *EtcdPort) Close() {
	for _, l := range p.Listeners {
		_ = l.Close()
	}
}

// ProgressInterval returns the time between two notices for an idle watcher. A reload changes it before it replaces
// the Access.
func (p *EtcdPort) ProgressInterval() time.Duration { return time.Duration(p.progress.Load()) }

func etcdProgress(c *config.Config) time.Duration {
	return cmp.Or(c.Etcd.Progress, config.DefaultEtcdProgress)
}

// configure puts the settings of a start or a reload in force.
func (p *EtcdPort) configure(c *config.Config, from *parts) {
	p.progress.Store(int64(etcdProgress(c)))
	p.limits.Store(new(etcdLimits(c)))
	old := p.access.Swap(newEtcdAccess(c, from))
	if old != nil {
		close(old.Replaced)
	}
}

// ServeEtcd serves a port until ctx ends, and closes its listeners. Package etcdapi sets it. That package is a module
// of its own, so it forces no version of gRPC on a program without it.
var ServeEtcd func(ctx context.Context, p *EtcdPort)

// EtcdPort returns the port for etcd's clients; nil: the daemon has none.
func (d *Daemon) EtcdPort() *EtcdPort { return d.etcd }

// openEtcd binds the port for etcd's clients, if the daemon has one.
func (d *Daemon) openEtcd(c *config.Config) error {
	if c == nil || c.Etcd.Listen == "" {
		return nil
	}
	if ServeEtcd == nil {
		return fmt.Errorf(`%w: EtcdListen needs a program with this line: import _ "evensong/etcdapi"`, host.ErrConfig)
	}
	self := c.Index(d.Config().Name)
	list, err := etcdAddresses(c, self)
	if err != nil {
		return fmt.Errorf("%w: %w", host.ErrConfig, err)
	}
	d.etcd = &EtcdPort{Host: d.Host, Admin: d.control, Leased: c.Etcd.Reads == config.EtcdByLease}
	written, _ := config.ParseEtcdListen(c.Etcd.Listen) // etcdAddresses has checked it
	var bound []string
	for i, a := range list {
		l, err := d.listenEtcd(a, advice.EtcdListen.For(c.Reader))
		if err != nil {
			return err
		}
		l.Loopback = l.Loopback && written[i].Host != ""
		d.etcd.Listeners = append(d.etcd.Listeners, l)
		list[i].Port = uint16(l.Addr().(*net.TCPAddr).Port)
		bound = append(bound, l.Addr().String())
	}
	err = d.openEtcdMetrics(c, self)
	if err != nil {
		return err
	}
	d.etcd.URL = etcdURL(c, self, list)
	d.etcd.configure(c, &d.parts)
	d.control.EtcdURL = d.etcd.URL
	log := d.Config().Logger
	log.Info("the port for etcd's clients is open", "address", strings.Join(bound, " "), "url", d.etcd.URL)
	logProblems(log, d.parts.etcdWarnings(c, self)...)
	return nil
}

// openEtcdMetrics binds the addresses of EtcdMetricsListen.
func (d *Daemon) openEtcdMetrics(c *config.Config, self int) error {
	if c.Etcd.MetricsListen == "" {
		return nil
	}
	list, err := resolveEtcdListen(c, self, "EtcdMetricsListen", c.Etcd.MetricsListen)
	if err != nil {
		return fmt.Errorf("%w: %w", host.ErrConfig, err)
	}
	for _, a := range list {
		l, err := d.listenEtcd(a, "EtcdMetricsListen (--etcd-metrics-listen)")
		if err != nil {
			return err
		}
		l.OnlyProbes = true
		d.etcd.Listeners = append(d.etcd.Listeners, l)
		d.Config().Logger.Info("the port for etcd's health checks and metrics is open", "address", l.Addr().String())
	}
	return nil
}

// listenEtcd binds an address. setting names its source, for errors.
func (d *Daemon) listenEtcd(a config.EtcdAddress, setting string) (EtcdListener, error) {
	listen := d.cfg.ListenEtcd
	if listen == nil {
		listen = net.Listen
	}
	l, err := listen("tcp", net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port))))
	if err != nil {
		next := "Correct " + setting
		if errno.Is(err, syscall.EADDRINUSE) {
			next = "If etcd runs on this machine, stop it, or choose another port with " + setting
		}
		// Without the cause in the chain, the command adds no advice about its other ports.
		return EtcdListener{}, fmt.Errorf("%w: the port for etcd's clients: %s. %s", host.ErrBind, err.Error(), next)
	}
	if a.TLS {
		return EtcdListener{Listener: l, TLS: d.etcdTLS}, nil
	}
	return EtcdListener{Listener: l, Loopback: l.Addr().(*net.TCPAddr).IP.IsLoopback()}, nil
}

func (d *Daemon) serveEtcd(ctx context.Context) {
	if d.etcd != nil {
		ServeEtcd(ctx, d.etcd)
	}
}

// etcdCiphers are the ciphers for TLS 1.2: those with forward secrecy and authenticated encryption, as in TLS 1.3.
var etcdCiphers = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// etcdTLS returns the settings of TLS that other clients get at this moment, but also allows TLS 1.2. etcd's own
// library up to 3.5.7 supports no later version.
func (d *Daemon) etcdTLS(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c := d.Host.TLS()
	if c == nil {
		return nil, errors.New("a reload has removed TLSCertificate")
	}
	if c.GetConfigForClient != nil {
		chosen, err := c.GetConfigForClient(hello)
		if err != nil {
			return nil, err
		}
		c = cmp.Or(chosen, c)
	}
	c = c.Clone()
	c.MinVersion = tls.VersionTLS12
	if d.cfg.start.TLS.CertFile == "" { // a program that embeds the daemon has given its own settings
		c.MinVersion = max(c.MinVersion, d.cfg.TLS.MinVersion)
	}
	c.CipherSuites = etcdCiphers
	c.NextProtos = []string{"h2", "http/1.1"}
	return c, nil
}

// etcdAddresses returns the addresses that daemon self binds.
func etcdAddresses(c *config.Config, self int) ([]config.EtcdAddress, error) {
	return resolveEtcdListen(c, self, "EtcdListen", c.Etcd.Listen)
}

// resolveEtcdListen returns the addresses in the value of a setting, with the hosts that daemon self binds.
func resolveEtcdListen(c *config.Config, self int, setting, value string) ([]config.EtcdAddress, error) {
	written, err := config.ParseEtcdListen(value)
	if err != nil {
		return nil, err
	}
	list := slices.Clone(written)
	for i, a := range written {
		if a.Host != "" {
			continue
		}
		samePort := func(o config.EtcdAddress) bool { return o.Port == a.Port && o.Host != "" && a.Port != 0 }
		list[i].Host, err = etcdHost(c, self, setting, slices.ContainsFunc(written, samePort))
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(written, func(o config.EtcdAddress) bool { return samePort(o) && o.Host == list[i].Host }) {
			return nil, fmt.Errorf("%s in %s means %s, and the list has that address too; "+
				"write a host, or another port", a.URL(), setting, list[i].URL())
		}
	}
	return list, nil
}

// etcdHost returns the host that daemon self binds for an address without one. Empty means all addresses. isShared says
// that another address of the list has the same port, so the daemon cannot bind all addresses.
func etcdHost(c *config.Config, self int, setting string, isShared bool) (string, error) {
	d := c.Daemons[self]
	own := d.Addr.Addr()
	neighbor := func(o config.Daemon) bool { return o.Addr.Addr() != own && o.Addr.Addr().IsLoopback() }
	switch {
	case len(d.Interfaces) > 0:
		i := slices.IndexFunc(d.Interfaces, func(in config.Interface) bool { return in.Client && in.Addr.IsValid() })
		if i < 0 {
			return "", fmt.Errorf("daemon %q has no interface for clients; add one, or write a host in %s",
				d.Name, setting)
		}
		return d.Interfaces[i].Addr.String(), nil
	case own.IsLoopback() && slices.ContainsFunc(c.Daemons, neighbor):
		return own.String(), nil
	case isShared:
		return ownAddress(d), nil
	}
	return "", nil
}

// ownAddress returns the address at which other machines probably reach a daemon.
func ownAddress(d config.Daemon) string {
	if d.Addr.Addr().IsValid() && !d.Addr.Addr().IsUnspecified() {
		return d.Addr.Addr().String()
	}
	here, _ := config.ThisHost()
	outer := config.PreferIPv4(slices.DeleteFunc(here.Addrs, func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() }))
	if len(outer) == 0 {
		return "127.0.0.1"
	}
	return outer[0].String()
}

// etcdURL returns the URL that daemon self announces: that of its first address that other machines can reach.
func etcdURL(c *config.Config, self int, list []config.EtcdAddress) string {
	firstOuter := slices.IndexFunc(list, func(a config.EtcdAddress) bool { return !a.IsLoopback() })
	a := list[max(0, firstOuter)]
	if set, err := config.ParseEtcdAddress(c.Etcd.Advertise); err == nil {
		set.TLS = set.TLS || a.TLS && !strings.Contains(c.Etcd.Advertise, "://")
		return set.URL()
	}
	const room = 240 // for a host name in a URL that the data can hold
	switch d := c.Daemons[self]; {
	case !a.IsAny():
	case d.Host != "" && len(d.Host) <= room: // certificates usually have the name
		a.Host = d.Host
	default:
		a.Host = ownAddress(d)
	}
	return a.URL()
}

// etcdWarnings returns the problems of the port that do not keep daemon self from starting.
func (p *parts) etcdWarnings(c *config.Config, self int) (out []config.Problem) {
	warn := func(text, hint string) {
		out = append(out, config.Problem{Severity: config.Warning, Text: text, Hint: hint})
	}
	list, err := etcdAddresses(c, self)
	if err != nil {
		warn(err.Error(), "")
		return out
	}
	if len(c.DataVoters()) == 0 && !c.Data.Join {
		warn(`the replicated data has no voters, so etcd's clients get "no leader" unless another daemon has the data`,
			advice.NameVoters.For(c.Reader)+" "+c.Daemons[self].Name)
	}
	own, _ := listenAddrs(c, c.Daemons[self])
	takesOwnPort := func(a config.EtcdAddress) bool {
		ip, _ := netip.ParseAddr(a.Host)
		return a.Port != 0 && slices.ContainsFunc(own, func(l netip.AddrPort) bool {
			return l.Port() == a.Port && (a.IsAny() || l.Addr().IsUnspecified() || l.Addr() == ip)
		})
	}
	if slices.ContainsFunc(list, takesOwnPort) {
		warn("EtcdListen has the TCP port of the daemon's other clients", "use another port, such as 2379")
	}
	written, _ := config.ParseEtcdListen(c.Etcd.Listen) // etcdAddresses has checked it
	hasPeersOutside := len(c.Daemons) > 1 && !c.Daemons[self].Addr.Addr().IsLoopback()
	for i, a := range written {
		if a.Host == "" && list[i].IsLoopback() && hasPeersOutside {
			a.Host = "0.0.0.0"
			warn("the daemon's interface for clients is a loopback address, so other machines cannot reach "+list[i].URL(),
				"to serve etcd's clients of other machines, write "+a.URL()+" in EtcdListen")
		}
	}
	guarded := p.node.Session.EtcdDemands.Any()
	if guarded {
		out = append(out, p.guardProblems(c, self)...)
	}
	outer := slices.DeleteFunc(list, config.EtcdAddress.IsLoopback)
	hasPlain := slices.ContainsFunc(outer, func(a config.EtcdAddress) bool { return !a.TLS })
	switch {
	case !guarded && c.Access != nil && c.Access.PasswordsFile != "":
		warn("the daemon has passwords, but etcd's clients need no credentials",
			"allow only the method PWORD, or add an access rule such as: allow read,change space=etcd name=NAME")
	case len(outer) == 0:
	case !guarded:
		warn("programs on other machines can connect to the port for etcd's clients, and need no credentials "+
			"unless etcd's authentication is enabled",
			"write https:// in EtcdListen and set TLSClientCA, or listen at 127.0.0.1")
	case hasPlain:
		warn("the port for etcd's clients has no TLS, so other machines can read passwords, tokens and keys",
			"write https:// in EtcdListen")
	}
	return out
}

// etcdPreflight returns the warnings of etcdWarnings for a daemon that does not run.
func etcdPreflight(c *config.Config, self int) []config.Problem {
	_, err := config.ParseEtcdListen(c.Etcd.Listen)
	if err != nil {
		return nil
	}
	from := parts{access: cmp.Or(c.Access, &config.Access{}), certificate: c.Certificate, keys: c.Keys}
	from.node.Session.EtcdDemands = from.etcdDemands(c.Etcd.Listen)
	return from.etcdWarnings(c, self)
}

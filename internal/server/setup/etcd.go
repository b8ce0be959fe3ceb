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

	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/shared/errno"
)

// An EtcdPort is the port of a daemon for etcd's clients.
type EtcdPort struct {
	Host     *host.Host
	Listener net.Listener
	// TLS is for the handshakes on Listener; nil: the port has no TLS. It follows reloads, and sets the protocols for
	// ALPN.
	TLS    *tls.Config
	URL    string // that the daemon announces
	Leased bool   // reads trust the clocks

	access   atomic.Pointer[EtcdAccess]
	progress atomic.Int64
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
	p.setAccess(from)
}

// ServeEtcd serves a port until ctx ends, and closes its listener. Package etcdapi sets it. That package is a module of
// its own, so a program without it gets no version of gRPC forced on it.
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
	a, err := etcdAddress(c, self)
	if err != nil {
		return fmt.Errorf("%w: %w", host.ErrConfig, err)
	}
	l, err := net.Listen("tcp", net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port))))
	if err != nil {
		advice := "Correct EtcdListen (--etcd-listen)"
		if errno.Is(err, syscall.EADDRINUSE) {
			advice = "If etcd runs on this machine, stop it, or choose another port with EtcdListen (--etcd-listen)"
		}
		// Without the cause in the chain, the command adds no advice about its other ports.
		return fmt.Errorf("%w: the port for etcd's clients: %s. %s", host.ErrBind, err.Error(), advice)
	}
	a.Port = uint16(l.Addr().(*net.TCPAddr).Port)
	d.etcd = &EtcdPort{Host: d.Host, Listener: l, URL: etcdURL(c, self, a), Leased: c.Etcd.Reads == config.EtcdByLease}
	if a.TLS {
		d.etcd.TLS = &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: d.etcdTLS}
	}
	d.etcd.configure(c, &d.parts)
	d.control.EtcdURL = d.etcd.URL
	log := d.Config().Logger
	log.Info("the port for etcd's clients is open", "address", l.Addr().String(), "url", d.etcd.URL)
	for _, p := range etcdWarnings(c, self, d.etcd.Access().Guarded) {
		log.Log(context.Background(), LevelOf(p), "configuration", "reason", p.String())
	}
	return nil
}

func (d *Daemon) serveEtcd(ctx context.Context) {
	if d.etcd != nil {
		ServeEtcd(ctx, d.etcd)
	}
}

// etcdTLS returns the settings of TLS that other clients get at this moment.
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
	c.NextProtos = []string{"http/1.1", "h2"} // clients of JSON offer both, clients of gRPC only the second
	return c, nil
}

// etcdAddress returns the address that daemon self binds. Without a host in EtcdListen, these are all addresses, unless
// the file restricts the daemon's interfaces, or has several daemons at loopback addresses.
func etcdAddress(c *config.Config, self int) (config.EtcdAddress, error) {
	if err := c.CheckEtcd(); err != nil {
		return config.EtcdAddress{}, err
	}
	a, err := config.ParseEtcdAddress(c.Etcd.Listen)
	d := c.Daemons[self]
	own := d.Addr.Addr()
	neighbor := func(o config.Daemon) bool { return o.Addr.Addr() != own && o.Addr.Addr().IsLoopback() }
	switch {
	case err != nil || a.Host != "":
	case len(d.Interfaces) > 0:
		i := slices.IndexFunc(d.Interfaces, func(in config.Interface) bool { return in.Client && in.Addr.IsValid() })
		if i < 0 {
			return a, fmt.Errorf("daemon %q has no interface for clients; add one, or write a host in EtcdListen", d.Name)
		}
		a.Host = d.Interfaces[i].Addr.String()
	case own.IsLoopback() && slices.ContainsFunc(c.Daemons, neighbor):
		a.Host = own.String()
	}
	return a, err
}

// etcdURL returns the URL that daemon self announces for its port at a.
func etcdURL(c *config.Config, self int, a config.EtcdAddress) string {
	if set, err := config.ParseEtcdAddress(c.Etcd.Advertise); err == nil {
		set.TLS = set.TLS || a.TLS && !strings.Contains(c.Etcd.Advertise, "://")
		return set.URL()
	}
	const room = 240 // for a host name in a URL that the data can hold
	switch d := c.Daemons[self]; {
	case !a.IsAny():
	case d.Host != "" && len(d.Host) <= room: // certificates usually have the name
		a.Host = d.Host
	case d.Addr.Addr().IsValid() && !d.Addr.Addr().IsUnspecified():
		a.Host = d.Addr.Addr().String()
	default:
		a.Host = "127.0.0.1"
		here, _ := config.ThisHost()
		outer := slices.DeleteFunc(here.Addrs, func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() })
		if outer = config.PreferIPv4(outer); len(outer) > 0 {
			a.Host = outer[0].String()
		}
	}
	return a.URL()
}

// etcdWarnings returns the problems of the port that do not keep daemon self from starting.
func etcdWarnings(c *config.Config, self int, guarded bool) (out []config.Problem) {
	warn := func(text, hint string) {
		out = append(out, config.Problem{Severity: config.Warning, Text: text, Hint: hint})
	}
	a, err := etcdAddress(c, self)
	if err != nil {
		warn(err.Error(), "")
		return out
	}
	if len(c.DataVoters()) == 0 {
		warn(`the replicated data has no voters, so etcd's clients get "no leader" unless another daemon has the data`,
			"set --data-voters to the names of the daemons; for a single daemon: --data-voters "+c.Daemons[self].Name)
	}
	own, _ := listenAddrs(c, c.Daemons[self])
	ip, _ := netip.ParseAddr(a.Host)
	if a.Port != 0 && slices.ContainsFunc(own, func(l netip.AddrPort) bool {
		return l.Port() == a.Port && (a.IsAny() || l.Addr().IsUnspecified() || l.Addr() == ip)
	}) {
		warn("EtcdListen has the TCP port of the daemon's other clients", "use another port, such as 2379")
	}
	switch {
	case !guarded && c.Access != nil && c.Access.PasswordsFile != "":
		warn("the daemon has passwords, but etcd's clients need no credentials",
			"allow only the method PWORD, or add an access rule such as: allow read,change space=etcd name=NAME")
	case ip.IsLoopback() || a.Host == "localhost":
	case !guarded:
		warn("programs on other machines can connect to the port for etcd's clients, and need no credentials",
			"write https:// in EtcdListen and set TLSClientCA, or listen at 127.0.0.1")
	case !a.TLS:
		warn("the port for etcd's clients has no TLS, so other machines can read passwords, tokens and keys",
			"write https:// in EtcdListen")
	}
	return out
}

// etcdPreflight returns the warnings of etcdWarnings for a daemon that does not run.
func etcdPreflight(c *config.Config, self int) []config.Problem {
	a, err := config.ParseEtcdAddress(c.Etcd.Listen)
	if err != nil {
		return nil
	}
	from := parts{access: cmp.Or(c.Access, &config.Access{}), certificate: c.Certificate}
	return etcdWarnings(c, self, newEtcdAccess(&from, a.TLS).Guarded)
}

// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/server/config"
)

// Clients use an announced address only after a failure. So a wrong one would go unnoticed until then.

// AddressProblems returns the problems of the addresses that daemon self would announce on this machine.
func AddressProblems(c *config.Config, self int) []api.AddressProblem {
	listen, _ := listenAddrs(c, c.Daemons[self]) // Preflight and Assemble report the error
	return addressProblems(c, self, listen, c.Certificate.Config())
}

// checkAddresses compares the addresses of the start with the present certificate. It logs the new problems.
func (d *Daemon) checkAddresses() {
	start := d.cfg.start
	if start == nil {
		return
	}
	list := addressProblems(start, start.Index(d.Config().Name), d.ListenAddrs(), d.parts.certificate.Config())
	before := d.control.AddressProblems.Swap(&list)
	for _, p := range list {
		if before == nil || !slices.Contains(*before, p) {
			d.Config().Logger.Warn("configuration", "reason", warningOf(p).String())
		}
	}
}

func warningOf(p api.AddressProblem) config.Problem {
	return config.Problem{Severity: config.Warning, Text: p.Text, Hint: p.Next}
}

func addressProblems(c *config.Config, self int, listen []netip.AddrPort, t *tls.Config) []api.AddressProblem {
	out := etcdURLProblems(c, self, t)
	hasOthers := len(c.Daemons) > 1 || len(c.DataVoters()) > 1
	if t == nil || !hasOthers {
		return out
	}
	hosts := announcedHosts(c, self, listen)
	if len(hosts) == 0 || covers(t, hosts...) {
		return out
	}
	next := "add one of them to the certificate, or write a name from the certificate as this daemon's host"
	if c.Ranked && !c.Embedded {
		next += " in the file: " + c.Daemons[self].Name + " = HOST"
	} else {
		next += " in the list of peers"
	}
	return append(out, api.AddressProblem{
		Text: fmt.Sprintf("the certificate is valid for none of the addresses that the daemon announces (%s), "+
			"so TLS clients cannot use them for failover", strings.Join(hosts, ", ")),
		Next: next,
	})
}

// announcedHosts returns the names and IP addresses that the clients of other daemons may learn for daemon self.
func announcedHosts(c *config.Config, self int, listen []netip.AddrPort) (hosts []string) {
	own := c.Daemons[self].Addr.Addr()
	for _, address := range append(announced(listen, own), announcedNames(c, self, listen)...) {
		name, _, _ := net.SplitHostPort(address)
		name, _, _ = strings.Cut(name, "%") // certificates know no zones
		ip, _ := netip.ParseAddr(name)
		if !ip.IsLoopback() || own.IsLoopback() { // clients on other machines learn no loopback address
			hosts = append(hosts, name)
		}
	}
	learnsAddress := c.Cluster != "" || c.Ranked // from another daemon, or from DNS at the start
	if wildcardPort(listen, own) != 0 && learnsAddress {
		here, _ := config.ThisHost()
		for _, ip := range here.Addrs {
			if ip.IsGlobalUnicast() {
				hosts = append(hosts, ip.String())
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// etcdURLProblems checks the URL in etcd's member list. Loopback is right if the operator has chosen it, as for the
// published port of a container.
func etcdURLProblems(c *config.Config, self int, t *tls.Config) []api.AddressProblem {
	list, err := etcdAddresses(c, self)
	if err != nil || len(list) == 0 {
		return nil
	}
	url, err := config.ParseEtcdAddress(etcdURL(c, self, list))
	if err != nil {
		return nil
	}
	isOpen := slices.ContainsFunc(list, func(a config.EtcdAddress) bool { return !a.IsLoopback() })
	hasTLS := slices.ContainsFunc(list, func(a config.EtcdAddress) bool { return a.TLS })
	setting := advice.EtcdAdvertise.For(c.Reader)
	switch {
	case isOpen && url.IsLoopback() && c.Etcd.Advertise == "":
		return []api.AddressProblem{{
			Text: "etcd's member list has the address " + url.Host +
				", so clients on other machines lose this daemon if they follow the list",
			Next: "set " + setting + " to the URL that clients dial",
		}}
	case hasTLS && url.TLS && t != nil && !covers(t, url.Host):
		return []api.AddressProblem{{
			Text: "the certificate is not valid for " + url.Host +
				" in etcd's member list, so clients that follow the list may refuse this daemon",
			Next: "add it to the certificate, or set " + setting + " to a URL with a name from the certificate",
		}}
	}
	return nil
}

// covers reports whether a certificate is valid for one of the hosts. It trusts the callbacks of a program.
func covers(t *tls.Config, hosts ...string) bool {
	for _, pair := range t.Certificates {
		if len(pair.Certificate) == 0 {
			continue
		}
		leaf, err := x509.ParseCertificate(pair.Certificate[0])
		isValid := func(host string) bool { return leaf.VerifyHostname(host) == nil }
		if err == nil && slices.ContainsFunc(hosts, isValid) {
			return true
		}
	}
	return t.GetCertificate != nil || t.GetConfigForClient != nil
}

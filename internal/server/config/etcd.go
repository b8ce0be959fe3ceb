// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// Etcd has the settings of the port for etcd's clients.
type Etcd struct {
	Listen string // see ParseEtcdListen; empty: there is no port
	// MetricsListen has the form of Listen. Its addresses serve only health checks and metrics.
	MetricsListen string
	Advertise     string // URL in the list of members; empty: it follows from Listen
	Reads         string // empty means EtcdByMajority
	// Progress is the time between two notices for an idle watcher; zero means DefaultEtcdProgress.
	Progress time.Duration
	// TokenTime is how long an unused token stays valid; zero means DefaultEtcdTokenTime.
	TokenTime time.Duration
	// RequestBytes bounds a write; zero means DefaultEtcdRequestBytes.
	RequestBytes int64
	// TxnOps bounds each list of a transaction; zero means DefaultEtcdTxnOps.
	TxnOps int
}

// etcd's defaults for its two limits.
const (
	DefaultEtcdRequestBytes = data.MaxStoreValue
	DefaultEtcdTxnOps       = 128
)

// DefaultEtcdProgress is the time that Kubernetes' installers set for etcd.
const DefaultEtcdProgress = 5 * time.Second

// DefaultEtcdTokenTime is etcd's default.
const DefaultEtcdTokenTime = 5 * time.Minute

const (
	leastEtcdProgress = 100 * time.Millisecond
	longestEtcdToken  = 7 * 24 * time.Hour
)

// Values of Etcd.Reads.
const (
	EtcdByMajority = "majority"
	EtcdByLease    = "lease"
)

// An EtcdAddress is an address of the port for etcd's clients.
type EtcdAddress struct {
	TLS  bool
	Host string // a name or an IP address; empty: the daemon chooses
	Port uint16
}

// URL returns the address as etcd's clients take it.
func (a EtcdAddress) URL() string {
	scheme := "http://"
	if a.TLS {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port)))
}

// IsAny reports whether the address stands for all addresses of a machine, so that no client can dial it.
func (a EtcdAddress) IsAny() bool {
	ip, err := netip.ParseAddr(a.Host)
	return a.Host == "" || err == nil && ip.Unmap().IsUnspecified()
}

// IsLoopback reports whether only programs on this machine can reach the address.
func (a EtcdAddress) IsLoopback() bool {
	ip, _ := netip.ParseAddr(a.Host)
	return ip.IsLoopback() || strings.EqualFold(a.Host, "localhost")
}

// ParseEtcdListen reads a list of addresses, separated by commas or spaces.
func ParseEtcdListen(s string) (list []EtcdAddress, err error) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(s, ",", " ")) {
		a, err := ParseEtcdAddress(word)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(list, a.overlaps)
		if i >= 0 {
			return nil, fmt.Errorf("%s and %s overlap; give them different hosts or ports", list[i].URL(), a.URL())
		}
		list = append(list, a)
	}
	if len(list) == 0 {
		return nil, errors.New("no address is set; write for example :2379")
	}
	return list, nil
}

// overlaps reports whether a daemon cannot bind both addresses. For an empty host, the daemon chooses one that fits.
func (a EtcdAddress) overlaps(b EtcdAddress) bool {
	isWildcard := func(a EtcdAddress) bool { return a.Host != "" && a.IsAny() }
	return a.Port == b.Port && a.Port != 0 && (a.Host == b.Host || isWildcard(a) || isWildcard(b))
}

// ParseEtcdAddress reads HOST:PORT, with or without http:// or https:// before it. HOST may be empty.
func ParseEtcdAddress(s string) (a EtcdAddress, err error) {
	rest := s
	if scheme, after, found := strings.Cut(s, "://"); found {
		if a.TLS, rest = scheme == "https", strings.TrimSuffix(after, "/"); !a.TLS && scheme != "http" {
			return a, fmt.Errorf("%s begins with neither http:// nor https://", shown(s))
		}
	}
	if strings.ContainsAny(s, ", ") {
		return a, fmt.Errorf("%s is a list; write the one URL that clients on other machines dial", shown(s))
	}
	name, port, err := net.SplitHostPort(rest)
	if err != nil {
		return a, fmt.Errorf("%s is not HOST:PORT; write for example 10.0.0.1:2379, :2379 or https://:2379", shown(s))
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return a, fmt.Errorf("%s has the port %s; use a number up to 65535", shown(s), shown(port))
	}
	a.Host, a.Port = name, uint16(n)
	if _, err := netip.ParseAddr(name); err != nil && strings.ContainsFunc(name, isNotInHostName) {
		return a, fmt.Errorf("%s is neither a host name nor an IP address", shown(name))
	}
	if n := len(a.URL()); n > update.MaxName {
		return a, fmt.Errorf("the URL is too long (%d > %d bytes)", n, update.MaxName)
	}
	return a, nil
}

func isNotInHostName(r rune) bool {
	return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_", r)
}

// etcdAddresses is a list for ParseEtcdListen.
func etcdAddresses(p *string, example string) field {
	set := func(words []string) error {
		text := strings.Join(strings.Fields(strings.Join(words, " ")), ",")
		_, err := ParseEtcdListen(text)
		if err == nil {
			*p = text
		}
		return err
	}
	return list(example, set, func() []string { return []string{*p} })
}

func checkEtcdAdvertise(s string) error {
	a, err := ParseEtcdAddress(s)
	if err == nil && (a.IsAny() || a.Port == 0) {
		return fmt.Errorf("clients cannot connect to %s; write the host and the port that they dial", shown(s))
	}
	return err
}

// etcdProblems checks the addresses of the port against the settings of TLS, and against the list of daemons.
func (c *Config) etcdProblems() (out keyedProblems) {
	out = c.etcdMetricsProblems()
	list, err := ParseEtcdListen(c.Etcd.Listen)
	if err != nil { // there is no port
		return out
	}
	hasTLS := slices.ContainsFunc(list, func(a EtcdAddress) bool { return a.TLS })
	if hasTLS && c.TLS.CertFile == "" && c.Certificate == nil {
		out.add(Error, "EtcdListen has https://, but the daemon has no certificate", "set TLSCertificate and TLSKey",
			"EtcdListen", "TLSCertificate")
	}
	needsCertificates := hasTLS && c.TLS.ClientCAFile != "" && c.TLS.ClientAuth != clientAuthOptional
	const hint = "write https:// before this address, or use 127.0.0.1 as its host"
	for _, a := range list {
		switch {
		case a.TLS || a.IsLoopback():
		case c.origins["TLSRequired"].Kind == Derived:
			out.add(Error, "clients need a certificate, but EtcdListen has "+a.URL()+" without TLS",
				hint+"; to admit clients without TLS, "+advice.AllowPlain.For(c.Reader), "EtcdListen", "TLSClientCA")
		case c.TLS.Required:
			out.add(Error, "TLSRequired is set, but EtcdListen has "+a.URL()+" without TLS",
				hint, "EtcdListen", "TLSRequired")
		case needsCertificates:
			out.add(Warning,
				"TLSClientCA demands certificates, so the daemon refuses the clients of "+a.URL()+" in EtcdListen",
				hint, "EtcdListen", "TLSClientCA")
		}
	}
	if c.origins["EtcdAdvertise"].Kind == FromFile && len(c.Daemons) > 1 {
		out.add(Warning,
			"EtcdAdvertise gives all daemons of this file one URL, so clients of the member list find only that",
			"unless a load balancer has this URL, remove the line, or give each daemon its own --etcd-advertise",
			"EtcdAdvertise")
	}
	return out
}

// etcdMetricsProblems checks EtcdMetricsListen. Its addresses serve no keys, so they need neither TLS nor credentials.
func (c *Config) etcdMetricsProblems() (out keyedProblems) {
	add := func(text, hint, other string) { out.add(Error, text, hint, "EtcdMetricsListen", other) }
	list, _ := ParseEtcdListen(c.Etcd.MetricsListen)
	forKeys, _ := ParseEtcdListen(c.Etcd.Listen)
	if len(list) > 0 && len(forKeys) == 0 {
		add("EtcdMetricsListen is set, but the daemon has no port for etcd's clients",
			"set EtcdListen, or use AdminListen for the daemon's own checks and metrics", "EtcdListen")
	}
	for _, a := range list {
		if a.TLS && c.TLS.CertFile == "" && c.Certificate == nil {
			add("EtcdMetricsListen has https://, but the daemon has no certificate", "set TLSCertificate and TLSKey",
				"TLSCertificate")
		}
		if slices.ContainsFunc(forKeys, func(o EtcdAddress) bool { return o.Port == a.Port && a.Port != 0 }) {
			add("EtcdMetricsListen and EtcdListen both have the port "+strconv.Itoa(int(a.Port)),
				"give EtcdMetricsListen another port, such as 2381", "EtcdListen")
		}
	}
	return out
}

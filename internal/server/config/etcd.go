// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/data"
)

// Etcd has the settings of the port for etcd's clients.
type Etcd struct {
	Listen    string // see ParseEtcdAddress; empty: there is no port
	Advertise string // URL in the list of members; empty: it follows from Listen
	Reads     string // empty means EtcdByMajority
	// Progress is the time between two notices for an idle watcher; zero means DefaultEtcdProgress.
	Progress time.Duration
}

// DefaultEtcdProgress is the time that Kubernetes' installers set for etcd.
const DefaultEtcdProgress = 5 * time.Second

const leastEtcdProgress = 100 * time.Millisecond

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

// ParseEtcdAddress reads HOST:PORT, with or without http:// or https:// before it. HOST may be empty.
func ParseEtcdAddress(s string) (a EtcdAddress, err error) {
	rest := s
	if scheme, after, found := strings.Cut(s, "://"); found {
		if a.TLS, rest = scheme == "https", strings.TrimSuffix(after, "/"); !a.TLS && scheme != "http" {
			return a, fmt.Errorf("%s begins with neither http:// nor https://", shown(s))
		}
	}
	if strings.ContainsAny(s, ", ") {
		return a, fmt.Errorf("%s is a list; write one address, or :2379 for all addresses", shown(s))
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
	if n := len(a.URL()); n > data.MaxName {
		return a, fmt.Errorf("the URL is too long (%d > %d bytes)", n, data.MaxName)
	}
	return a, nil
}

func isNotInHostName(r rune) bool {
	return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_", r)
}

func checkEtcdListen(s string) error {
	_, err := ParseEtcdAddress(s)
	return err
}

func checkEtcdAdvertise(s string) error {
	a, err := ParseEtcdAddress(s)
	if err == nil && (a.IsAny() || a.Port == 0) {
		return fmt.Errorf("clients cannot connect to %s; write the host and the port that they dial", shown(s))
	}
	return err
}

// CheckEtcd returns the errors in the settings of the port, for a Config that comes from neither a file nor flags.
func (c *Config) CheckEtcd() error {
	var errs []error
	if s := c.Etcd.Listen; s != "" {
		if err := checkEtcdListen(s); err != nil {
			return fmt.Errorf("EtcdListen: %w", err)
		}
	}
	if s := c.Etcd.Advertise; s != "" {
		if err := checkEtcdAdvertise(s); err != nil {
			return fmt.Errorf("EtcdAdvertise: %w", err)
		}
	}
	d := c.Etcd.Progress
	if d != 0 && (d < leastEtcdProgress || d > maxTimer) {
		return fmt.Errorf("EtcdProgressInterval: %v is out of range; choose %v to %v", d, leastEtcdProgress, maxTimer)
	}
	for _, p := range c.etcdProblems() {
		if p.Severity == Error {
			errs = append(errs, fmt.Errorf("%s; %s", p.Text, p.Hint))
		}
	}
	return errors.Join(errs...)
}

// etcdProblems checks the port against the settings of TLS.
func (c *Config) etcdProblems() []keyedProblem {
	a, err := ParseEtcdAddress(c.Etcd.Listen)
	switch {
	case err != nil: // there is no port
		return nil
	case a.TLS && c.TLS.CertFile == "" && c.Certificate == nil:
		return []keyedProblem{{Problem{Severity: Error, Text: "EtcdListen has https://, but the daemon has no certificate",
			Hint: "set TLSCertificate and TLSKey"}, []string{"EtcdListen", "TLSCertificate"}}}
	case !a.TLS && c.TLS.Required:
		return []keyedProblem{{Problem{Severity: Error, Text: "TLSRequired is set, but EtcdListen is without TLS",
			Hint: "write https:// before its address"}, []string{"EtcdListen", "TLSRequired"}}}
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"evensong/internal/proto/advice"
)

// Resolver finds the addresses of a host name. *net.Resolver implements it, and tests use a table.
type Resolver interface {
	// Resolve calls LookupNetIP with the network "ip". A running daemon also calls it with "ip4" or "ip6".
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Resolve returns c with an address in place of every host name. Then it makes the decisions and checks that need
// addresses. Of several addresses, it takes the first IPv4 address, or else the first IPv6 address. So daemons that ask
// different resolvers agree. IPVersion selects the kind. Peers by name (Config.ByName) get all their addresses.
//
// If the resolver does not find a name, also because ctx has timed out, Resolve only warns, because the name may exist
// later. Its daemon stays in Daemons with its Host, and without an address. The error is Problems, or the error of a
// canceled ctx. Resolve looks up all names concurrently.
func Resolve(ctx context.Context, c Config, resolver Resolver) (Config, error) {
	c.Daemons, c.Segments, c.origins, c.sought = slices.Clone(c.Daemons), slices.Clone(c.Segments), maps.Clone(c.origins), true
	s := search{c: &c, answers: c.lookUpHosts(ctx, resolver), known: make(map[string]netip.Addr)}
	for i := range c.Daemons {
		s.daemon(i)
		if err := ctx.Err(); errors.Is(err, context.Canceled) {
			return c, fmt.Errorf("look up host names: %w", err)
		}
	}
	s.problems = append(s.problems, c.forgetLoopback()...)
	for i, segment := range c.Segments {
		c.Segments[i].Kind = segmentKind(c.Daemons, segment)
	}
	// Parse has already reported the addresses that it knew. Keep one of each problem.
	for _, p := range append(slices.Clone(c.Warnings), c.addressProblems()...) {
		if !slices.Contains(s.problems, p) {
			s.problems = append(s.problems, p)
		}
	}
	c.decide()
	var err error
	c.Warnings, err = s.problems.split()
	return c, err
}

// search puts the resolver's answers into a configuration.
type search struct {
	c        *Config
	answers  map[string]*lookup
	known    map[string]netip.Addr
	problems Problems
}

func (s *search) daemon(i int) {
	d := &s.c.Daemons[i]
	if s.c.ByName(i) {
		answer := s.answers[d.Host]
		d.Addrs = Usable(answer.addrs)
		if len(d.Addrs) == 0 {
			s.problem(i, d.Host, cmp.Or(answer.err, errNoAddress))
		}
		return
	}
	if !d.Addr.Addr().IsValid() && d.Host != "" {
		d.Addr = netip.AddrPortFrom(s.address(i, d.Host), d.Addr.Port())
		d.Answer = Usable(s.answers[d.Host].addrs)
	}
	d.Interfaces = slices.Clone(d.Interfaces)
	for j := range d.Interfaces {
		if in := &d.Interfaces[j]; !in.Addr.IsValid() && in.Host != "" {
			in.Addr = s.address(i, in.Host)
		}
	}
}

// address returns the address of a host. If the host has none, it is invalid, and address warns once.
func (s *search) address(daemon int, host string) netip.Addr {
	if a, ok := s.known[host]; ok {
		return a
	}
	err := s.answers[host].err
	a := s.c.Preferred(s.answers[host].addrs)
	if !a.IsValid() {
		if err == nil && s.c.IPVersion != 0 {
			err = fmt.Errorf("the host has no IPv%d address, as ActiveIPVersion requires", s.c.IPVersion)
		}
		s.problem(daemon, host, cmp.Or(err, errNoAddress))
	}
	s.known[host] = a
	return a
}

func (s *search) problem(daemon int, host string, err error) {
	hint := "the daemon starts without this host, and keeps trying to resolve the name"
	if !s.c.Ranked && !s.c.ByName(daemon) {
		hint = "the daemon cannot find its own address and uses all addresses; choose one with " +
			advice.Bind.For(s.c.Reader)
	}
	text := fmt.Sprintf("host %q of daemon %q: %v", host, s.c.label(daemon), err)
	s.problems = append(s.problems, s.c.placed(Problem{Severity: Warning, Text: text, Hint: hint}, s.c.daemonPlace(daemon)))
}

// forgetLoopback removes the loopback addresses of host names if other daemons are, or may be, on other machines. Many
// systems have 127.0.1.1 for their own name in /etc/hosts. A daemon at that address would stay alone, also after the
// other names become known. The name localhost keeps its address.
func (c *Config) forgetLoopback() (problems Problems) {
	loopback := func(d Daemon) bool { return d.Addr.Addr().IsLoopback() }
	mayBeRemote := func(d Daemon) bool {
		isRemote := func(a netip.Addr) bool { return !a.IsLoopback() }
		return !loopback(d) && (len(d.Addrs) == 0 || slices.ContainsFunc(d.Addrs, isRemote))
	}
	if !slices.ContainsFunc(c.Daemons, mayBeRemote) {
		return nil
	}
	const hint = "the daemon listens on all addresses of its machine instead. " +
		"Write its address in place of the host name, or correct /etc/hosts"
	for i := range c.Daemons {
		if d := &c.Daemons[i]; d.IsLookedUp() && loopback(*d) {
			text := fmt.Sprintf("host %q of daemon %q resolves to %v, which other machines cannot reach", d.Host, c.label(i), d.Addr.Addr())
			problems = append(problems, c.placed(Problem{Severity: Notice, Text: text, Hint: hint}, c.daemonPlace(i)))
			d.Addr = netip.AddrPortFrom(netip.Addr{}, d.Addr.Port())
		}
	}
	return problems
}

// Is6 reports whether the daemons of a segment have IPv6 addresses. A daemon that does not know its own address
// receives at all addresses of this kind.
func (c *Config) Is6(segment int) bool {
	if c.IPVersion != 0 {
		return c.IPVersion == 6
	}
	for _, i := range c.Segments[segment].Daemons {
		if a := c.Daemons[i].Addr.Addr(); a.IsValid() {
			return a.Is6()
		}
	}
	return false
}

// KeepAddresses gives each daemon whose host name was not found its address in before. The daemon may still run,
// although the resolver does not answer. c is a result of Resolve that the caller has not shared.
func (c *Config) KeepAddresses(before *Config) {
	for i := range c.Daemons {
		d := &c.Daemons[i]
		if d.Addr.Addr().IsValid() || d.Host == "" || c.ByName(i) {
			continue
		}
		if k := before.Index(d.Name); k >= 0 && before.Daemons[k].Host == d.Host {
			d.Addr = netip.AddrPortFrom(before.Daemons[k].Addr.Addr(), d.Addr.Port())
		}
	}
}

var errNoAddress = errors.New("no usable address")

// Usable returns the addresses of a host that a daemon can have, in the order of addrs.
func Usable(addrs []netip.Addr) (out []netip.Addr) {
	for _, a := range addrs {
		if a = a.Unmap(); a.IsValid() && !a.IsUnspecified() && !a.IsMulticast() && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// Preferred returns the address for a daemon of a file whose host name stands for addrs. It is invalid if the daemon
// can have none of them.
func (c *Config) Preferred(addrs []netip.Addr) netip.Addr {
	list := Usable(addrs)
	if c.IPVersion == 0 {
		list = PreferIPv4(list)
	}
	for _, a := range list {
		if c.IPVersion == 0 || a.Is4() == (c.IPVersion == 4) {
			return a
		}
	}
	return netip.Addr{}
}

// PreferIPv4 returns the IPv4 addresses, if there are any, or else all. Otherwise a host with both kinds would count as
// two daemons.
func PreferIPv4(addrs []netip.Addr) (out []netip.Addr) {
	for _, a := range addrs {
		if a.Is4() {
			out = append(out, a)
		}
	}
	if out == nil {
		return addrs
	}
	return out
}

// Host has the names and addresses of the machine, for Identify.
type Host struct {
	Name  string       // as the system reports it, short or with its domain
	Addrs []netip.Addr // of its interfaces, loopback included
}

// ThisHost returns the host name and the interface addresses of this machine, for Identify.
func ThisHost() (Host, error) {
	name, err := os.Hostname()
	if err != nil {
		return Host{}, err
	}
	list, err := net.InterfaceAddrs()
	if err != nil {
		return Host{}, err
	}
	h := Host{Name: name}
	for _, a := range list {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			h.Addrs = append(h.Addrs, p.Addr().Unmap())
		}
	}
	return h, nil
}

// Identity is the result of Identify.
type Identity struct {
	Index int    // into Config.Daemons
	By    string // how it was found, for the log: `name "a"`, `host name "a.example.com"`, `address 10.0.0.1`
	// Others are further daemons that match this machine equally well. Identify chooses the first one in the file. On a
	// machine with several daemons, name each of them.
	Others []string
}

// Identify finds the daemon of a resolved configuration that this process is. That is the daemon called name. If name
// is empty, it is the first whose name or host is the host name, or else the first with an address of this machine.
// Loopback addresses count last, because a file may list localhost beside the machine. Identify calls host only if name
// is empty.
func Identify(c *Config, name string, host func() (Host, error)) (Identity, error) {
	if name != "" {
		i, err := c.Find(name)
		switch {
		case err != nil:
			return Identity{Index: -1}, identityProblem(c, err.Error(), exactHint)
		case i < 0:
			text := fmt.Sprintf("there is no daemon %q", name)
			return Identity{Index: -1}, identityProblem(c, text, c.suggestDaemon(name))
		}
		return Identity{Index: i, By: fmt.Sprintf("name %q", name)}, nil
	}
	here, err := host()
	if err != nil {
		return Identity{Index: -1}, fmt.Errorf("identify this daemon in the file: %w", err)
	}
	has := func(a netip.Addr) bool {
		return slices.ContainsFunc(here.Addrs, func(b netip.Addr) bool { return b.Unmap() == a || a.Zone() == "" && b.WithZone("") == a })
	}
	exact := indexName(c.Names(), here.Name)
	byName := func(d Daemon) string {
		isExact := exact >= 0 && d.Name == c.Daemons[exact].Name
		if exact >= 0 && !isExact && matchAddress(d, has) == "" {
			return "" // d has a similar name, but runs on another machine
		}
		isSimilar := sameHost(here.Name, cmp.Or(d.LongName, d.Name)) || sameHost(here.Name, d.Host)
		if isExact || isSimilar {
			return fmt.Sprintf("host name %q", here.Name)
		}
		return ""
	}
	tests := []func(Daemon) string{
		func(d Daemon) string {
			if sameHost(here.Name, "localhost") {
				return "" // a machine without a name of its own: its addresses say more
			}
			return byName(d)
		},
		func(d Daemon) string {
			return matchAddress(d, func(a netip.Addr) bool { return !a.IsLoopback() && has(a) })
		},
		byName,
		func(d Daemon) string { return matchAddress(d, has) },
		// Systems list only 127.0.0.1 although all of 127/8 is local.
		func(d Daemon) string { return matchAddress(d, func(a netip.Addr) bool { return a.IsLoopback() }) },
	}
	for n, test := range tests {
		found := slices.IndexFunc(c.Daemons, func(d Daemon) bool { return test(d) != "" })
		if found < 0 {
			continue
		}
		id := Identity{Index: found, By: test(c.Daemons[found])}
		twin := c.twinOf(id.Index)
		if twin >= 0 && strings.HasPrefix(id.By, "address") {
			text := fmt.Sprintf("daemons %q and %q both have this machine's %s",
				c.label(id.Index), c.label(twin), id.By)
			return Identity{Index: -1}, identityProblem(c, text, "correct the DNS records, or choose a daemon with -n")
		}
		for i, d := range c.Daemons {
			// An address of this machine is as good as another one, also where only the first is listed.
			if i != id.Index && (test(d) != "" || n > 0 && slices.ContainsFunc(tests[1:], func(t func(Daemon) string) bool { return t(d) != "" })) {
				id.Others = append(id.Others, c.label(i))
			}
		}
		return id, nil
	}
	addrs := texts(here.Addrs)
	return Identity{Index: -1}, identityProblem(c,
		fmt.Sprintf("no daemon in the file matches this machine, which has the name %q and the addresses %s", here.Name, strings.Join(addrs, ", ")),
		"choose a daemon with -n: "+strings.Join(c.Names(), ", "))
}

// twinOf returns another daemon with the address of daemon i, or -1. An outdated DNS record causes that, and a guess
// could start the daemon under the name of the other one.
func (c *Config) twinOf(i int) int {
	own := c.Daemons[i]
	return slices.IndexFunc(c.Daemons, func(d Daemon) bool {
		return d.Name != own.Name && d.Addr == own.Addr && !own.Addr.Addr().IsLoopback()
	})
}

func identityProblem(c *Config, text, hint string) Problems {
	return Problems{{File: c.Source, Severity: Error, Text: text, Hint: hint}}
}

// matchAddress finds the address by which a daemon matches this machine. Every machine has a loopback interface, so a
// loopback address counts only if the daemon has no other.
func matchAddress(d Daemon, match func(netip.Addr) bool) string {
	a := d.Addr.Addr()
	if a.IsValid() && match(a) {
		return "address " + a.String()
	}
	for _, in := range d.Interfaces {
		if in.Addr.IsValid() && !in.Addr.IsUnspecified() && (!in.Addr.IsLoopback() || a.IsLoopback()) && match(in.Addr) {
			return "interface address " + in.Addr.String()
		}
	}
	return ""
}

// sameHost compares host names without regard to case. If one has no domain, sameHost ignores the domain of the other.
func sameHost(a, b string) bool {
	a, b = strings.TrimSuffix(a, "."), strings.TrimSuffix(b, ".")
	if a == "" || b == "" {
		return false
	}
	shortA, domainA, _ := strings.Cut(a, ".")
	shortB, domainB, _ := strings.Cut(b, ".")
	return strings.EqualFold(shortA, shortB) && (domainA == "" || domainB == "" || strings.EqualFold(domainA, domainB))
}

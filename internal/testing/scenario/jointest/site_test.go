// SPDX-License-Identifier: Apache-2.0

package jointest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/replicated"
)

// The transports. With a tunnel, the dialer gets host names, as a program's Streams do.
const (
	udp = iota
	tcp
	tunnel
)

// balancer is the address of a load balancer for TCP, which takes the members of a site in turn.
const balancer = "10.9.9.9"

// service is a name of that balancer, which only the dialer knows.
const service = "service.tunnel"

// A site is an installation, as a StatefulSet would run it. All sites have the same cluster name, key and daemons' names.
type site struct {
	*scenario.Scenario
	label, domain string
	transport     int
	pods          []*pod
	env           map[string]string // of all pods

	mu      sync.Mutex
	records map[string]netip.Addr     // by the name of a pod
	public  map[netip.Addr]netip.Addr // the pods behind the addresses of proxies
	hidden  []string                  // pods that the name "all" omits
	turn    int
}

// A pod keeps its name and its volume, and gets any host.
type pod struct {
	*site
	name, dir string
	host      *rig.Host
	daemon    *setup.Daemon
	former    evs.Incarnation // the pod's incarnation before its last stop
}

func newSite(s *scenario.Scenario, label, domain string, transport int) *site {
	return &site{Scenario: s, label: label, domain: domain, transport: transport, records: map[string]netip.Addr{},
		env: map[string]string{"JOIN": "all." + domain, "FIRST_VOTERS": "kv-0,kv-1,kv-2"}}
}

// newHost returns a host with an address that no pod has had.
func (x *site) newHost() *rig.Host {
	ip := netip.AddrFrom4([4]byte{10, 7, 0, byte(1 + len(x.Rig.Net.Machines))})
	return x.Rig.Host(ip.String(), netip.AddrPortFrom(ip, config.DefaultPort))
}

// grow starts further pods.
func (x *site) grow(n int) []*pod {
	for range n {
		p := &pod{site: x, name: fmt.Sprint("kv-", len(x.pods)), dir: x.T.TempDir(), host: x.newHost()}
		x.pods = append(x.pods, p)
		p.publish()
		p.start()
	}
	return x.pods[len(x.pods)-n:]
}

// LookupNetIP implements [config.Resolver].
func (x *site) LookupNetIP(_ context.Context, _, host string) (found []netip.Addr, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(x.records)) {
		if host == name+"."+x.domain || (host == "all."+x.domain && !slices.Contains(x.hidden, name)) {
			found = append(found, x.records[name])
		}
	}
	if found == nil {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return found, nil
}

// hide lets the name "all" omit some pods.
func (x *site) hide(names ...string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hidden = names
}

// route returns the IP address to which a dial leads.
func (x *site) route(ctx context.Context, address string) (string, error) {
	host, port, _ := net.SplitHostPort(address)
	if host == balancer || host == service {
		host = "all." + x.domain
	} else if ip, err := netip.ParseAddr(host); err == nil {
		return net.JoinHostPort(cmp.Or(x.public[ip], ip).String(), port), nil
	}
	found, err := x.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return "", err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.turn++
	ip := found[x.turn%len(found)]
	return net.JoinHostPort(cmp.Or(x.public[ip], ip).String(), port), nil
}

func (p *pod) String() string { return p.label + "/" + p.name }

// publish gives DNS the present address.
func (p *pod) publish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.records[p.name] = p.host.Addr.Addr()
	for proxy, behind := range p.public {
		if behind == p.host.Addr.Addr() {
			p.records[p.name] = proxy
		}
	}
}

// start starts the daemon as "evensong serve" would. changes are variables, such as "JOIN=true".
func (p *pod) start(changes ...string) {
	time.Sleep(p.UpTo(time.Millisecond))
	p.Note("start %v at %s %q", p, p.host.Name, changes)
	env := maps.Clone(p.env)
	env["NAME"], env["CLUSTER"], env["STATE_DIR"], env["BIND"] = p.name, "kv", p.dir, p.host.Name
	env["UNIX_SOCKET"] = "none"
	if _, isSet := env["ADVERTISE"]; !isSet {
		env["ADVERTISE"] = p.name + "." + p.domain
	}
	if p.transport != udp {
		env["TRANSPORT"] = "tcp"
	}
	for _, change := range changes {
		key, value, _ := strings.Cut(change, "=")
		env[key] = value
	}
	c, err := config.Assemble(nil, nil, func(key string) (string, bool) {
		value, ok := env[strings.TrimPrefix(key, config.EnvPrefix)]
		return value, ok
	}, nil)
	p.must(err)
	c.Local.Listen, c.Admin.Socket = []string{}, config.NoSocket
	c.Keys, err = config.ParseKeys("key", "8d1f0c6ba2e94d7f35c8b0a1e6f4297d5a3c1e8b7f60d92a4c5e3b18f7a09d62")
	p.must(err)
	c, err = config.Resolve(context.Background(), c, p.site)
	p.must(err)
	h, build, err := setup.Assemble(&c, 0, p.Rig.Logger(p.String()))
	p.must(err)
	p.host.Attach(&h)
	here, dial := p.host.Addr.Addr(), h.Streams.Dial
	h.Peers.Resolver, h.Peers.Here = p.site, func() ([]netip.Addr, error) { return []netip.Addr{here}, nil }
	h.Streams.DialsNames = p.transport == tunnel
	if p.public != nil { // the hello has an address that leads nowhere, as behind NAT
		h.Streams.Advertise = netip.MustParseAddrPort("172.17.0.2:4803")
	}
	h.Streams.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		address, err := p.route(ctx, address)
		if err != nil {
			return nil, err
		}
		return dial(ctx, address)
	}
	p.daemon, err = setup.Start(h, build)
	p.must(err)
}

func (p *pod) must(err error) { p.Require(err == nil, "DAEMONS", "%v: %v", p, err) }

// stop ends the daemon, at random with or without a goodbye.
func (p *pod) stop() {
	if p.daemon == nil {
		return
	}
	p.Note("stop %v", p)
	p.ask(func(m *node.Machine) { p.former = m.Status(0).Me.Inc })
	if p.Rand.IntN(2) == 0 {
		p.daemon.Leave()
		<-p.daemon.Done()
	}
	p.host.Crash()
	p.daemon = nil
}

// move stops a pod, and gives it a new address, which DNS knows.
func (p *pod) move() {
	p.stop()
	p.host = p.newHost()
	p.publish()
}

// wipe is move with the loss of the volume.
func (p *pod) wipe() {
	p.move()
	p.Note("wipe %v", p)
	p.dir = p.T.TempDir()
}

// ask calls a function in the loop, if the daemon runs.
func (p *pod) ask(ask func(m *node.Machine)) {
	if p.daemon != nil {
		p.host.Ask(func(m *node.Machine, _ time.Duration) { ask(m) })
	}
}

func (p *pod) family() (family uint64) {
	p.ask(func(m *node.Machine) { family = uint64(m.Replica().Family()) })
	return family
}

func (p *pod) commits() (commits bool) {
	p.ask(func(m *node.Machine) { commits = m.DataStatus().Commits })
	return commits
}

// why says why updates wait.
func (p *pod) why() (text string) {
	p.ask(func(m *node.Machine) { text = m.DataStatus().Text })
	return text
}

// await demands that some pods commit within a time.
func (x *site) await(rule string, limit time.Duration, pods ...*pod) {
	var late *pod
	x.Within(limit, func() bool {
		late = nil
		if i := slices.IndexFunc(pods, func(p *pod) bool { return !p.commits() }); i >= 0 {
			late = pods[i]
		}
		return late == nil
	})
	if late != nil {
		x.Require(false, rule, "updates still wait at %v after %v: %s", late, limit, late.why())
	}
}

// call gives an operator's call its time.
func (p *pod) call(do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), scenario.Patience)
	defer cancel()
	return do(ctx)
}

// vote makes a pod a voter, as its program does.
func (p *pod) vote() {
	p.must(p.call(func(ctx context.Context) error {
		return p.daemon.Control().AwaitVoters(ctx, api.VoterChange{Add: p.name})
	}))
}

func (p *pod) bootstrap(force bool) error {
	return p.call(func(ctx context.Context) error {
		_, err := p.daemon.Control().Bootstrap(ctx, api.Bootstrap{Force: force})
		return err
	})
}

// claim writes the label of the site into the data, unless that has one. It returns the label in the data.
func (p *pod) claim() (owner string) {
	p.must(p.call(func(ctx context.Context) error {
		s, err := replicated.Open(ctx, "", "kv", replicated.WithClient(scenario.From(p.host)))
		if err != nil {
			return err
		}
		defer s.Close()
		m, err := replicated.OpenMap[string](ctx, s, "owner")
		if err != nil {
			return err
		}
		owner, err = m.Update(ctx, "site", func(old string) (string, error) { return cmp.Or(old, p.label), nil })
		return err
	}))
	return owner
}

// found starts a cluster from the template, and lets it grow to a number of voters.
func (x *site) found(voters int) {
	x.await("FIRST", 15*time.Second, x.grow(3)...)
	x.pods[0].claim()
	for _, p := range x.grow(voters - 3) {
		p.vote()
	}
}

// members returns the size of the pod's ring.
func (p *pod) members() (n int) {
	p.ask(func(m *node.Machine) {
		if c := m.Configuration(); c != nil {
			n = len(c.Members)
		}
	})
	return n
}

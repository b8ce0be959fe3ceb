// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"evensong/client"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/sim/rig"
	"evensong/replicated"
)

// Start starts separate daemons from one configuration file, and returns when they accept updates.
func (s *Scenario) Start(names ...string) {
	s.Require(len(s.Hosts) == 0, "TEST", "call Start only once")
	s.Note("start %q", names)
	for _, name := range names {
		s.addHost(name)
	}
	for _, h := range s.Hosts {
		s.StartDaemon(h)
	}
	s.Settle()
}

func (s *Scenario) addHost(name string) *rig.Host {
	// Addresses of loopback give the same daemons on each computer.
	addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 1, byte(1 + len(s.Rig.Net.Machines))}), config.DefaultPort)
	h := s.Rig.Host(name, addr)
	s.Hosts, s.dirs[h] = append(s.Hosts, h), s.T.TempDir()
	return h
}

// Host returns the host with a name.
func (s *Scenario) Host(name string) *rig.Host {
	i := slices.IndexFunc(s.Hosts, func(h *rig.Host) bool { return h.Name == name })
	s.Require(i >= 0, "TEST", "there is no host %q", name)
	return s.Hosts[i]
}

// Dir returns the volume of a host. For a separate daemon, it is the state directory.
func (s *Scenario) Dir(h *rig.Host) string { return s.dirs[h] }

// Wipe cuts the power of a host's daemon, and gives it an empty volume. StartDaemon or Heal starts it again.
func (s *Scenario) Wipe(h *rig.Host) {
	s.Note("wipe the daemon %s", h.Name)
	h.CutPower()
	s.dirs[h] = s.T.TempDir()
	s.Count("wiped daemon")
}

// StartDaemon starts or resumes the daemon of a host, unless it runs. It does not wait.
func (s *Scenario) StartDaemon(h *rig.Host) {
	if h.IsRunning() {
		h.Resume()
		return
	}
	time.Sleep(s.UpTo(time.Millisecond)) // so that the timers of two daemons do not coincide
	s.launch(h)
}

// configuration returns what "evensong serve" would read at a host.
func (s *Scenario) configuration(h *rig.Host) config.Config {
	c := setup.Loopback("test", make([]uint16, len(s.Hosts)), func(i int) string { return s.Hosts[i].Name })
	for i, other := range s.Hosts {
		c.Daemons[i].Addr, c.Segments[i].Addr = other.Addr, other.Addr
	}
	c.Primary = config.PrimaryMajority
	c.Local = config.Local{StateDir: s.dirs[h], Listen: []string{}, UnixSockets: []string{}}
	if s.TCP {
		c.Peering.Transport = config.TransportTCP
	}
	if s.Configure != nil {
		s.Configure(h, &c)
	}
	return c
}

func (s *Scenario) serve(h *rig.Host) {
	c, build, err := setup.Assemble(new(s.configuration(h)), slices.Index(s.Hosts, h), s.Rig.Logger(h.Name))
	s.Require(err == nil, "DAEMONS", "configure %s: %v", h.Name, err)
	c.NewCluster = s.daemons[h] == nil
	c.Reread = func(context.Context) (config.Config, error) { return s.configuration(h), nil }
	h.Attach(&c)
	h.AdmitClients(&c)
	if s.Edit != nil {
		s.Edit(h, &c)
	}
	s.daemons[h], err = setup.Start(c, build)
	s.Require(err == nil, "DAEMONS", "start %s: %v", h.Name, err)
}

// Reload lets a daemon apply the present result of Configure.
func (s *Scenario) Reload(h *rig.Host) {
	s.Note("reload %s", h.Name)
	_, err := s.daemons[h].Reload(s.ctx)
	s.Require(err == nil, "DAEMONS", "reload %s: %v", h.Name, err)
}

// AwaitVoters waits until the daemons accept updates, and each voter has the data.
func (s *Scenario) AwaitVoters() {
	s.Settle()
	s.AwaitDaemons("each voter has the data", func(m *node.Machine) bool {
		return m.DataStatus().Commits && len(m.Replica().Absent()) == 0
	})
}

// AwaitDaemons waits until the daemon of each host runs, and meets a condition.
func (s *Scenario) AwaitDaemons(what string, holds func(*node.Machine) bool) {
	s.Require(s.Within(Patience, func() bool {
		return !slices.ContainsFunc(s.Hosts, func(h *rig.Host) bool {
			isMet := false
			h.Ask(func(m *node.Machine, _ time.Duration) { isMet = holds(m) })
			return !isMet
		})
	}), "DAEMONS", "the test has waited in vain until all daemons run, and %s", what)
}

// Settle waits until each running daemon has a ring with the others in its part of the network, and has decided whether
// updates take effect.
func (s *Scenario) Settle() {
	s.Require(s.Within(Patience, func() bool {
		rings := map[int][]*evs.Configuration{} // by part
		for _, h := range s.Hosts {
			h.Ask(func(m *node.Machine, _ time.Duration) { rings[h.Part] = append(rings[h.Part], settledRing(m)) })
		}
		for _, all := range rings {
			differs := func(c *evs.Configuration) bool { return c == nil || c.ID != all[0].ID || len(c.Members) != len(all) }
			if slices.ContainsFunc(all, differs) {
				return false
			}
		}
		return true
	}), "DAEMONS", "the daemons do not notice a change")
	time.Sleep(pollTime) // until the programs have noticed it, too
}

// settledRing returns the configuration of a daemon, or nil during a change.
func settledRing(m *node.Machine) *evs.Configuration {
	c := m.Configuration()
	isOperational := c != nil && c.ID.Kind == evs.Regular && m.Order().Membership().State() == membership.StateOperational
	if !isOperational || m.Groups().Exchanging() || !(m.DataStatus().Commits || m.Replica().Undecided()) {
		return nil
	}
	return new(*c)
}

// From returns the option with which a program connects from a host.
func From(h *rig.Host) client.Option { return client.WithDialFunc(h.DialDaemon) }

// Open opens a space for a program on a host. The space closes with the story.
func (s *Scenario) Open(h *rig.Host, space string, options ...replicated.Option) *replicated.Space {
	opened, err := replicated.Open(s.ctx, "", space, append(options, replicated.WithClient(From(h)))...)
	s.Require(err == nil, "DAEMONS", "open a space at %s: %v", h.Name, err)
	s.T.Cleanup(func() { _ = opened.Close() })
	return opened
}

// Dial opens a session for a program on a host. The session closes with the story.
func (s *Scenario) Dial(h *rig.Host, options ...client.Option) *client.Conn {
	conn, err := client.Dial(s.ctx, "evensong://", append(options, From(h))...)
	s.Require(err == nil, "DAEMONS", "connect at %s: %v", h.Name, err)
	s.T.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Streams opens a port for a program on a host.
func (s *Scenario) Streams(h *rig.Host, port uint16) replicated.Streams {
	h.Net.Lock()
	defer h.Net.Unlock()
	l, err := h.Listen(port)
	if err != nil {
		panic("scenario: two programs have one port")
	}
	return l
}

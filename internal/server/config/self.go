// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"evensong/internal/proto/advice"
)

// addSelf makes this daemon the first of a cluster without a file. A peer of the same name, or at the address that this
// daemon binds, is this daemon: so one list of peers can be given to all of them.
func (c *Config) addSelf(hostName func() (string, error)) Problems {
	peers := slices.Clone(c.Daemons)
	c.SetDaemons(nil)
	c.where.daemons = nil
	c.where.segments = nil
	name, full, err := c.ownName(hostName)
	if err != nil {
		setting := advice.Name.For(c.Reader)
		return Problems{{File: setting, Severity: Error, Text: err.Error(), Hint: "set " + setting}}
	}
	name, entry, problems := c.findSelf(name, full, peers)
	self := Daemon{Addr: netip.AddrPortFrom(netip.Addr{}, DefaultPort)}
	self.setName(name)
	c.Local.Name = self.Name
	if len(c.Local.Bind) > 0 {
		self.Addr = c.Local.Bind[0]
		if self.Addr.Addr().IsUnspecified() {
			self.Addr = netip.AddrPortFrom(netip.Addr{}, self.Addr.Port())
		}
	}
	var rest []Daemon
	for i, p := range peers {
		isBound := p.Name == "" && p.Addr.Addr().IsValid() && slices.Contains(c.Local.Bind, p.Addr)
		switch {
		case i != entry && !isBound:
			rest = append(rest, p)
		case !self.Addr.Addr().IsValid() && !p.Addr.Addr().IsUnspecified():
			self.Host = p.Host
			self.Addr = p.Addr
		}
	}
	hasAddress := self.Addr.Addr().IsValid() || self.Host != ""
	mayGetMembers := c.Embedded || c.Data.Join // other members may list this daemon although it lists none
	if !hasAddress && len(rest) == 0 && !mayGetMembers {
		// Without peers, no other daemon needs the address.
		self.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), self.Addr.Port())
	}
	c.SetDaemons(append([]Daemon{self}, rest...))
	if len(c.Daemons) > MaxDaemons && !c.Embedded { // the peers of a program are addresses, and not daemons
		problems = append(problems, Problem{File: "--peer", Severity: Error, Hint: "remove a peer, or set --name",
			Text: fmt.Sprintf("%d peers beside this daemon; a cluster has at most %d daemons", MaxDaemons, MaxDaemons)})
	}
	return problems
}

// ownName returns the name that this daemon has unless a list spells it differently. That is the setting, or else the
// host name up to its first dot. full keeps the domain.
func (c *Config) ownName(hostName func() (string, error)) (name, full string, err error) {
	if c.Local.Name != "" {
		return c.Local.Name, c.Local.Name, nil
	}
	full, err = hostName()
	if err != nil {
		return "", "", fmt.Errorf("find a name for this daemon: %w", err)
	}
	name, _, _ = strings.Cut(full, ".")
	if err := checkDaemonName(name); err != nil {
		return "", "", fmt.Errorf("the host name %q cannot be the name of the daemon: %w", full, err)
	}
	c.origins["name"] = Origin{Derived, "host name"}
	return name, full, nil
}

// findSelf looks for this daemon among the voters and the peers. It returns the daemon's name, and its index in peers
// or -1. All daemons share the list of voters, so that list decides how a name is spelled, also in peers. The list of
// peers decides only where the primary rule counts its names.
func (c *Config) findSelf(name, full string, peers []Daemon) (spelled string, entry int, problems Problems) {
	find := func(list []string) (int, error) {
		if i := indexName(list, name); i >= 0 {
			return i, nil
		}
		return FindName(list, full)
	}
	voters := c.givenVoters()
	isListed := indexName(givenNames(peers), name) >= 0
	entry, peersErr := find(givenNames(peers))
	spellAsVoters(peers, voters)
	voter, err := find(voters)
	isVoter := indexName(voters, name) >= 0
	spelled = name
	switch {
	case isVoter, isListed && peers[entry].Name == ShortName(name):
	case isListed:
		spelled = givenNames(peers)[entry]
	case voter >= 0:
		spelled = voters[voter]
	case entry >= 0 && c.Primary == PrimaryMajority && !c.Embedded:
		spelled = givenNames(peers)[entry]
	}
	hasOtherName := entry >= 0 && peers[entry].Name != ShortName(spelled)
	if hasOtherName && indexName(voters, peers[entry].Name) >= 0 {
		entry = -1 // another voter with a similar name
	}
	if i := indexName(givenNames(peers), spelled); i >= 0 {
		entry = i
	}
	add := func(s Severity, hint, format string, args ...any) {
		problems = append(problems, Problem{Severity: s, Text: fmt.Sprintf(format, args...), Hint: hint})
	}
	hint := c.Reader.Sprintf("set %s to its name in that list", advice.Name)
	switch {
	case c.VoterNames != nil && err != nil:
		add(Error, hint, "Voters: %v", err)
	case c.VoterNames != nil && voter < 0:
		add(Error, hint+", or add it", "this daemon, %q, is not in Voters", full)
	case ShortName(spelled) != ShortName(name):
		add(Notice, "", "this daemon, %q, takes the name %q from the list of daemons", full, spelled)
	case err != nil: // a daemon need not vote, so it can run with the name that it has
		add(Warning, hint, "DataVoters: %v; this daemon is none of them", err)
	case peersErr != nil:
		add(Warning, hint, "--peer: %v; this daemon is none of them", peersErr)
	case entry >= 0 && peers[entry].Name != ShortName(name):
		add(Warning, hint, "this daemon has the name %q, but --peer calls it %q", name, givenNames(peers)[entry])
	}
	return spelled, entry, problems
}

// spellAsVoters gives each peer the spelling of its entry in voters, unless another peer may be that voter.
func spellAsVoters(peers []Daemon, voters []string) {
	names := givenNames(peers)
	for i, name := range names {
		voter, _ := FindName(voters, name) // an ambiguous name stays
		if voter < 0 {
			continue
		}
		back, _ := FindName(names, voters[voter])
		if back == i && peers[i].Name != ShortName(voters[voter]) {
			peers[i].setName(voters[voter])
		}
	}
}

// SetDaemons makes list the daemons of a cluster without a file, this daemon first. Each is a unicast segment of its
// own.
func (c *Config) SetDaemons(list []Daemon) {
	c.Daemons = nil
	c.Segments = nil
	c.Ranked = false
	for i, d := range list {
		d.Segment = i
		c.Daemons = append(c.Daemons, d)
		c.Segments = append(c.Segments,
			Segment{Addr: netip.AddrPortFrom(netip.Addr{}, d.Addr.Port()), Kind: Unicast, Daemons: []int{i}})
	}
}

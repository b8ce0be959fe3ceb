// SPDX-License-Identifier: Apache-2.0

package config

import (
	"slices"
	"strings"
)

// joined is the field of Join. In a flag or a variable, addresses mean true, and are further peers.
func joined(c *Config) field {
	f := boolean(&c.Data.Join)
	setBoolean := f.set
	f.set = func(g *given) {
		truths := []string{"true", "yes", "on", "1", "false", "no", "off", "0", ""}
		if g.inFile || slices.Contains(truths, strings.ToLower(g.words[0])) {
			setBoolean(g)
			return
		}
		var peers []Daemon
		if len(c.Segments) == 0 { // otherwise they are the daemons of a file, which peers replace
			peers = c.Daemons
		}
		err := c.setPeers(splitList(g.words[0]))
		if err != nil {
			g.refuse("", "%v", err)
			return
		}
		c.Daemons = slices.Concat(peers, c.Daemons)
		c.Data.Join, c.Data.hasAddress = true, true
	}
	return f
}

// ExpectsPeers reports whether the peers are the daemons of the cluster. With Join they are only places to look.
func (c *Config) ExpectsPeers() bool { return c.Ranked || !c.Data.Join }

// FirstVoters returns the short names of the setting.
func (c *Config) FirstVoters() []string { return shortNames(c.Data.FirstVoters) }

// joinProblems checks FirstVoters against the other settings.
func (c *Config) joinProblems() (out keyedProblems) {
	const key = "FirstVoters"
	switch voters, hasPeers := len(c.Data.FirstVoters), len(c.Daemons) > 1; {
	case voters == 0:
	case !c.Data.Join:
		out.add(Error, "FirstVoters needs Join", "set Join, with an address that resolves to all members", key)
	case voters == 1 && hasPeers:
		out.add(Error, "a single first voter would begin a second cluster after the loss of its disk",
			"list three names, or remove FirstVoters and bootstrap once", key)
	case voters > 1 && !hasPeers:
		out.add(Error, "FirstVoters needs a join address", "join at a host name that resolves to all members", key)
	}
	return out
}

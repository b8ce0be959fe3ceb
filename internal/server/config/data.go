// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"evensong/internal/proto/replica"
)

// Data says how the daemons keep replicated data.
type Data struct {
	// Voters are the names of the daemons that vote when the data begins. Nil: see Config.DataVoters.
	Voters []string
	// Join says that the data exists elsewhere. The daemon has no initial voters, and bootstraps only with FirstVoters.
	Join bool
	// FirstVoters, with Join, are the names of the daemons that create the data together if no cluster exists.
	FirstVoters []string
	hasAddress  bool // the setting Join has added a peer
	// Durability is DataDisk or DataMemory. Empty means DataDisk, but the daemon also starts without a state directory.
	// As a voter, it then refuses updates.
	Durability string
	// Limit is the size that all data may have, in bytes. Zero: the daemons keep the limit that they have.
	Limit int64
}

// When an update of replicated data commits.
const (
	DataDisk   = "disk"   // when most voters have written it to disk
	DataMemory = "memory" // when all daemons have received it
)

// DataVoters are the short names of the daemons that vote when the data begins. Without a setting they are the daemons
// of the file, up to seven; of two, the first. Without a file there are none: each daemon could know others.
func (c *Config) DataVoters() []string {
	if c.Data.Voters != nil {
		return c.ListedVoters()
	}
	return replica.DefaultVoters(c.ListedVoters())
}

// ListedVoters are the short names from which DataVoters derive: the setting, or else all daemons. With Join there are
// none.
func (c *Config) ListedVoters() []string {
	if c.Data.Join {
		return nil
	}
	return c.namedVoters()
}

// NamedMembers are the short names of all daemons that the configuration names, as peers or as voters, sorted.
func (c *Config) NamedMembers() []string {
	names := slices.Concat(c.Names(), c.namedVoters())
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}

// namedVoters returns the same list as ListedVoters, but ignores Join.
func (c *Config) namedVoters() []string {
	switch {
	case c.Data.Voters != nil:
		return shortNames(c.voterEntries())
	case c.VoterNames != nil:
		// The order is that of the names as written, because the hash in a short form would hide which one votes.
		return shortNames(slices.Sorted(slices.Values(c.VoterNames)))
	case c.Ranked:
		return c.Names()
	}
	return nil
}

// givenVoters returns the list of voters as its operator has written it; nil: there is none.
func (c *Config) givenVoters() []string {
	if c.Data.Voters != nil {
		return c.Data.Voters
	}
	return c.VoterNames
}

// voterEntries returns the setting DataVoters. A file decides how its daemons are spelled.
func (c *Config) voterEntries() []string {
	names := slices.Clone(c.Data.Voters)
	for k, name := range names {
		i, _ := c.Find(name) // dataProblems reports the error
		if c.Ranked && i >= 0 {
			names[k] = c.Daemons[i].Name
		}
	}
	return names
}

// DataOnDisk reports whether updates of replicated data must be on disk to commit.
func (c *Config) DataOnDisk() bool { return c.Local.StateDir != "" && c.Data.Durability != DataMemory }

// voterList is the field of a setting that lists voters. least is the smallest number of names.
func voterList(p *[]string, setting string, least int) field {
	set := func(names []string) error {
		if err := checkNames(setting, names); err != nil {
			return err
		}
		if len(names) < least || len(names) > replica.MaxVoters {
			return fmt.Errorf("%s has %s; use 1 to %d", setting, count(len(names), "name"), replica.MaxVoters)
		}
		*p = names
		return nil
	}
	return list("{ a b c }", set, func() []string { return *p })
}

// dataProblems checks the voters against the daemons.
func (c *Config) dataProblems() (out keyedProblems) {
	const key = "DataVoters"
	refuse := func(hint, text string) { out.add(Error, "DataVoters: "+text, hint, key) }
	entries := c.voterEntries()
	for k, n := range c.Data.Voters {
		i, err := c.Find(n)
		first := slices.Index(entries, entries[k])
		switch {
		case !c.Ranked:
		case err != nil:
			refuse(exactHint, err.Error())
		case i < 0:
			refuse(c.suggestDaemon(n), "there is no daemon "+shown(n))
		case first < k:
			refuse("remove one of them", shown(c.Data.Voters[first])+" and "+shown(n)+" are the same daemon")
		}
	}
	odd := slices.IndexFunc(c.Data.Voters, c.isFromTemplate)
	if odd >= 0 && !c.Ranked { // a file refuses unknown voters
		text := "DataVoters: the name " + shown(c.Data.Voters[odd]) + " has characters that no host name has"
		hint := "write only the daemons' names, such as db1,db2,db3, without brackets, quotes, ports or variables"
		out.add(Warning, text, hint, key)
	}
	if n := len(c.Data.Voters); n > 0 && n%2 == 0 {
		out.add(Notice, fmt.Sprintf("%s tolerate only as many failures as %s", count(n, "voter"), count(n-1, "voter")),
			"list 1, 3, 5 or 7 daemons", key)
	}
	return out
}

// usualName matches host names and their short forms.
var usualName = regexp.MustCompile(`^[\w.~-]+$`)

// isFromTemplate reports whether a voter's name seems to include the syntax of another program's list.
func (c *Config) isFromTemplate(name string) bool {
	_, err := netip.ParseAddr(name)
	return err != nil && !usualName.MatchString(name) && indexName(c.Names(), name) < 0
}

// ErrNoStateDir is about a daemon that shall write replicated data to disk and has no place for it.
var ErrNoStateDir = errors.New("DataDurability = disk needs a state directory: set --state-dir")

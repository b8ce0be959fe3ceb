// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// A configuration is primary (guarantees PC-7) if every member vouches for it: its file asks for a majority, and more
// than half of the daemons that this file lists are members. Each member says so in its entry of the Commit token, when
// the membership is settled. All members see all entries, so all reach the same verdict, which holds for the life of
// the ring. Two majorities of one list have a daemon in common, so any two primary configurations do too. Nothing needs
// to be stored for that.
//
// Lists change while daemons run, one daemon after the other. Therefore:
//
//   - A daemon refuses a new list if a majority of it need not meet each majority of the old one (CheckReconfigure).
//     Adding or removing one daemon is always accepted.
//   - A daemon counts by all lists that it has had since it was last in a primary configuration whose members all had
//     its newest one. After that no configuration can be primary by an older list: a majority of it would have a member
//     of that configuration, which has the newer one.
//   - A daemon that would change its verdict on its configuration leaves it, to form it anew.
//
// Names count, not incarnations: a daemon that was restarted is the same voter.

// maxPastVoters is how many lists a daemon counts by besides its own. More are refused.
const maxPastVoters = 8

// verdict is a member's judgment of a configuration, sent in its Commit entry.
type verdict struct {
	rule    uint64 // identifies its list; zero: its file has no rule
	vouches bool
}

// Ballot shows, for the status, how a configuration became primary or not, as far as this daemon can tell.
type Ballot struct {
	// Changed: this daemon has read another list or rule since, and would change its verdict. The next configuration
	// comes soon. The other fields follow from the new file.
	Changed      bool
	Voters, Here int      // number in this daemon's list, and of those here; no voters: its file has no rule
	Past         []string // an earlier list that still counts and has no majority here; nil: none
	Votes        []Vote   // of the other members, in ring order
}

// Vote is the verdict of another member.
type Vote struct {
	Name     string
	Rule     bool // its file has one
	SameList bool // it uses the list that this daemon had when the configuration was formed
	Vouches  bool
}

// Ballot returns the ballot of the configuration installed last.
func (m *Machine) Ballot() Ballot {
	members := m.table.IDs(m.table.Members)
	b := Ballot{
		Changed: m.changedVerdict(), Voters: len(m.cfg.Voters),
		Here: peers.CountPresent(m.cfg.Voters, members), Votes: m.votes,
	}
	for _, past := range m.table.PastVoters {
		if b.Past == nil && m.cfg.Voters != nil && !peers.HasQuorum(past, members) {
			b.Past = past
		}
	}
	return b
}

// Reason says why the configuration is not primary, though one of its members has the rule.
func (b *Ballot) Reason() string {
	switch {
	case b.Changed:
		return "this daemon has reloaded its file; its PrimaryRule and list of daemons take effect at the next membership change, which starts automatically"
	case b.Here < peers.MoreThanHalf(b.Voters):
		verb := "are"
		if b.Here == 1 {
			verb = "is"
		}
		return fmt.Sprintf("%d of %d configured daemons %s connected; a majority needs %d",
			b.Here, b.Voters, verb, peers.MoreThanHalf(b.Voters))
	case b.Past != nil:
		return "the list of daemons from before the reload also counts, and most of its daemons are missing. Start more of these daemons: " + strings.Join(b.Past, " ")
	}
	voters := func(which func(v *Vote) bool) (names []string) {
		for i := range b.Votes {
			if which(&b.Votes[i]) {
				names = append(names, b.Votes[i].Name)
			}
		}
		return names
	}
	if b.Voters == 0 {
		return "set PrimaryRule in this daemon's file, as in the file of " + list(voters(func(v *Vote) bool { return v.Rule }))
	}
	if names := voters(func(v *Vote) bool { return !v.Rule }); len(names) > 0 {
		return "PrimaryRule is missing from the file of " + list(names)
	}
	if names := voters(func(v *Vote) bool { return !v.SameList && !v.Vouches }); len(names) > 0 {
		return "a different list of daemons also counts, and most of its daemons are missing. Use the same list in all files, and reload. The different list is in the file of " + list(names)
	}
	return "the list of daemons from before a reload also counts, and most of its daemons are missing. Start more of these daemons. To see their names, run \"evensong status\" on " + list(voters(func(v *Vote) bool { return !v.Vouches }))
}

// list formats names as "a", "a and b" or "a, b and c".
func list(names []string) string {
	if n := len(names) - 1; n > 0 {
		return strings.Join(names[:n], ", ") + " and " + names[n]
	}
	return strings.Join(names, "")
}

// judge returns this daemon's verdict on a configuration.
func (m *Machine) judge(members []evs.ProcID) verdict {
	if m.cfg.Voters == nil {
		return verdict{}
	}
	v := verdict{rule: ruleOf(m.cfg.Voters), vouches: peers.HasQuorum(m.cfg.Voters, members)}
	for _, past := range m.table.PastVoters {
		v.vouches = v.vouches && peers.HasQuorum(past, members)
	}
	return v
}

// ruleOf identifies a list of voters, independent of its order. It is never zero.
func ruleOf(voters []string) uint64 {
	names := slices.Clone(voters)
	slices.Sort(names)
	h := fnv.New64a()
	h.Write([]byte("majority"))
	for _, n := range names {
		h.Write([]byte{byte(len(n))})
		h.Write([]byte(n))
	}
	return max(1, h.Sum64())
}

// primaryOf combines the entries of all members.
func primaryOf(entries []packet.CommitEntry) evs.Primary {
	rules, vouchers := 0, 0
	for i := range entries {
		if entries[i].Rule != 0 {
			rules++
		}
		if entries[i].Vouches {
			vouchers++
		}
	}
	switch {
	case rules == 0:
		return evs.PrimaryUnclaimed
	case vouchers == len(entries):
		return evs.PrimaryYes
	}
	return evs.PrimaryNo
}

// entered stores this daemon's verdict on the configuration just installed. It forgets lists by which no configuration
// can become primary.
func (m *Machine) entered(entries []packet.CommitEntry, said verdict) {
	m.myVerdict, m.votes = said, nil
	for i := range entries {
		if e := &entries[i]; e.ID != m.cfg.Me {
			m.votes = append(m.votes, Vote{Name: e.ID.Name, Rule: e.Rule != 0, SameList: e.Rule == said.rule, Vouches: e.Vouches})
		}
	}
	if primaryOf(entries) != evs.PrimaryYes || said.rule != m.judge(nil).rule {
		return
	}
	if !slices.ContainsFunc(entries, func(e packet.CommitEntry) bool { return e.Rule != said.rule }) {
		m.table.PastVoters = nil
	}
}

// changedVerdict reports whether this daemon would judge its configuration differently than when it was formed.
func (m *Machine) changedVerdict() bool {
	if m.cfg.Voters == nil {
		return m.myVerdict.rule != 0
	}
	now := m.judge(m.table.IDs(m.table.Members))
	return now.vouches != m.myVerdict.vouches || (now.rule == 0) != (m.myVerdict.rule == 0)
}

// keepVoters remembers the list that another one replaces.
func (m *Machine) keepVoters(old []string) {
	if old != nil && !sameVoters(old, m.cfg.Voters) {
		m.table.PastVoters = append(m.table.PastVoters, old)
	}
	m.table.PastVoters = slices.DeleteFunc(m.table.PastVoters, func(past []string) bool {
		return sameVoters(past, m.cfg.Voters)
	})
}

func sameVoters(a, b []string) bool {
	return a != nil && b != nil && ruleOf(a) == ruleOf(b)
}

// CheckReconfigure reports why a running daemon cannot take cfg over, besides what Validate says.
func (m *Machine) CheckReconfigure(cfg Config) error {
	old := m.cfg.Voters
	switch {
	case old == nil || sameVoters(old, cfg.Voters):
		return nil
	case cfg.Voters != nil && !MajoritiesMeet(old, cfg.Voters):
		return fmt.Errorf("with PrimaryRule = majority, add or remove one daemon at a time. Otherwise the old list (%s) and the new list (%s) could both have a majority",
			strings.Join(old, " "), strings.Join(cfg.Voters, " "))
	case len(m.table.PastVoters) >= maxPastVoters:
		return fmt.Errorf("with PrimaryRule = majority, this daemon has read %d lists since it was last primary; connect the daemons before you change the list again",
			len(m.table.PastVoters)+1)
	}
	return nil
}

// MajoritiesMeet reports whether each majority of the names a has a name in common with each majority of b.
func MajoritiesMeet(a, b []string) bool {
	union := len(a)
	for _, n := range b {
		if !slices.Contains(a, n) {
			union++
		}
	}
	return peers.MoreThanHalf(len(a))+peers.MoreThanHalf(len(b)) > union
}

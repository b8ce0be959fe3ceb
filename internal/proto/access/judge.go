// SPDX-License-Identifier: Apache-2.0

package access

import (
	"slices"
	"strings"
)

// Bounds of a judge's cache.
const (
	// rememberFrom is the number of rules at a point from which a cache is quicker than checking them.
	rememberFrom = 8
	// rememberMost is how many groups are cached for a point. At the limit, the judge empties the cache.
	rememberMost = 128
	// maxUser exceeds the length of every user name, in bytes.
	maxUser = 256
)

// A Judge decides about one client. The nil Judge permits everything. A judge has one owner, because it caches the rule
// that decided about a group.
type Judge struct {
	rules *Rules
	// known has the index of the rule that decides about a group, or -1; only for points with many rules.
	known [NumPoints]map[string]int32
	// open[p] are the rules that may decide at point p, by index and in order. It omits rules that do not apply to the
	// client, and all rules after one that decides in any case.
	open [NumPoints][]uint16
	// distrust is the result of Distrust.
	distrust string
}

// For returns the judge for a client; nil if there are no rules. It does not keep p.
func (r *Rules) For(p *Principal) *Judge {
	if r.Empty() {
		return nil
	}
	j := &Judge{rules: r}
	named := r.namesEvict()
	var done Points
	for i := range r.List[:min(len(r.List), MaxRules)] {
		rule := &r.List[i]
		points := rule.Points
		if points.Has(Multicast) && !named {
			points |= PointsOf(Evict)
		}
		if points&^done == 0 || !rule.concerns(p) {
			continue
		}
		for at := range Point(NumPoints) {
			names, decides := rule.names(at)
			if !points.Has(at) || done.Has(at) || !decides {
				continue
			}
			j.open[at] = append(j.open[at], uint16(i))
			if len(names) == 0 {
				done |= PointsOf(at)
			}
		}
	}
	for at := range j.open {
		j.open[at] = slices.Clip(j.open[at])
	}
	return j
}

// May reports whether the rules permit the client's action at a point on group: a space at Read and Change, empty at
// Open. by is the rule that decided, nil if none did. May allocates only to cache a group, if there are many rules.
func (j *Judge) May(at Point, group []byte) (ok bool, by *Rule) {
	if j == nil {
		return true, nil
	}
	var i int32
	if len(j.open[at]) < rememberFrom {
		i = j.find(at, group)
	} else {
		var known bool
		if i, known = j.known[at][string(group)]; !known {
			i = j.find(at, group)
			j.remember(at, group, i)
		}
	}
	if i < 0 {
		return !j.rules.Deny && !at.ofSpace(), nil
	}
	by = &j.rules.List[i]
	return by.Allow, by
}

// MaySome reports whether a rule permits the client's action at a point for some group or space.
func (j *Judge) MaySome(at Point) bool {
	if j == nil {
		return true
	}
	return slices.ContainsFunc(j.open[at], func(i uint16) bool { return j.rules.List[i].Allow }) || !j.rules.Deny && !at.ofSpace()
}

// MaySendHidden judges a message to a session of a daemon when the private name of that session is not known. It
// permits the message only if the rules permit it for every private name.
func (j *Judge) MaySendHidden(daemon string) (ok bool, by *Rule) {
	if j == nil {
		return true, nil
	}
	for _, i := range j.open[Send] {
		by = &j.rules.List[i]
		if len(by.Group) == 0 || by.Allow && fitsAnyUser(by.Group, daemon) || !by.Allow && slices.ContainsFunc(by.Group, Pattern.mayBePrivate) {
			return by.Allow, by
		}
	}
	return !j.rules.Deny, nil
}

// fitsAnyUser reports whether one of the patterns fits the private names of all users of a daemon.
func fitsAnyUser(ps []Pattern, daemon string) bool {
	// No pattern holds a zero byte, so only * and ? match these two names. A pattern that matches the shortest and the
	// longest matches all.
	short, long := "#\x00#"+daemon, "#"+strings.Repeat("\x00", maxUser)+"#"+daemon
	return slices.ContainsFunc(ps, func(p Pattern) bool { return Match(p, short) && Match(p, long) })
}

// find is the index of the rule that decides, or -1.
func (j *Judge) find(at Point, group []byte) int32 {
	for _, i := range j.open[at] {
		if names, _ := j.rules.List[i].names(at); len(names) == 0 || matchAny(names, group) {
			return int32(i)
		}
	}
	return -1
}

func (j *Judge) remember(at Point, group []byte, i int32) {
	if j.known[at] == nil {
		j.known[at] = make(map[string]int32)
	}
	if len(j.known[at]) >= rememberMost {
		clear(j.known[at])
	}
	j.known[at][string(group)] = i
}

// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"fmt"
	"slices"
	"strings"
)

// A scene has the states of the daemons and the talkers at one moment.
type scene struct {
	daemons []condition
	cut     map[string]int // component of each daemon; nil: the network is whole
	talkers []sight        // in the order of their names
}

// sight is the state of one talker.
type sight struct {
	home, at int      // its own daemon, and the one it has a session with; at is -1 without a session
	view     []string // members, as name@daemon
	count    count
	counts   bool // count is valid
}

// look returns the present scene.
func look(c *cluster, ms []*member) *scene {
	c.mu.Lock()
	s := &scene{cut: c.cut}
	c.mu.Unlock()
	for i := range names {
		s.daemons = append(s.daemons, c.condition(i))
	}
	for _, m := range ms {
		s.talkers = append(s.talkers, m.sight())
	}
	return s
}

// together reports whether the network lets two daemons reach each other.
func (s *scene) together(i, k int) bool { return s.cut[names[i]] == s.cut[names[k]] }

// whole reports whether all daemons run and the network has no cut.
func (s *scene) whole() bool {
	return s.cut == nil && !slices.ContainsFunc(s.daemons, func(d condition) bool { return d != running })
}

// sides returns the running daemons, in groups that reach each other.
func (s *scene) sides() (out [][]int) {
	for i, d := range s.daemons {
		if d != running {
			continue
		}
		if k := slices.IndexFunc(out, func(side []int) bool { return s.together(side[0], i) }); k >= 0 {
			out[k] = append(out[k], i)
		} else {
			out = append(out, []int{i})
		}
	}
	return out
}

// guest returns the daemon of a program that the user has added to the group, if all talkers see it; -1: there is none.
func (s *scene) guest() int {
	at := -1
	for _, t := range s.talkers {
		i := slices.IndexFunc(t.view, func(m string) bool { return !isTalker(m) })
		if i < 0 {
			return -1
		}
		_, daemon, _ := strings.Cut(t.view[i], "@")
		at = slices.Index(names[:], daemon)
	}
	return at
}

// isTalker reports whether a member, as name@daemon, is one of the demo.
func isTalker(member string) bool {
	name, _, _ := strings.Cut(member, "@")
	return slices.Contains(talkers[:], name)
}

// settled reports whether each talker has the session, the view and the shared count that it should have.
func (s *scene) settled() bool {
	sides := s.sides()
	for _, t := range s.talkers {
		reachable := slices.ContainsFunc(sides, func(side []int) bool { return s.together(side[0], t.home) })
		switch {
		case t.at < 0 && reachable, t.at >= 0 && (s.daemons[t.at] == stopped || !s.together(t.home, t.at)):
			return false
		case t.at != t.home && s.daemons[t.home] == running:
			return false
		}
	}
	for _, side := range sides {
		var want []string
		for i, t := range s.talkers {
			if slices.Contains(side, t.at) {
				want = append(want, talkers[i]+"@"+names[t.at])
			}
		}
		for _, t := range s.talkers {
			if !slices.Contains(side, t.at) {
				continue
			}
			got := slices.DeleteFunc(slices.Clone(t.view), func(m string) bool { return !isTalker(m) })
			if !slices.Equal(got, want) || !t.counts || t.count.majority != isMajority(side) {
				return false
			}
		}
	}
	return true
}

// hasCounted reports whether the shared count has the lines that the talkers on the side of a majority had in the scene
// then.
func (s *scene) hasCounted(then *scene) bool {
	for i, t := range s.talkers {
		if t.at >= 0 && s.hasMajority(t.at) && t.count.kept < then.talkers[i].count.said {
			return false
		}
	}
	return true
}

func isMajority(side []int) bool { return 2*len(side) > len(names) }

// hasMajority reports whether a daemon is on the side of a majority.
func (s *scene) hasMajority(daemon int) bool {
	return slices.ContainsFunc(s.sides(), func(side []int) bool { return isMajority(side) && slices.Contains(side, daemon) })
}

// anyMajority reports whether one side has a majority.
func (s *scene) anyMajority() bool { return slices.ContainsFunc(s.sides(), isMajority) }

// describe returns the abilities of each side.
func (s *scene) describe() (out []remark) {
	sides := s.sides()
	if len(sides) == 0 {
		return []remark{{text: "No daemon runs. The members wait, and the count is on disk."}}
	}
	for _, side := range sides {
		var r remark
		total := 0
		for i, t := range s.talkers {
			if slices.Contains(side, t.at) {
				r.by[i] = true
				total = max(total, t.count.total)
			}
		}
		here := fmt.Sprintf("%d of %d daemons", len(side), len(names))
		if isMajority(side) {
			r.text = fmt.Sprintf("%s: a quorum. The count of lines continues, at %d.", here, total)
		} else {
			r.text = fmt.Sprintf("%s: no quorum. The count of lines waits, at %d.", here, total)
		}
		out = append(out, r)
	}
	for i, t := range s.talkers {
		r := remark{}
		switch {
		case t.at < 0:
			r.text = talkers[i] + " reaches no daemon."
		case s.daemons[t.at] == paused:
			r.text = talkers[i] + " hears nothing. Its view is still: " + strings.Join(t.view, ", ")
		default:
			continue
		}
		out = append(out, r)
	}
	return out
}

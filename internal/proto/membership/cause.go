// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Cause is a reason why the previous configuration ended, with the daemons that left or came for this reason. If no
// daemon left or came, Daemons has the daemon that left the ring first, if one did.
type Cause struct {
	Reason  Reason
	Daemons []evs.ProcID // in ring order; empty if no daemon caused it
}

// String is the reason, followed by the daemons' names.
func (c Cause) String() string {
	if len(c.Daemons) == 0 {
		return c.Reason.String()
	}
	names := make([]string, len(c.Daemons))
	for i, d := range c.Daemons {
		names[i] = d.Name
	}
	return c.Reason.String() + " (" + strings.Join(names, " ") + ")"
}

// CausesText joins the texts of cs.
func CausesText(cs []Cause) string {
	parts := make([]string, len(cs))
	for i, c := range cs {
		parts[i] = c.String()
	}
	return strings.Join(parts, "; ")
}

// causes says why the members changed. This daemon often leaves the ring only because of a first consequence: after a
// crash, it may get the Join of a member that noticed the crash sooner. So the machine judges each daemon that left or
// came by its present knowledge. Other daemons may know less or more.
func (m *Machine) causes(now time.Duration, members set) (out []Cause) {
	add := func(why Reason, who evs.ProcID) {
		i := slices.IndexFunc(out, func(c Cause) bool { return c.Reason == why })
		if i < 0 {
			i, out = len(out), append(out, Cause{Reason: why})
		}
		out[i].Daemons = append(out[i].Daemons, who)
	}
	gone := m.prevConf.minus(members)
	restarted := map[string]bool{}
	switch {
	case m.health.StaysOut() && !gone.empty():
		add(m.whyOut(now, m.rows[0]), m.cfg.Me)
	case m.isLateItself && !gone.empty():
		add(ReasonLate, m.cfg.Me)
	case m.isolated && !gone.empty():
		add(ReasonFailedToReceive, m.cfg.Me)
	default:
		for _, s := range m.order {
			if gone.has(s) {
				why := m.whyGone(now, m.rows[s])
				restarted[m.rows[s].id.Name] = why != ReasonMemberLeaving
				add(why, m.rows[s].id)
			}
		}
	}
	came := ReasonMerge
	if m.cause == ReasonStart {
		came = ReasonStart
	}
	for _, s := range m.order {
		// A restarted member is reported once, with the end of its former incarnation.
		if r := m.rows[s]; members.has(s) && !m.prevConf.has(s) && !restarted[r.id.Name] {
			add(came, r.id)
		}
	}
	if out == nil {
		out = []Cause{{Reason: m.cause}}
		if !m.causedBy.IsZero() {
			out[0].Daemons = []evs.ProcID{m.causedBy}
		}
	}
	return out
}

// whyGone judges a member of the previous configuration that is not in the present one.
func (m *Machine) whyGone(now time.Duration, r *row) Reason {
	switch {
	case r.state == packet.StateLeaving:
		return ReasonMemberLeaving
	case m.isCutOff(r.id.Name):
		return ReasonCutOff
	case r.dead:
		return ReasonRestarted
	case r.refused:
		return ReasonVanished
	case r.condition&packet.StaysOut != 0:
		return m.whyOut(now, r)
	case m.late.has(r.slot):
		return ReasonLate
	case m.deaf.has(r.slot):
		return ReasonFailedToReceive
	case r.isStranger:
		return ReasonStranger
	case r.kept:
		return ReasonRemoved
	}
	// A daemon is alive if it continues to gather, or is in a newer ring: it may have given up waiting for this one
	// sooner.
	if moved := r.ring.Seq > m.prevRing.Seq; !moved && (r.rowAt < m.gatheredAt || now-r.rowAt > m.timers.gather) {
		return ReasonVanished
	}
	var alone set
	alone.add(r.slot)
	if r.heard == alone {
		return ReasonHearsNobody
	}
	// It sends, to this daemon or to others that report so, but it and all of us do not reach each other.
	return ReasonUnreachable
}

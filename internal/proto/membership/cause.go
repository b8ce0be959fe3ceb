// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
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
func (m *Machine) causes(now time.Duration, members peers.Set) (out []Cause) {
	add := func(why Reason, who evs.ProcID) {
		i := slices.IndexFunc(out, func(c Cause) bool { return c.Reason == why })
		if i < 0 {
			i, out = len(out), append(out, Cause{Reason: why})
		}
		out[i].Daemons = append(out[i].Daemons, who)
	}
	gone := m.prevConf.Minus(members)
	restarted := map[string]bool{}
	switch {
	case m.detector.StaysOut() && !gone.Empty():
		add(m.whyOut(now, m.table.Rows[0]), m.cfg.Me)
	case m.detector.IsLateItself() && !gone.Empty():
		add(ReasonLate, m.cfg.Me)
	case m.isolated && !gone.Empty():
		add(ReasonFailedToReceive, m.cfg.Me)
	default:
		for _, s := range m.table.Order {
			if gone.Has(s) {
				why := m.whyGone(now, m.table.Rows[s])
				restarted[m.table.Rows[s].ID.Name] = why != ReasonMemberLeaving
				add(why, m.table.Rows[s].ID)
			}
		}
	}
	came := ReasonMerge
	if m.cause == ReasonStart {
		came = ReasonStart
	}
	for _, s := range m.table.Order {
		// A restarted member is reported once, with the end of its former incarnation.
		if r := m.table.Rows[s]; members.Has(s) && !m.prevConf.Has(s) && !restarted[r.ID.Name] {
			add(came, r.ID)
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
func (m *Machine) whyGone(now time.Duration, r *peers.Row) Reason {
	switch {
	case r.State == packet.StateLeaving:
		return ReasonMemberLeaving
	case m.isCutOff(r.ID.Name):
		return ReasonCutOff
	case r.Dead:
		return ReasonRestarted
	case r.Refused:
		return ReasonVanished
	case r.Condition&packet.StaysOut != 0:
		return m.whyOut(now, r)
	case m.detector.IsLate(r):
		return ReasonLate
	case m.deaf.Has(r.Slot):
		return ReasonFailedToReceive
	case m.barriers.Of(r).isStranger:
		return ReasonStranger
	case r.KeptOut:
		return ReasonRemoved
	}
	// A daemon is alive if it continues to gather, or is in a newer ring: it may have given up waiting for this one
	// sooner.
	if moved := r.Ring.Seq > m.prevRing.Seq; !moved && (r.RowAt < m.gatheredAt || now-r.RowAt > m.timers.Gather) {
		return ReasonVanished
	}
	var alone peers.Set
	alone.Add(r.Slot)
	if r.Heard == alone {
		return ReasonHearsNobody
	}
	// It sends, to this daemon or to others that report so, but it and all of us do not reach each other.
	return ReasonUnreachable
}

// SPDX-License-Identifier: Apache-2.0

package check

import (
	"slices"
	"strings"

	"evensong/internal/proto/evs"
)

// coverage counts the situations that make the rules interesting: a run in which they did not happen proves little.
func (x *index) coverage() []Counter {
	return slices.Concat(x.deliveryCoverage(), x.ringCoverage(), x.daemonCoverage(), x.messageCoverage(), x.viewCoverage(), x.sessionCoverage())
}

func (x *index) deliveryCoverage() []Counter {
	var deliveries, safeTrans, safeReg, early, outside, holes int64
	for i := range x.stays {
		st := &x.stays[i]
		events := x.procs[st.proc].events
		// From the end: a message below Causal is early if a lower place is delivered later.
		lowest := int32(len(x.rings[st.ring].msgs))
		for ev := st.end - 1; ev > st.first; ev-- {
			e := &events[ev]
			if e.kind != evs.TraceDeliver || x.msgs[e.msg].ring != st.ring {
				continue
			}
			m := &x.msgs[e.msg]
			deliveries++
			if !m.causal() && lowest < m.ord {
				early++
			}
			lowest = min(lowest, m.ord)
			if m.service == evs.Safe {
				if st.inTrans(ev) {
					safeTrans++
				} else {
					safeReg++
				}
			}
			if st.inTrans(ev) && m.sender >= 0 && !x.isMember(st.tconf, m.sender) {
				outside++
			}
		}
		if st.tconf >= 0 {
			for _, ord := range st.suspects {
				if st.pos[ord] == 0 {
					holes++
				}
			}
		}
	}
	return []Counter{
		{"daemon deliveries", deliveries}, {"safe deliveries in regular configurations", safeReg}, {"safe deliveries in transitional configurations", safeTrans},
		{"early Reliable or FIFO deliveries", early}, {"deliveries after the signal from a sender outside the transitional set", outside},
		{"ordered messages passed over after the signal", holes},
	}
}

func (x *index) ringCoverage() []Counter {
	var merges, merges3, splits int64
	for r := range x.rings {
		from, to := map[int32]bool{}, map[int32]bool{}
		for _, si := range x.rings[r].stays {
			if p := x.stays[si].prev; p >= 0 {
				from[x.stays[p].ring] = true
			}
			if n := x.stays[si].next; n >= 0 {
				to[n] = true
			}
		}
		if len(from) >= 2 {
			merges++
		}
		if len(from) >= 3 {
			merges3++
		}
		if len(to) >= 2 {
			splits++
		}
	}
	return []Counter{{"merges", merges}, {"merges of three or more components", merges3}, {"partitions", splits}}
}

func (x *index) daemonCoverage() []Counter {
	var kinds [256]int64
	for p := range x.procs {
		for _, e := range x.procs[p].events {
			kinds[e.kind]++
		}
	}
	var restarts, fast int64
	for _, lives := range x.lives {
		for k := 1; k < len(lives); k++ {
			restarts++
			end, start := x.procs[lives[k-1]].ends, x.procs[lives[k]].start
			if end >= 0 && start >= 0 && x.h.TokenTimeout > 0 && x.recs[start].At-x.recs[end].At < x.h.TokenTimeout {
				fast++
			}
		}
	}
	return []Counter{
		{"crashes", kinds[evs.TraceFail]}, {"orderly stops", kinds[evs.TraceStop]}, {"restarts", restarts}, {"restarts inside the token timeout", fast},
		{"tokens accepted", kinds[evs.TraceToken]}, {"tokens lost", kinds[evs.TraceTokenLost]}, {"stable writes", kinds[evs.TraceStore]},
	}
}

func (x *index) messageCoverage() []Counter {
	var multi, private, discard, open, receipts int64
	for i := range x.cmsgs {
		m := &x.cmsgs[i]
		receipts += int64(m.receipts)
		if m.receipts == 0 {
			continue
		}
		if len(m.groups) > 1 {
			multi++
		}
		if slices.ContainsFunc(m.groups, func(g int32) bool { return strings.HasPrefix(x.groups[g], "#") }) {
			private++
		}
		if m.selfDiscard {
			discard++
		}
		if m.sender >= 0 {
			ss := &x.sessions[m.sender]
			if slices.ContainsFunc(m.groups, func(g int32) bool { return ss.find(g) < 0 && g != ss.self }) {
				open++
			}
		}
	}
	return []Counter{
		{"messages to sessions", receipts}, {"multi-group messages", multi}, {"private messages", private}, {"self-discard messages", discard},
		{"open-group messages", open},
	}
}

func (x *index) viewCoverage() []Counter {
	var network, half, sets int64
	causes := [evs.CausedByNetwork + 1]int64{}
	for v := range x.views {
		if c := x.views[v].info.Cause; c <= evs.CausedByNetwork {
			causes[c]++
		}
		if x.views[v].network() {
			network++
			if len(x.views[v].info.Sets) > 1 {
				sets++
			}
		}
		if x.views[v].maybeHalf {
			half++
		}
	}
	return []Counter{
		{"views", int64(len(x.views))}, {"views by join", causes[evs.CausedByJoin]}, {"views by leave", causes[evs.CausedByLeave]},
		{"views by disconnect", causes[evs.CausedByDisconnect]}, {"views by network", network}, {"network views with several VS sets", sets},
		{"interim views", half},
	}
}

func (x *index) sessionCoverage() []Counter {
	var signals, selfLeaves, closed int64
	for i := range x.sessions {
		for _, e := range x.sessions[i].events {
			switch e.kind {
			case evs.TraceSignal:
				signals++
			case evs.TraceSelfLeave:
				selfLeaves++
			case evs.TraceDisconnect:
				if x.recs[e.rec].Reason != "" {
					closed++
				}
			default:
			}
		}
	}
	return []Counter{{"signals", signals}, {"self-leaves", selfLeaves}, {"sessions closed by a daemon", closed}}
}

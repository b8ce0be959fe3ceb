// SPDX-License-Identifier: Apache-2.0

package check

import "evensong/internal/proto/evs"

// The rules about order, safety of delivery and the token: EVS-13, 14, 15, 17, 19, 20.

// checkEVS13: one order of all ordered messages and configurations, the same everywhere.
func checkEVS13(x *index, s *sink) {
	for i := range x.stays {
		st := &x.stays[i]
		if st.maxOrd >= 0 {
			s.seen(1)
		}
	}
	g, evOf := x.orderGraph()
	c := g.cycle()
	if c == nil {
		return
	}
	// Each edge of the cycle has two neighboring events of one process; print both.
	var w []evs.Trace
	for _, e := range c {
		w = append(w, x.window(evOf(e), e.rec)...)
	}
	s.fail(w, "the orders of deliveries and configurations at different processes contradict each other (cycle of %d)", len(c))
}

// orderGraph has a node per message ≥ Causal and per configuration, and an edge for each consecutive pair of them at
// each process. A send comes after all messages that its sender had delivered and sent. The function returns the record
// at which the tail of an edge appeared.
func (x *index) orderGraph() (*graph, func(edge) int32) {
	g := &graph{nodes: len(x.msgs) + len(x.confs)}
	for p := range x.procs {
		last, lastSend := -1, -1
		for _, e := range x.procs[p].events {
			switch e.kind {
			case evs.TraceConf:
				v := len(x.msgs) + int(e.conf)
				if last >= 0 {
					g.add(last, v, e.rec)
				}
				last = v
			case evs.TraceDeliver:
				if !x.msgs[e.msg].causal() {
					continue
				}
				if last >= 0 && last != int(e.msg) {
					g.add(last, int(e.msg), e.rec)
				}
				last = int(e.msg)
			case evs.TraceSend:
				if !x.msgs[e.msg].causal() {
					continue
				}
				if last >= 0 && last != int(e.msg) {
					g.add(last, int(e.msg), e.rec)
				}
				if lastSend >= 0 && lastSend != int(e.msg) {
					g.add(lastSend, int(e.msg), e.rec)
				}
				lastSend = int(e.msg)
			default:
			}
		}
	}
	evOf := func(e edge) int32 {
		// The tail appeared at the same process at or before e.rec: the last record of it there.
		p := x.procOf[x.recs[e.rec].Proc]
		found := int32(-1)
		for _, ev := range x.procs[p].events {
			if ev.rec == e.rec {
				break
			}
			switch {
			case int(e.from) >= len(x.msgs):
				if ev.kind == evs.TraceConf && int(ev.conf) == int(e.from)-len(x.msgs) {
					found = ev.rec
				}
			case ev.msg == e.from && (ev.kind == evs.TraceDeliver || ev.kind == evs.TraceSend):
				found = ev.rec
			}
		}
		return found
	}
	return g, evOf
}

// checkEVS14: no ordered message is skipped, except after the signal a message of a sender that does not come along.
func checkEVS14(x *index, s *sink) {
	for i := range x.stays {
		st := &x.stays[i]
		maxReg, maxTrans := int32(-1), int32(-1)
		var regRec, transRec int32
		for ev, e := range x.deliveredIn(st) {
			if !x.msgs[e.msg].agreed() {
				continue
			}
			s.seen(1)
			if ord := x.msgs[e.msg].ord; st.inTrans(ev) {
				if ord > maxTrans {
					maxTrans, transRec = ord, e.rec
				}
			} else if ord > maxReg {
				maxReg, regRec = ord, e.rec
			}
		}
		msgs := x.rings[st.ring].msgs
		for ord := int32(0); ord < max(maxReg, maxTrans); ord++ {
			if st.pos[ord] != 0 {
				continue
			}
			m := &x.msgs[msgs[ord]]
			if !m.agreed() || m.delivered < 0 {
				continue
			}
			switch {
			case ord < maxReg:
				s.fail(x.window(m.send, m.delivered, regRec), "%s delivers past %s in its regular configuration", x.name(st.proc), x.msgText(msgs[ord]))
			case x.isMember(st.tconf, m.sender):
				s.fail(x.window(m.send, m.delivered, x.rec(st.proc, st.trans), transRec), "%s delivers past %s, whose sender %s is in its transitional configuration",
					x.name(st.proc), x.msgText(msgs[ord]), x.name(m.sender))
			}
		}
	}
}

// checkEVS15: a Safe message reaches every member of the configuration in which it was delivered, or they fail.
func checkEVS15(x *index, s *sink) {
	x.safe(s, func(*stay, int32, int32) bool { return true })
}

// checkEVS17: the signal separates the two guarantees of Safe. A Safe message delivered before it is guaranteed to the
// whole regular configuration. If a member outside the transitional set continues without the message, the signal came
// too late.
func checkEVS17(x *index, s *sink) {
	x.safe(s, func(st *stay, ev, q int32) bool {
		return !st.inTrans(ev) && st.tconf >= 0 && !x.isMember(st.tconf, q)
	})
}

// safe reports a violation for each Safe delivery that a member q omits without dying before it, if counts agrees. It
// checks the same guarantee of the same message in the same configuration only once.
func (x *index) safe(s *sink, counts func(st *stay, ev, q int32) bool) {
	// 1 + configuration checked last. Members of one configuration come in one run or few.
	judged := make([]int32, len(x.msgs))
	for r := range x.rings {
		for _, si := range x.rings[r].stays {
			st := &x.stays[si]
			for ev, e := range x.deliveredIn(st) {
				m := &x.msgs[e.msg]
				if m.service != evs.Safe {
					continue
				}
				c := st.conf
				if st.inTrans(ev) {
					c = st.tconf
				}
				if judged[e.msg] == c+1 {
					continue
				}
				judged[e.msg] = c + 1
				s.seen(1)
				for _, q := range x.confs[c].members {
					lack := x.stayOn(st.ring, q)
					if lack >= 0 && x.stays[lack].has(m.ord) {
						continue
					}
					if lack >= 0 && x.stays[lack].next < 0 || lack < 0 {
						// It has not continued: it may be dead, or only late.
						if x.procs[q].dead || !x.procs[q].recs || !x.h.Quiescent {
							continue
						}
					}
					if !counts(st, ev, q) {
						continue
					}
					var on int32 = -1
					if lack >= 0 {
						on = x.rec(q, x.stays[lack].end)
					}
					s.fail(x.window(m.send, x.rec(st.proc, st.trans), e.rec, on), "%s delivers %s in %s; member %s goes on without it",
						x.name(st.proc), x.msgText(e.msg), x.confs[c].id, x.name(q))
				}
			}
		}
	}
}

// checkEVS19: in a regular configuration, no two processes deliver in different orders; one can only be ahead of the
// other.
func checkEVS19(x *index, s *sink) {
	for r := range x.rings {
		// Compare with the longest sequence.
		var longest []int32
		owner := int32(-1)
		seqs := make([][]int32, len(x.rings[r].stays))
		for k, si := range x.rings[r].stays {
			st := &x.stays[si]
			end := st.end
			if st.trans >= 0 {
				end = st.trans
			}
			var q []int32
			for _, e := range x.procs[st.proc].events[st.first:end] {
				if e.kind == evs.TraceDeliver && x.msgs[e.msg].agreed() {
					q = append(q, e.rec)
				}
			}
			seqs[k] = q
			if owner < 0 || len(q) > len(longest) {
				longest, owner = q, st.proc
			}
		}
		for k, q := range seqs {
			p := x.stays[x.rings[r].stays[k]].proc
			if p == owner || len(q) == 0 {
				continue
			}
			s.seen(1)
			for i := range q {
				a, b := &x.recs[longest[i]], &x.recs[q[i]]
				if a.Seq != b.Seq || a.Index != b.Index || a.Digest != b.Digest {
					s.fail(x.window(longest[i], q[i]), "ordered message number %d of %s differs at %s and %s", i+1, x.rings[r].id, x.name(owner), x.name(p))
					break
				}
			}
		}
	}
}

// checkEVS20: one process accepts a token once, and not after it has declared the token lost.
func checkEVS20(x *index, s *sink) {
	type hop struct{ ring, number uint64 }
	taken := map[hop]int32{}                                               // the record that has accepted the token
	lost, last := make([]int32, len(x.rings)), make([]int32, len(x.rings)) // by ring: record plus one
	for p := range x.procs {
		clear(lost)
		clear(last)
		for _, e := range x.procs[p].events {
			switch e.kind {
			case evs.TraceToken:
				s.seen(1)
				r := x.confs[e.conf].ring
				num := x.recs[e.rec].Number
				if other, isTaken := taken[hop{uint64(r), num}]; isTaken {
					s.fail(x.window(other, e.rec), "token %d of ring %s is acted upon by %s and by %s",
						num, x.rings[r].id, x.recs[other].Proc, x.recs[e.rec].Proc)
				}
				taken[hop{uint64(r), num}] = e.rec
				if l := lost[r]; l != 0 {
					s.fail(x.window(l-1, e.rec), "%s acts on the token of ring %s after it declared it lost", x.recs[e.rec].Proc, x.rings[r].id)
				}
				if prev := last[r]; prev != 0 && num < x.recs[prev-1].Number {
					s.fail(x.window(prev-1, e.rec), "%s accepts token %d of ring %s after %d", x.recs[e.rec].Proc, num, x.rings[r].id, x.recs[prev-1].Number)
				}
				last[r] = e.rec + 1
			case evs.TraceTokenLost:
				lost[x.confs[e.conf].ring] = e.rec + 1
			default:
			}
		}
	}
}

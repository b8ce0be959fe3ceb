// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
)

// The kinds of causes.
const (
	CauseProcess    = "process"     // a process got no processor time
	CauseToken      = "token"       // the token was lost between two daemons
	CauseLink       = "link"        // the network did not carry packets between daemons
	CauseLate       = "late"        // a daemon answered late, because of its link or its program
	CausePacketSize = "packet-size" // the network drops long packets
	CauseSlowClient = "slow-client" // a client did not read its messages
	CauseMemory     = "memory"      // a daemon cannot hold the replicated data
	CauseOperator   = "operator"    // a command
	CauseCrash      = "crash"       // a daemon ended without a shutdown
	CauseShutdown   = "shutdown"    // a daemon shut down
	CauseStart      = "start"       // a daemon started
	CauseReturn     = "return"      // daemons reach each other again
	CauseClient     = "client"      // a client joined, left or disconnected on its own
	CauseUnknown    = "unknown"
)

// Finding is a cause of a change.
type Finding struct {
	Kind    string   `json:"kind"`
	Daemons []string `json:"daemons,omitempty"`
	// Certain: the evidence excludes other causes. It shows that this one came first, and was enough. Missing events
	// prove nothing.
	Certain  bool     `json:"certain"`
	Text     string   `json:"text"`
	Advice   string   `json:"advice,omitempty"` // what an operator can do
	Evidence []Record `json:"evidence"`         // oldest first
}

// Causes finds the causes of a change of the membership, or of a group, that daemon has recorded. hs has the histories
// of all daemons that answered, including daemon.
func Causes(hs []History, daemon string, change *Event) (out []Finding) {
	j := newInquiry(hs, daemon, change)
	if change.Kind == Group {
		out = j.group()
	} else {
		out = j.membership()
	}
	for i := range out {
		out[i].Advice = j.advice(&out[i])
	}
	return out
}

// Departure returns the change with which the daemons had left that return with change; nil if it is unknown.
func Departure(hs []History, daemon string, change *Event) (last *Event) {
	j := newInquiry(hs, daemon, change)
	for _, peer := range change.Joined {
		if left, _ := j.departure(peer); left != nil && (last == nil || left.ID > last.ID) {
			last = left
		}
	}
	return last
}

// membership finds the causes of a change of the membership.
func (j *inquiry) membership() (out []Finding) {
	change, daemon := j.change, j.me
	for _, c := range change.Causes {
		switch {
		case c.Reason == membership.ReasonCutOff.String():
			out = add(out, j.cutOff(c.Daemons))
		case len(change.Joined) > 0 && (c.Reason == membership.ReasonMerge.String() || c.Reason == membership.ReasonStart.String()):
			for _, peer := range c.Daemons {
				out = add(out, j.joined(peer))
			}
		case c.Reason == membership.ReasonFlapping.String():
			for _, who := range c.Daemons {
				out = add(out, j.flapping(who))
			}
		case c.Reason == membership.ReasonLate.String():
			for _, who := range c.Daemons {
				f := cmp.Or(j.late(who), lateFinding(who))
				f.Certain = true
				out = add(out, *f)
			}
		case len(change.Gone) > 0:
			for _, peer := range change.Gone {
				// If one of the two could not receive, all others have left.
				if slices.Contains(c.Daemons, peer) || slices.Contains(c.Daemons, daemon) {
					out = add(out, j.withSilence(peer, j.gone(peer, c.Reason)))
				}
			}
		case len(change.Members) == 1 && j.started(daemon, near) != nil:
			out = add(out, Finding{Kind: CauseStart, Daemons: []string{daemon}, Certain: true, Text: daemon + " started, and is looking for other daemons"})
		default:
			out = add(out, j.again(c))
		}
	}
	out = j.silentFirst(out)
	for i := range out {
		f := &out[i]
		if f.Kind != CauseStart && f.Kind != CauseReturn && f.Kind != CauseShutdown {
			f.Evidence = append(f.Evidence, j.faults()...)
		}
		slices.SortFunc(f.Evidence, byTime)
		f.Evidence = slices.CompactFunc(f.Evidence, func(a, b Record) bool { return a.Daemon == b.Daemon && a.ID == b.ID })
	}
	return out
}

// silentFirst moves the findings about daemons that are gone and do not answer to the front.
func (j *inquiry) silentFirst(list []Finding) []Finding {
	var silent, rest []Finding
	for _, f := range list {
		if f.Kind == CauseUnknown && slices.ContainsFunc(f.Daemons, j.isSilent) {
			silent = append(silent, f)
		} else {
			rest = append(rest, f)
		}
	}
	return append(silent, rest...)
}

// isSilent reports whether a daemon has left with the change, and does not answer. If most daemons have left, this one
// was more likely excluded, and their silence says nothing.
func (j *inquiry) isSilent(peer string) bool {
	c := j.change
	return j.of[peer] == nil && slices.Contains(c.Gone, peer) && len(c.Gone) <= len(c.Members)
}

// add merges a finding with an equal one about other daemons.
func add(to []Finding, f Finding) []Finding {
	if slices.ContainsFunc(to, func(x Finding) bool { return x.Kind == f.Kind && x.Text == f.Text }) {
		return to
	}
	return append(to, f)
}

// gone finds out why a daemon has left the membership.
func (j *inquiry) gone(peer, reason string) Finding {
	switch reason {
	case membership.ReasonMemberLeaving.String():
		return j.shutdown(peer)
	case membership.ReasonRemoved.String():
		return Finding{Kind: CauseOperator, Daemons: []string{peer}, Certain: true, Text: "no daemon's file lists " + peer, Evidence: j.commands(j.me, "reload")}
	case membership.ReasonStranger.String():
		text := peer + " belongs to another cluster: it has no voter in common with this daemon, " +
			"or it has other data and the name of a member"
		return Finding{Kind: CauseOperator, Daemons: []string{peer}, Certain: true, Text: text}
	}
	causes := []func(string) *Finding{
		j.terminated, j.paused, j.crashed, j.lossy, j.late, j.pausedHere, j.starved, j.refused, j.tooLong, j.stuck,
		j.cut, j.silentBriefly, j.separated,
	}
	for _, cause := range causes {
		if f := cause(peer); f != nil {
			return *f
		}
	}
	if j.of[peer] == nil && reason == membership.ReasonUnreachable.String() {
		return Finding{Kind: CauseLink, Daemons: []string{peer},
			Text: peer + " was running, but did not reach all daemons"}
	}
	f := Finding{Kind: CauseUnknown, Daemons: []string{peer}, Text: "unknown: no daemon has recorded why " + peer + " left"}
	if j.of[peer] == nil {
		f.Text = fmt.Sprintf("unknown: %s does not answer. It crashed or hangs, or the network separates it", peer)
	}
	return f
}

// shutdown is the finding that a daemon has shut down.
func (j *inquiry) shutdown(peer string) Finding {
	f := Finding{Kind: CauseShutdown, Daemons: []string{peer}, Certain: !j.lost("").Before(j.change.Time), Text: peer + " shut down"}
	list, _ := j.stay(peer)
	for _, e := range list {
		if e.Kind == Stop || isCommand(&e, "drain") {
			f.Evidence = append(f.Evidence, Record{peer, e})
		}
		if e.Kind == Stop && e.Command == "drain" {
			f.Kind, f.Text = CauseOperator, fmt.Sprintf("an operator drained %s, which then shut down", peer)
		}
	}
	return f
}

// cutOff is the finding that an operator's partition separates daemons.
func (j *inquiry) cutOff(others []string) Finding {
	f := Finding{Kind: CauseOperator, Daemons: others, Text: "an operator's partition separates " + j.me + " from " + evs.Some(others, " ")}
	for _, x := range append([]string{j.me}, others...) {
		if f.Evidence = j.commands(x, "partition"); len(f.Evidence) > 0 {
			f.Certain = !slices.ContainsFunc(others, func(d string) bool { return !j.worked(d, f.Evidence[0].Time) })
			break
		}
	}
	return f
}

// terminated finds the command that ended a daemon.
func (j *inquiry) terminated(peer string) *Finding {
	list, _ := j.stay(peer)
	for _, e := range list {
		// The daemon can stop before it has recorded the command.
		if isCommand(&e, "terminate") || (e.Kind == Stop && e.Command == "terminate") {
			return &Finding{Kind: CauseOperator, Daemons: []string{peer}, Certain: j.worked(peer, e.Time), Text: "an operator terminated " + peer, Evidence: []Record{{peer, e}}}
		}
	}
	return nil
}

// paused finds a pause of a daemon's process that lasted until the others had excluded the daemon. If the token waited
// for it meanwhile, nothing else stopped the ring.
func (j *inquiry) paused(peer string) *Finding {
	e, waited := j.stall(peer)
	if e == nil {
		return nil
	}
	f := stalled(e)
	f.Certain = waited && !e.Time.Before(j.change.Time)
	return f
}

// pausedHere finds a pause of this daemon's process, during which the others excluded this daemon.
func (j *inquiry) pausedHere(peer string) *Finding {
	e, _ := j.stall(j.me)
	if e == nil || j.isSilent(peer) {
		return nil
	}
	return stalled(e)
}

// starved finds overload of this daemon or of one that has left.
func (j *inquiry) starved(peer string) *Finding {
	f := j.overload()
	if f == nil || j.isSilent(peer) || !slices.Contains(f.Daemons, peer) && !slices.Contains(f.Daemons, j.me) {
		return nil
	}
	return f
}

// overload finds all daemons that had too little processor time at the change: it is their common cause. Overload
// that began later is no cause: the change itself takes processor time.
func (j *inquiry) overload() *Finding {
	f := &Finding{Kind: CauseProcess}
	for _, h := range j.hs {
		e := j.troubleUntil(h.Daemon, j.change.Time, func(e *Event) bool { return e.Kind == Overload })
		if e != nil {
			f.Daemons, f.Evidence = append(f.Daemons, h.Daemon), append(f.Evidence, *e)
		}
	}
	if f.Daemons == nil {
		return nil
	}
	f.Text = evs.Some(f.Daemons, " ") + " got too little CPU time"
	return f
}

func stalled(e *Record) *Finding {
	return &Finding{Kind: CauseProcess, Daemons: []string{e.Daemon}, Evidence: []Record{*e},
		Text: fmt.Sprintf("the process of %s got no CPU time for %.2gs: it was paused, or its machine is overloaded", e.Daemon, e.Seconds)}
}

// stall is a pause of a daemon's process during which another daemon noticed that the token was missing. waited: the
// token waited for this process.
func (j *inquiry) stall(daemon string) (found *Record, waited bool) {
	lost := j.lost(daemon)
	_, next := j.stay(daemon)
	for _, e := range j.find(daemon, lost.Add(-skew), lost.Add(24*time.Hour), func(e *Event) bool { return e.Kind == Stall }) {
		began := e.Time.Add(-time.Duration(e.Seconds * float64(time.Second)))
		if began.After(lost.Add(skew)) || began.After(j.change.Time) {
			// A stall counts from the first timer that it delays, and a roll call can be faster than that timer.
			if found == nil && j.silence(daemon) != nil && began.Sub(j.change.Time) <= nap {
				found = &e
			}
			break
		}
		found = &e
		if next != nil && next.Kind == Membership && next.Token.Sub(e.Time).Abs() <= skew && !e.Time.Before(lost) {
			return found, true
		}
	}
	return found, false
}

// crashed finds out whether a daemon's process ended in the ring. The time is unknown: the daemon may have been cut off
// or paused before.
func (j *inquiry) crashed(peer string) *Finding {
	list, next := j.stay(peer)
	for _, e := range list {
		if e.Kind == Stop && e.Unclean {
			return &Finding{Kind: CauseCrash, Daemons: []string{peer}, Certain: j.worked(peer, e.Time), Text: peer + " stopped without a shutdown", Evidence: []Record{{peer, e}}}
		}
	}
	if next == nil || next.Kind != Start || !next.Unclean {
		return nil
	}
	return &Finding{Kind: CauseCrash, Daemons: []string{peer}, Evidence: []Record{{peer, *next}},
		Text: peer + " ended without a shutdown: it crashed, was killed, or its machine went down"}
}

// refused finds an operating system that refused or lost datagrams at the time of the change.
func (j *inquiry) refused(peer string) *Finding {
	for _, x := range []string{peer, j.me} {
		if e := j.trouble(x, func(e *Event) bool { return e.Kind == Network }); e != nil {
			return &Finding{Kind: CauseLink, Daemons: []string{peer}, Evidence: []Record{*e}, Text: fmt.Sprintf("the network of %s did not work: its operating system refused or lost packets", x)}
		}
	}
	return nil
}

// tooLong finds out whether long packets were lost between this daemon and another one.
func (j *inquiry) tooLong(peer string) *Finding {
	if list := j.short(j.me, peer); len(list) > 0 {
		return &Finding{Kind: CausePacketSize, Daemons: []string{peer}, Evidence: list, Text: fmt.Sprintf("the network drops long packets between %s and %s", j.me, peer)}
	}
	return nil
}

// stuck finds a daemon that had the token, which is short, but never a message, although the others retransmitted it.
func (j *inquiry) stuck(peer string) *Finding {
	for _, e := range j.faults() {
		if e.Reason == membership.ReasonFailedToReceive.String() && (e.Daemon == peer || e.Daemon == j.me) {
			return &Finding{Kind: CausePacketSize, Daemons: []string{e.Daemon}, Text: "short packets reach " + e.Daemon + ", but a longer one never arrived: the network drops long packets"}
		}
	}
	return nil
}

// short is the evidence that long packets did not pass between two daemons at the time of the change.
func (j *inquiry) short(a, b string) (out []Record) {
	for _, x := range [][2]string{{a, b}, {b, a}} {
		if e := j.trouble(x[0], func(e *Event) bool { return e.Kind == PacketSize && slices.Contains(e.Daemons, x[1]) }); e != nil {
			out = append(out, *e)
		}
	}
	return out
}

// trouble is the last event that matches, up to shortly after the change, unless the trouble was over when the ring
// failed.
func (j *inquiry) trouble(daemon string, match func(*Event) bool) *Record {
	return j.troubleUntil(daemon, j.change.Time.Add(near), match)
}

// troubleUntil is trouble for the events up to a time. A start before the change ends the trouble of earlier processes.
func (j *inquiry) troubleUntil(daemon string, until time.Time, match func(*Event) bool) *Record {
	list := j.find(daemon, time.Time{}, until, func(e *Event) bool {
		return match(e) || (e.Kind == Start && !e.Time.After(j.change.Time))
	})
	if len(list) == 0 {
		return nil
	}
	last := list[len(list)-1]
	if last.Kind == Start || (last.Over && last.Time.Before(j.lost(""))) {
		return nil
	}
	return &last
}

// separated finds out whether a daemon continued without this one. It blames their link only if no cut is known.
func (j *inquiry) separated(peer string) *Finding {
	_, next := j.stay(peer)
	if next == nil || next.Kind != Membership {
		return nil
	}
	if f := j.nearCut(); f != nil {
		return f
	}
	return &Finding{Kind: CauseLink, Daemons: []string{peer}, Evidence: []Record{{peer, *next}},
		Text: fmt.Sprintf("the network did not carry packets between %s and %s; both daemons were running", j.me, peer)}
}

// joined finds out why a daemon has joined.
func (j *inquiry) joined(peer string) Finding {
	for _, x := range []string{peer, j.me} {
		if e := j.started(x, 10*time.Second); e != nil {
			return Finding{Kind: CauseStart, Daemons: []string{x}, Certain: j.followed(peer, e.Time), Text: x + " started", Evidence: []Record{*e}}
		}
	}
	left, why := j.departure(peer)
	if why == membership.ReasonCutOff.String() {
		f := Finding{Kind: CauseOperator, Daemons: []string{peer}, Text: "an operator's partition ended"}
		for x := range j.of {
			f.Evidence = append(f.Evidence, j.find(x, left.Time, j.change.Time, func(e *Event) bool { return isCommand(e, "heal") || e.Kind == Operator && e.Over })...)
		}
		slices.SortFunc(f.Evidence, byTime)
		f.Certain = len(f.Evidence) > 0 && j.of[peer] != nil && j.followed(peer, f.Evidence[0].Time)
		return f
	}
	f := Finding{Kind: CauseReturn, Daemons: []string{peer}, Certain: j.of[peer] != nil, Text: fmt.Sprintf("%s and %s reach each other again", j.me, peer)}
	if left == nil {
		return j.withReturn(peer, nil, f)
	}
	switch before := newInquiry(j.hs, j.me, left).gone(peer, why); {
	case len(before.Evidence) > 0 && before.Evidence[0].Kind == Cut: // their own link may have worked all the time
		f.Text = j.me + " and " + peer + " are connected again. A cut probably separated them: " +
			before.Evidence[0].Text
	case before.Certain:
		f.Text += ". Before, " + before.Text
	case before.Kind != CauseUnknown:
		f.Text += ". Before, probably " + before.Text
	}
	return j.withReturn(peer, left, f)
}

// followed reports whether a daemon has joined this one soon after an event, and not only when the process of one of
// them ran again.
func (j *inquiry) followed(peer string, at time.Time) bool {
	for _, x := range []string{peer, j.me} {
		if len(j.find(x, j.change.Time.Add(-soon), j.change.Time.Add(skew), func(e *Event) bool { return e.Kind == Stall })) > 0 {
			return false
		}
	}
	return j.change.Time.Sub(at) <= soon
}

// departure returns the change with which a daemon left before it returned, and the reason; nil if they are unknown.
func (j *inquiry) departure(peer string) (left *Event, why string) {
	for _, e := range slices.Backward(j.of[j.me]) {
		if e.Kind == Start && e.ID < j.change.ID {
			break
		}
		if e.Kind == Membership && e.ID < j.change.ID && slices.Contains(e.Gone, peer) {
			if i := slices.IndexFunc(e.Causes, func(c Cause) bool { return slices.Contains(c.Daemons, peer) }); i >= 0 {
				why = e.Causes[i].Reason
			}
			return &e, why
		}
	}
	return nil, ""
}

// started is the start of a daemon within some time before the change, if it was alone since then.
func (j *inquiry) started(daemon string, within time.Duration) (start *Record) {
	for _, e := range j.find(daemon, j.change.Time.Add(-within), j.change.Time.Add(skew), func(e *Event) bool { return e.Kind == Start || e.Kind == Membership }) {
		switch {
		case e.Kind == Start:
			start = &e
		case e.Ring != j.change.Ring && len(e.Members) > 1:
			start = nil
		}
	}
	return start
}

// again finds out why daemons left a ring and formed one with the same members.
func (j *inquiry) again(c Cause) Finding {
	f := Finding{Daemons: c.Daemons}
	switch c.Reason {
	case membership.ReasonPrimaryRule.String():
		f.Kind, f.Certain, f.Text = CauseOperator, true, "a daemon has read another list of daemons for PrimaryRule"
		return f
	case membership.ReasonDataWanted.String():
		f.Kind = CauseOperator
		f.Certain = true
		f.Text = "a daemon that had refused the replicated data now takes it"
		return f
	case membership.ReasonDataDropped.String():
		f.Kind, f.Certain, f.Text = CauseMemory, true, "a daemon has too little memory for the replicated data, and continues without it"
		return f
	}
	for _, x := range j.change.Members {
		if e, waited := j.stall(x); e != nil && (waited || f.Kind == "") {
			if f = *stalled(e); waited {
				f.Certain = true
				return f
			}
		}
	}
	if f.Kind != "" {
		return f
	}
	if o := j.overload(); o != nil && slices.ContainsFunc(j.change.Members, func(x string) bool {
		return slices.Contains(o.Daemons, x)
	}) {
		return *o
	}
	if c.Reason == membership.ReasonMerge.String() && len(c.Daemons) > 0 {
		return j.failedMerge(c.Daemons[0])
	}
	if from, to := j.gap(); from != "" {
		f.Kind, f.Daemons = CauseToken, []string{from, to}
		f.Text = fmt.Sprintf("the token was lost between %s and %s; both daemons were running", from, to)
		return f
	}
	f.Kind, f.Text = CauseUnknown, "unknown: the daemons have recorded only \""+c.Reason+"\""
	return f
}

// gap finds the neighbors between which the token was lost: the first one had it last. If a daemon gives no answer, the
// first one to miss the token counts.
func (j *inquiry) gap() (from, to string) {
	noticed := slices.IndexFunc(j.faults(), func(e Record) bool { return e.Reason == membership.ReasonTokenLost.String() && len(e.Daemons) == 1 })
	if noticed < 0 {
		return "", ""
	}
	e := j.faults()[noticed]
	from, to = e.Daemons[0], e.Daemon
	members, last := j.members(), 0
	if len(members) == 0 {
		return from, to
	}
	had := make([]uint64, len(members))
	for k, x := range members {
		_, next := j.stay(x)
		if next == nil || next.Pass == 0 {
			return from, to
		}
		if had[k] = next.Pass; had[k] > had[last] {
			last = k
		}
	}
	return members[last], members[(last+1)%len(members)]
}

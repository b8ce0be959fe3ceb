// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/server/disk"
)

// Groups and clients can change thousands of times in a second. The history accepts crowdBurst such events at once, and
// one more in each crowdPause.
const (
	crowdBurst = 256
	crowdPause = 100 * time.Millisecond
)

// recorder records the loop's events. It belongs to the loop's goroutine. Any goroutine may call damage, repair and
// loss.
type recorder struct {
	log   *history.Log
	clock func() time.Time

	recorded int       // membership changes
	ring     string    // of the last one
	left     string    // the ring that the daemon left last
	token    time.Time // when the daemon last had the token of that ring
	pass     uint64    // and how often that had been passed on
	held     bool      // and whether the daemon had held it
	starved  bool      // of the last event about overload

	reach node.Reach // of the last event about cut links

	crowd   int // recent events of groups and clients; falls by one in each crowdPause
	crowdAt time.Duration
	omitted int
}

// add records an event that happens at this moment.
func (h *recorder) add(e *history.Event) {
	e.Time = h.clock()
	h.log.Add(e)
}

// openHistory opens the event log of a daemon.
func openHistory(cfg *Config, log *notes) *history.Log {
	path, name := "", cfg.Name
	if cfg.StateDir != "" {
		path = filepath.Join(cfg.StateDir, history.FileName)
	}
	return history.Open(name, path, log)
}

// begin records that the daemon starts.
func (h *recorder) begin() {
	e := &history.Event{Kind: history.Start, Text: "the daemon started (" + Version() + ")", Unclean: h.log.Unclean()}
	if e.Unclean {
		e.Text += "; its last run ended without a shutdown"
	}
	h.add(e)
}

// end records why the daemon stops, and closes the log. goodbye: it has informed the other daemons. drained: it stops
// at the end of a drain.
func (h *recorder) end(err error, goodbye, drained bool) {
	e := &history.Event{Kind: history.Stop, Text: "the daemon shut down", Unclean: !goodbye}
	switch {
	case err != nil:
		e.Reason = err.Error()
		e.Text = "the daemon stopped: " + e.Reason
		if errors.Is(err, ErrTerminated) {
			e.Command = "terminate"
		}
	case drained:
		e.Text, e.Command = "the daemon shut down at the end of a drain", "drain"
	case !goodbye:
		e.Text = "the daemon stopped without telling the other daemons"
	}
	h.add(e)
	h.log.Close()
}

// admit reports whether one more event of a group or a client may be recorded.
func (h *recorder) admit(now time.Duration) bool {
	n := min(h.crowd, int((now-h.crowdAt)/crowdPause))
	if h.crowd -= n; h.crowd == 0 {
		h.crowdAt = now
	} else {
		h.crowdAt += time.Duration(n) * crowdPause
	}
	if h.crowd >= crowdBurst {
		h.omitted++
		return false
	}
	if h.crowd++; h.omitted > 0 {
		h.add(&history.Event{Kind: history.Omitted, Size: h.omitted, Text: fmt.Sprintf("%d changes of groups and clients were not recorded, because there were too many at a time", h.omitted)})
		h.omitted = 0
	}
	return true
}

// changes records the membership changes that m has made since the last call.
func (h *recorder) changes(m *node.Machine) {
	for _, ch := range m.ChangesAfter(h.recorded) {
		h.recorded++
		e := &history.Event{Kind: history.Membership, Ring: ch.Ring.String(), Members: Names(ch.Members), Joined: Names(ch.Joined), Gone: Names(ch.Gone), Reason: membership.CausesText(ch.Causes)}
		for _, c := range ch.Causes {
			e.Causes = append(e.Causes, history.Cause{Reason: c.Reason.String(), Daemons: Names(c.Daemons)})
		}
		e.Text = changeText(e)
		if h.left == h.ring { // and not an earlier ring
			e.Token, e.Pass, e.Held = h.token, h.pass, h.held
		}
		h.ring = e.Ring
		h.add(e)
	}
}

// changeText describes a membership change in a sentence.
func changeText(e *history.Event) string {
	var parts []string
	for _, c := range e.Causes {
		if len(c.Daemons) == 0 {
			parts = append(parts, c.Reason)
			continue
		}
		what := some(c.Daemons)
		switch first := c.Daemons[0]; {
		case c.Reason == membership.ReasonFlapping.String(), c.Reason == membership.ReasonLate.String():
			what += " stays out"
		case slices.Contains(e.Gone, first):
			what += " left"
		case slices.Contains(e.Joined, first):
			came, stayed := history.Sides(e.Members, c.Daemons)
			what = some(came) + " joined " + some(stayed)
		case !slices.Contains(e.Members, first):
			what += " did not join"
		case len(e.Gone) > 0: // the cause names this daemon
			what += " lost contact with " + some(e.Gone)
		case len(e.Members) == 1:
			what += " stays alone"
		default:
			what += " left the ring and returned"
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", what, c.Reason))
	}
	return strings.Join(parts, ", ") + "; connected: " + some(e.Members)
}

// some lists daemons, but not all of a large cluster: the event has a separate list.
func some(names []string) string { return evs.Some(names, " ") }

// note records a note that belongs to the history.
func (h *recorder) note(now time.Duration, n *evs.Note) {
	text := func(key string) string {
		for _, a := range n.Attrs {
			if a.Key == key {
				return fmt.Sprint(a.Value)
			}
		}
		return ""
	}
	e := &history.Event{Text: n.Text}
	peer := nameOf(text("peer"))
	blame := func(fault string) {
		if peer != "" { // otherwise the note is about this daemon
			e.Daemons, e.Text = []string{peer}, "daemon "+peer+" "+fault
		}
	}
	switch n.Topic {
	case evs.TopicView:
		if !h.admit(now) {
			return
		}
		e.Kind, e.Group, e.Client, e.Reason = history.Group, text("group"), text("session"), text("reason")
		readAttr(n, "members", &e.Size)
		e.Text = viewText(e)
	case evs.TopicSlow, evs.TopicCaughtUp, evs.TopicClosed, evs.TopicClosedSlow, evs.TopicEvicted:
		if !h.admit(now) {
			return
		}
		e.Kind, e.Client, e.Reason, e.Over = history.Client, text("session"), text("reason"), n.Topic == evs.TopicCaughtUp
		e.Slow = n.Topic == evs.TopicClosedSlow
		if n.Topic == evs.TopicEvicted {
			e.By = "an operator"
		}
		if e.Reason != "" {
			e.Text = "the daemon closed a client's connection: " + e.Reason
		}
	case evs.TopicRingEnded:
		h.leave(n)
		return // the next membership change includes it
	case evs.TopicRingLeft:
		h.leave(n)
		e.Kind, e.Ring, e.Reason = history.RingLeft, text("ring"), text("reason")
		if peer != "" {
			e.Daemons = []string{peer}
		}
		e.Text = faultText(peer, e.Reason)
	case evs.TopicShortPath, evs.TopicLongPath:
		e.Kind, e.Daemons, e.Over = history.PacketSize, strings.Fields(text("peers")), n.Topic == evs.TopicLongPath
	case evs.TopicSilent:
		silence, _ := time.ParseDuration(text("silence")) // the order has formatted it
		e = &history.Event{
			Kind: history.Silence, Ring: text("ring"), Daemons: []string{peer}, Seconds: silence.Seconds(),
			Text: fmt.Sprintf("%s did not answer the roll call for %v", peer, silence),
		}
	case evs.TopicFlapping, evs.TopicReturns:
		e.Kind = history.Flapping
		e.Over = n.Topic == evs.TopicReturns
		blame("stalls again and again, and stays out until it is steady")
	case evs.TopicLossy, evs.TopicLossEnds:
		e.Kind = history.Lossy
		e.Over = n.Topic == evs.TopicLossEnds
		blame(history.LossyText)
	case evs.TopicLate, evs.TopicLateEnds:
		e.Kind = history.Late
		e.Over = n.Topic == evs.TopicLateEnds
		blame(history.LateText)
	case evs.TopicExpired:
		e.Kind, e.Over = history.Operator, true
	default:
		panic("a note with an unknown topic: " + n.Text)
	}
	h.add(e)
}

// nameOf returns the name in the text of a ProcID.
func nameOf(id string) string {
	if i := strings.LastIndexByte(id, '/'); i > 0 {
		return id[:i]
	}
	return id
}

// memberFaults has the history's sentence for each reason that is about one member.
var memberFaults = map[string]string{
	membership.ReasonTokenLost.String():       "the token did not come from %s",
	membership.ReasonRestarted.String():       "daemon %s was restarted",
	membership.ReasonVanished.String():        "daemon %s stopped responding",
	membership.ReasonHearsNobody.String():     "daemon %s is receiving nothing from the other daemons",
	membership.ReasonStranger.String():        "daemon %s belongs to another cluster",
	membership.ReasonFailedToReceive.String(): "daemon %s could not receive a packet",
	membership.ReasonFlapping.String():        "daemon %s stalls again and again",
	membership.ReasonLate.String():            "daemon %s answers late",
	membership.ReasonChangedMind.String():     "daemon %s proposed a different membership",
}

// faultText describes why the daemon gives up its ring. It names the member that the reason is about, because the
// daemon that notices a fault is seldom its cause.
func faultText(peer, reason string) string {
	format, isOfMember := memberFaults[reason]
	switch {
	case peer == "":
		return "the daemon noticed a fault of the ring: " + reason
	case isOfMember:
		return fmt.Sprintf(format, peer)
	}
	return fmt.Sprintf("the daemon noticed a fault of the ring at %s: %s", peer, reason)
}

// leave records that the daemon leaves its ring.
func (h *recorder) leave(n *evs.Note) {
	readAttr(n, "ring", &h.left)
	readAttr(n, "pass", &h.pass)
	readAttr(n, "held", &h.held)
	var age time.Duration
	if readAttr(n, "token", &age) {
		h.token = h.clock().Add(-age).UTC().Truncate(time.Microsecond)
	}
}

// readAttr copies an attribute of a note, and reports whether the note has it with this type.
func readAttr[T any](n *evs.Note, key string, to *T) bool {
	for _, a := range n.Attrs {
		if v, ok := a.Value.(T); ok && a.Key == key {
			*to = v
			return true
		}
	}
	return false
}

// viewText describes a change of a group in a sentence.
func viewText(e *history.Event) string {
	size := fmt.Sprintf("%d members", e.Size)
	if e.Size == 1 {
		size = "1 member"
	}
	what := "daemons joined or left"
	switch e.Reason {
	case evs.CausedByJoin.String():
		what = e.Client + " joined"
	case evs.CausedByLeave.String():
		what = e.Client + " left"
	case evs.CausedByDisconnect.String():
		what = e.Client + " disconnected"
	}
	return what + "; " + size
}

// stall records that the process did not run.
func (h *recorder) stall(d time.Duration) {
	h.add(&history.Event{Kind: history.Stall, Seconds: d.Round(time.Millisecond).Seconds(), Text: "the daemon got no CPU time for " + api.Duration(d).String()})
}

// overload records that the daemon gets too little processor time, or enough again.
func (h *recorder) overload(starved bool) {
	if starved == h.starved {
		return
	}
	h.starved = starved
	e := &history.Event{Kind: history.Overload, Over: !starved, Text: "the daemon gets too little CPU time"}
	if e.Over {
		e.Text = "the daemon gets enough CPU time again"
	}
	h.add(e)
}

// cuts records that the cut links have changed, or that the same cuts keep other daemons away.
func (h *recorder) cuts(r *node.Reach) {
	isSame := slices.Equal(r.Cuts, h.reach.Cuts) && (len(r.Cuts) == 0 || slices.Equal(r.Running, h.reach.Running))
	if isSame {
		return
	}
	h.reach = *r
	if len(r.Cuts) == 0 {
		h.add(&history.Event{Kind: history.Cut, Over: true, Text: "the daemon finds no cut link"})
		return
	}
	h.add(&history.Event{Kind: history.Cut, Daemons: r.Running, Links: r.Cuts, Text: evs.CutText(r.Cuts)})
}

// damage records that the files of the replicated data are damaged.
func (h *recorder) damage(why string) {
	h.add(&history.Event{Kind: history.Damage, Reason: why, Text: "the replicated data on disk is damaged: " + why})
}

// repair records that damaged files are repaired.
func (h *recorder) repair(text string) {
	h.add(&history.Event{Kind: history.Damage, Over: true, Text: text})
}

// loss records a notice that no operator has acknowledged.
func (h *recorder) loss(n disk.Notice) {
	h.add(&history.Event{Kind: history.Loss, Reason: n.Text,
		Text: "acknowledged updates may be lost: " + n.Text + "; kept in " + n.Path})
}

// trouble records that datagrams are lost, or that this has ended.
func (h *recorder) trouble(over bool, text string, attrs ...slog.Attr) {
	e := &history.Event{Kind: history.Network, Over: over, Text: text}
	for _, a := range attrs {
		if a.Key == "reason" {
			e.Reason = a.Value.String()
		}
	}
	h.add(e)
}

// SPDX-License-Identifier: Apache-2.0

package order

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
)

// FactsKey is the attribute for the facts of a peer whose configuration differs. The shell compares them with its own.
const FactsKey = "facts"

// note converts a note of the membership for operators.
func (m *Machine) note(now time.Duration, n *membership.Note, fx *Effects) {
	out := evs.Note{Level: evs.Info}
	add := func(key string, value any) { out.Attrs = append(out.Attrs, evs.Attr{Key: key, Value: value}) }
	peer := func() {
		if !n.Peer.IsZero() {
			add("peer", n.Peer.String())
		}
	}
	twoOfName := func(name string, first, second netip.AddrPort) {
		add("peer", name)
		if first.IsValid() {
			add("address", first.String())
		}
		if second.IsValid() {
			add("second", second.String())
		}
	}
	switch n.Kind {
	case membership.NoteState:
		out.Text, out.Level = "membership protocol changed state", evs.Debug
		add("from", n.From.String())
		add("to", n.To.String())
		add("reason", n.Reason.String())
		peer()
		if n.From != membership.StateOperational {
			break
		}
		add("ring", n.Ring.String())
		if m.ring != nil {
			add("token", m.ring.TokenAge(now))
			add("pass", m.ring.TokenPass())
			add("held", m.ring.TokenHeld())
		}
		switch n.Reason {
		case membership.ReasonMerge, membership.ReasonMemberLeft, membership.ReasonMemberLeaving, membership.ReasonLeave:
			// Another daemon has noticed something, or nothing is wrong.
			out.Topic = evs.TopicRingEnded
		case membership.ReasonTokenLost:
			if from := m.before(); !from.IsZero() {
				add("peer", from.String())
			}
			out.Topic = evs.TopicRingLeft
		default:
			out.Topic = evs.TopicRingLeft
		}
	case membership.NoteInstalled:
		out.Text = "membership changed"
		add("ring", n.Ring.String())
		add("members", names(n.Members))
		if len(n.Gone) > 0 {
			add("gone", names(n.Gone))
		}
		add("reason", causesText(n.Causes))
	case membership.NoteDrop:
		out.Text, out.Level = "membership packet ignored", evs.Debug
		add("reason", n.Reason.String())
		peer()
	case membership.NoteSuspect:
		out.Text, out.Level = "excluding a daemon from the membership for a while", evs.Warn
		add("reason", n.Reason.String())
		peer()
	case membership.NoteTimeoutDiffers:
		out.Text, out.Level = "a daemon uses a different token timeout; set TokenTimeout to the same value in all files", evs.Warn
		peer()
	case membership.NoteOverloaded:
		out.Text = "the daemons answer late, so this one waits longer for them; if this lasts, give them more CPU time"
		out.Level = evs.Warn
	case membership.NoteOverloadEnded:
		out.Text = "the daemons answer in time again; the timers are back to normal"
	case membership.NoteSilent:
		m.stats.Silences++
		out.Text = "a daemon did not answer the roll call; excluding it until it answers"
		out.Topic = evs.TopicSilent
		out.Level = evs.Warn
		peer()
		add("ring", n.Ring.String())
		add("silence", n.Silence.Round(time.Millisecond))
	case membership.NoteStaysOut:
		out.Topic = topicOut(n.Reason)
		out.Text = "this daemon " + whyOut(n.Reason)
		out.Level = evs.Warn
	case membership.NotePeerStaysOut:
		out.Topic = topicOut(n.Reason)
		out.Text = "a daemon " + whyOut(n.Reason)
		out.Level = evs.Warn
		peer()
	case membership.NoteSteady:
		out.Topic = topicBack(n.Reason)
		out.Text = "this daemon is steady again, and returns to the membership"
	case membership.NoteNeeded:
		out.Topic = topicBack(n.Reason)
		out.Text = "this daemon returns to the membership although it stalls or loses packets, " +
			"because the majority or its clients need it, or the others lack CPU time too"
		if n.Reason == membership.ReasonLate {
			out.Text = "this daemon returns to the membership although it may still answer late, " +
				"because the others need it for a quorum, or are slow too"
		}
		out.Level = evs.Warn
	case membership.NoteLate:
		who := "a daemon"
		if n.Peer.IsZero() {
			who = "this daemon"
		}
		out.Topic = evs.TopicLate
		out.Text = who + " answers late, so it stays out of the membership while the others have a quorum; " +
			"check whether its network link is full. See: evensong help zones"
		out.Level = evs.Warn
		peer()
		add("round_trip", n.RoundTrip.Round(time.Millisecond))
	case membership.NoteLateEnds:
		out.Topic = evs.TopicLateEnds
		out.Text = "this daemon was late, and has returned to the membership"
	case membership.NoteTimersTooShort:
		out.Text = "the timers are too short for the round trips between the daemons; " +
			advice.RaiseNamedTimers.For(m.cfg.Reader)
		out.Level = evs.Warn
		need, _ := m.Detector().TimersTooShort()
		add("round_trip", n.RoundTrip.Round(time.Millisecond))
		add("needed_token_timeout", need)
	case membership.NoteVariantDiffers:
		out.Text, out.Level = "a daemon uses a different value for AcceleratedRing; set the same value in all files", evs.Warn
		peer()
	case membership.NoteFactsDiffer:
		out.Text = "a daemon uses a different configuration" + advice.OtherSettings.For(m.cfg.Reader)
		out.Level = evs.Warn
		peer()
		add(FactsKey, n.Facts)
	case membership.NoteFactsAgree:
		out.Text = "a daemon's configuration file matches again"
		peer()
	case membership.NoteStillListed:
		out.Text, out.Level = "this daemon's file does not list a connected daemon, but another daemon's file does. Add the daemon to this file, or remove it from the other file, and reload", evs.Warn
		peer()
	case membership.NoteKeptOut:
		out.Text, out.Level = "excluding a daemon that no file lists; stop it, or add it to the files and reload", evs.Warn
		peer()
		if m.cfg.Membership.ListedOnly {
			out.Text = m.cfg.Reader.Sprintf("refusing a daemon that no member lists; %s", advice.AdmitIt())
			add("address", n.Addr.String())
		}
	case membership.NoteNotListed:
		out.Text, out.Level = "another daemon's file does not list this daemon; stop this daemon, or add it to that file and reload", evs.Warn
		peer()
		if m.cfg.Membership.ListedOnly {
			out.Text = m.cfg.Reader.Sprintf("another daemon does not list this one; %s", advice.GetAdmitted())
		}
	case membership.NoteStranger:
		out.Text = "ignoring a daemon of another cluster: it has no voter in common with this daemon, " +
			"or it has other data and the name of a member. " +
			"Give each cluster its own name or key. If the daemon belongs here, see: evensong help change-a-cluster"
		out.Level = evs.Warn
		add("peer", n.Peer.Name)
		add("address", n.Addr.String())
	case membership.NoteUninvited:
		out.Text = "ignoring a daemon that may belong to another cluster: this daemon knows no voters, and waits for " +
			"the cluster of its peers. If the daemon belongs here, add its address to this daemon's peers"
		out.Level = evs.Warn
		add("peer", n.Peer.Name)
		add("address", n.Addr.String())
	case membership.NoteOtherData:
		out.Text = "ignoring a daemon with other data: it belongs to another installation, or has bootstrapped again. " +
			"If it belongs here, export its data, and start it with an empty state directory"
		out.Level = evs.Warn
		add("peer", n.Peer.Name)
		add("address", n.Addr.String())
	case membership.NoteSameName:
		out.Text, out.Level = "excluding another daemon that uses this daemon's name; stop it, or give it a different name", evs.Error
		twoOfName(n.Peer.Name, n.Addr, n.Other)
	case membership.NoteNameTaken:
		out.Text, out.Level = "this daemon is excluded, because another daemon uses the same name; stop one of the two, or give it a different name", evs.Error
		twoOfName(n.Peer.Name, n.Addr, n.Other)
	case membership.NoteTwoOfName:
		out.Text, out.Level = "two daemons use the same name, and the second is excluded; stop it, or give it a different name", evs.Warn
		twoOfName(n.Peer.Name, n.Addr, n.Other)
	case membership.NoteMissing:
		if len(n.Missing) == 0 {
			out.Text = "all configured daemons are connected"
			break
		}
		out.Text = "configured daemons are missing; start them if they are stopped, or read their logs. " +
			"See: evensong help troubleshooting"
		out.Level = evs.Warn
		add("missing", strings.Join(n.Missing, " "))
		isOther := func(name string) bool { return !slices.Contains(n.Missing, name) }
		if running := slices.DeleteFunc(m.membership.Running(now), isOther); len(running) > 0 {
			out.Text = "configured daemons are missing, and at least one of them runs. See: " +
				advice.Status.For(m.cfg.Reader)
			add("running", strings.Join(running, " "))
		}
	case membership.NoteUnreached:
		out.Text = "serving groups without a peer that this daemon has not reached since its start"
		out.Level = evs.Warn
		add("address", n.Addr.String())
	case membership.NoteNumbersEnd:
		out.Text, out.Level = "ring numbers are near the end of the range. Take a backup and correct the clocks first. Then stop all daemons, remove the file \"ring\" from their state directories, and start them again", evs.Error
		add("ring", strconv.FormatUint(n.Ring.Seq, 10))
	case membership.NoteStoreFailed:
		out.Text, out.Level = "cannot store the ring number; the daemon cannot join a ring until it can write to its state directory. Check the disk", evs.Error
		add("ring", n.Ring.String())
		if n.Err != nil {
			add("reason", n.Err.Error())
		}
	}
	fx.Notes = append(fx.Notes, out)
}

// before is the member that passes the token to this daemon; zero if the daemon is alone.
func (m *Machine) before() evs.ProcID {
	c := m.Configuration()
	if c == nil || len(c.Members) < 2 {
		return evs.ProcID{}
	}
	i := slices.Index(c.Members, m.cfg.Me)
	return c.Members[(i+len(c.Members)-1)%len(c.Members)]
}

// names lists daemons for people.
func names(ps []evs.ProcID) string {
	var b strings.Builder
	for i, p := range ps {
		if i > 0 {
			b.WriteString(" ")
		}
		b.WriteString(p.Name)
	}
	return b.String()
}

// causesText is membership.CausesText with short lists. The other attributes of the line name all daemons.
func causesText(causes []membership.Cause) string {
	parts := make([]string, len(causes))
	for i, c := range causes {
		if parts[i] = c.Reason.String(); len(c.Daemons) > 0 {
			parts[i] += " (" + evs.Some(strings.Fields(names(c.Daemons)), " ") + ")"
		}
	}
	return strings.Join(parts, "; ")
}

// topicOut returns the topic of a note that a daemon stays out.
func topicOut(why membership.Reason) evs.Topic {
	if why == membership.ReasonFlapping {
		return evs.TopicFlapping
	}
	if why == membership.ReasonLate {
		return evs.TopicLate
	}
	return evs.TopicLossy
}

// topicBack returns the topic of a note that this daemon returns.
func topicBack(why membership.Reason) evs.Topic {
	if why == membership.ReasonFlapping {
		return evs.TopicReturns
	}
	if why == membership.ReasonLate {
		return evs.TopicLateEnds
	}
	return evs.TopicLossEnds
}

// whyOut says why a daemon stays out of the membership, and what to do.
func whyOut(why membership.Reason) string {
	if why == membership.ReasonFlapping {
		return "stalls again and again, so it stays out of the membership until it is steady; " +
			"check whether its host swaps, or limits its CPU time"
	}
	if why == membership.ReasonLate {
		return "is slowed by the program that embeds it, so it stays out of the membership until the program " +
			"leaves it enough CPU time"
	}
	return "loses packets on most of its links, so it stays out of the membership until they work; " +
		"check the network of its host"
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/order"
	"evensong/internal/proto/replica"
)

// handleOrderEffects takes the order's effects and passes its events through groups to the clients.
func (m *Machine) handleOrderEffects(now time.Duration, fx *Effects) {
	o := &m.ofx
	for i := range o.Events {
		e := &o.Events[i]
		switch {
		case e.Kind == order.Deliver && hasOp(e.Message.Payload, replica.Op):
			m.handleReplica(now, &e.Message)
		case e.Kind == order.Deliver && hasOp(e.Message.Payload, announceOp):
			m.handleAnnounce(now, m.conf.Members[e.Message.Sender], e.Message.Payload)
		case e.Kind == order.Deliver:
			if d := m.groups.HandleMessage(m.conf.Members[e.Message.Sender], e.Message.Service, e.Message.Payload, &m.gfx); d != nil {
				d.Buffer = e.Message.Buffer
			}
		case e.Conf.ID.Kind == evs.Transitional:
			m.groups.HandleTransitional(e.Conf, &m.gfx)
			m.configureReplica(now, e.Conf)
		default:
			notePrimary(m.conf, e.Conf, m.order.Membership().Ballot(), fx)
			m.remember(now, m.conf, e.Conf)
			m.conf = e.Conf
			m.forgetDaemons(e.Conf)
			m.noteMemberHosts(now, e.Conf)
			m.shown = nil // a daemon that has started anew uses their numbers again
			m.groups.HandleRegular(e.Conf, detailOf(m.order.Membership().Causes()), &m.gfx)
			m.configureReplica(now, e.Conf)
		}
	}
	m.handleDirects(now)
	m.answerReads(now, fx)
	m.handReadIndexes()
	m.noteDiverged(fx)
	m.sendReplica()
	g := &m.gfx
	for _, s := range g.Submits {
		p, buf := m.order.Begin(order.ControlLane, s.Service)
		m.order.End(p, append(buf, s.Payload...))
		m.wake = true
	}
	if g.Ready && !m.groups.Exchanging() {
		m.announce(false)
		m.order.Open()
		m.wake = true
	}
	for i := range g.Deliveries {
		m.deliver(now, &g.Deliveries[i], fx)
	}
	for _, id := range g.Gone {
		if user, ok := m.departed[id]; ok {
			delete(m.departed, id)
			delete(m.names, user)
		}
	}
	for i := range g.Notes {
		m.groupNote(&g.Notes[i], fx)
	}
	g.Reset()
	m.tellDaemons(now, fx)
	m.watchOverload(now)
	m.data.lag.follow(now, m.replica.Committed(), m.data.progress.Index)
	m.watchDistance()
	if m.data.changed {
		m.tellVoters()
		m.tellStanding()
		m.tellData(now)
		m.noteVoters(fx)
		m.noteAbstentions(fx)
		m.data.timer.commit(now, m.replica.Committed(), m.replica.Len())
		m.checkMemory(now, fx)
		m.feedData(fx)
	}
	m.noteOutage(now, fx)
	m.noteFull(now, fx)

	fx.Sends = append(fx.Sends, o.Sends...)
	fx.Trace = append(fx.Trace, o.Trace...)
	if m.cfg.Trace {
		m.traceCommits(fx)
	}
	fx.Notes = append(fx.Notes, o.Notes...)
	for _, s := range o.Stores {
		m.stores[s.ID] = s.RingSeq
		fx.Stores = append(fx.Stores, s)
	}
	m.storeKnownVoters(fx)
	fx.Stopped = fx.Stopped || o.Stopped
	o.Reset()
}

// hasOp reports whether an ordered message begins with a byte, which says what the message is.
func hasOp(payload []byte, op byte) bool { return len(payload) > 0 && payload[0] == op }

// groupNote turns a note of the group layer into one for operators.
func (m *Machine) groupNote(n *groups.Note, fx *Effects) {
	note := func(level evs.Level, text string, attrs ...evs.Attr) {
		fx.Notes = append(fx.Notes, evs.Note{Level: level, Text: text, Attrs: attrs})
	}
	switch n.Kind {
	case groups.NoteDrop:
		m.stats.GroupDrops++
		if n.Drop == groups.DropQueueFull {
			panic("node: the queue of a group state exchange overflowed; the stream would have a gap (GRP-16)")
		}
		level := evs.Warn
		if n.Drop == groups.DropStaleState || n.Drop == groups.DropAborted {
			level = evs.Debug // a further change has interrupted an exchange, for example at every start (P-29)
		}
		note(level, "ignored a group message from another daemon", evs.Attr{Key: "reason", Value: n.Drop.String()}, evs.Attr{Key: "peer", Value: n.Proc.String()})
	case groups.NoteDiverged:
		panic(fmt.Sprintf("node: the group table of %v, which moved with us, is not ours (GRP-2)", n.Proc))
	case groups.NoteAbort:
		// The line of the change itself says more, and every start has such an exchange.
		note(evs.Debug, "group state exchange interrupted by another membership change", evs.Attr{Key: "ring", Value: n.Ring.String()})
	case groups.NoteReady:
		note(evs.Debug, "group state is complete", evs.Attr{Key: "ring", Value: n.Ring.String()}, evs.Attr{Key: "groups", Value: n.Count})
	case groups.NoteView:
		note(evs.Debug, "group view changed", evs.Attr{Key: "group", Value: n.Group}, evs.Attr{Key: "reason", Value: n.Cause.String()}, evs.Attr{Key: "session", Value: n.Member}, evs.Attr{Key: "members", Value: n.Count})
		fx.Notes[len(fx.Notes)-1].Topic = evs.TopicView
	case groups.NoteUnready:
		note(evs.Warn, "a daemon violated the protocol: it sent client messages too early. Report this as a bug", evs.Attr{Key: "peer", Value: n.Proc.String()})
	case groups.NoteExchange:
	}
}

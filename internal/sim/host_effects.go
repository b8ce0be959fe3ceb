// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"hash/crc32"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// perform carries out the effects of an input, and of the inputs that follow from it.
func (h *host) perform() {
	for h.performOne() {
		if len(h.closes) > 0 {
			for _, c := range h.closes {
				if cn := h.byID[c.Session]; cn != nil {
					cn.closeByDaemon(c.Reason.String())
				}
			}
			h.closes = h.closes[:0]
			continue
		}
		if !h.busy && (h.node.Deliver(h.clock(), &h.fx) || h.applyInLoop()) {
			continue
		}
		if h.busy || len(h.outputs) == 0 {
			h.sendLater()
			h.arm()
			return
		}
		id := h.outputs[len(h.outputs)-1]
		h.outputs = h.outputs[:len(h.outputs)-1]
		if cn := h.byID[id]; cn != nil {
			cn.write()
		}
	}
}

// performOne carries out the effects of an input, and reports whether the daemon still runs.
func (h *host) performOne() bool {
	w := h.w
	fx := &h.fx
	h.page.show(fx)
	w.stats.Inputs++
	if w.observe != nil {
		w.observe(h)
	}
	if w.raise != nil {
		w.raise.watch(h)
	}
	if m, ok := h.node.(interface{ Unstored() (is, unserved bool) }); ok {
		if _, unserved := m.Unstored(); unserved {
			h.unservedAt = w.now
		}
	}
	if learns := h.node.Learning(); learns != h.learns {
		h.learns = learns
		if learns {
			w.stats.Steps[learnedTables]++
		}
	}
	for i := range fx.Trace {
		h.watch(&fx.Trace[i])
		w.record(&fx.Trace[i])
	}
	for i := range fx.Replies {
		w.replied(&fx.Replies[i])
	}
	for _, c := range fx.Calls {
		c.Owner.(func())()
	}
	for _, b := range fx.Bindings {
		w.bound(h, b)
	}
	for i := range fx.Admin {
		w.letter(h, &fx.Admin[i])
	}
	if w.noted != nil && len(fx.Notes) > 0 {
		w.noted(h)
	}
	if h.putOff(fx.Sends) {
		fx.Sends = fx.Sends[:0]
	}
	if len(fx.Sends) > 0 {
		h.sendLater()
	}
	for i := range fx.Sends {
		w.send(h.i, &fx.Sends[i])
		if len(w.traps) > 0 && !h.guest {
			w.spring(h, &fx.Sends[i])
			if h.node == nil {
				return false // the trap was a crash: earlier packets are sent, later ones never
			}
		}
	}
	for _, s := range fx.Stores {
		h.writes = append(h.writes, write{s.ID, s.RingSeq})
		delay := h.diskDelay + time.Duration(w.rnd.Uint64N(uint64(h.diskDelay)))
		life := h.life
		w.after(delay, func() { h.stored(life, s.ID) })
	}
	if fx.KnownVoters != nil && !h.diskFails {
		h.known = *fx.KnownVoters
	}
	h.performDisk(fx)
	h.queueInputs(fx.Data)
	h.outputs = append(h.outputs, fx.Outputs...)
	h.closes = append(h.closes, fx.Closes...)
	for _, id := range fx.Resumes {
		if cn := h.byID[id]; cn != nil {
			cn.stalled = false
			cn.armInput()
		}
	}
	stopped := fx.Stopped
	every := h.changed() || w.stats.Inputs%32 == 0
	if len(w.hosts) > sizedAbove { // the invariants cost the square of the size
		every = w.stats.Inputs%128 == 0
	}
	fx.Reset()
	if err := h.check(every); err != nil {
		w.fail("INVARIANT", "%v: %v", h.me, err)
		return false
	}
	if stopped {
		h.sendLater()
		h.stopData()
		h.end(false)
		return false
	}
	return true
}

// later is a delayed datagram, with the checksum of its bytes at that time.
type later struct {
	send packet.Send
	sum  uint32
}

// putOff delays datagrams that no daemon waits for, at every other input, until output for clients was written. The
// real host does so when it has time.
func (h *host) putOff(sends []packet.Send) bool {
	isUrgent := func(s packet.Send) bool { return !s.Calm }
	if len(h.w.traps) > 0 || h.w.stats.Inputs%2 != 0 || slices.ContainsFunc(sends, isUrgent) {
		return false
	}
	for _, s := range sends {
		h.later = append(h.later, later{s, crc32.ChecksumIEEE(s.Bytes)})
	}
	return true
}

// sendLater sends the delayed datagrams, which must not have changed.
func (h *host) sendLater() {
	for i := range h.later {
		l := &h.later[i]
		if crc32.ChecksumIEEE(l.send.Bytes) != l.sum {
			h.w.fail("INVARIANT", "%v: a datagram of kind %v changed before it was sent", h.me, l.send.Kind)
		}
		h.w.send(h.i, &l.send)
	}
	clear(h.later)
	h.later = h.later[:0]
}

// changed reports whether the last input may have changed more than a ring: its effects have more than an accepted
// token and packets of the ring. The invariants of the other layers cost more than the handling of a token.
func (h *host) changed() bool {
	fx := &h.fx
	if len(fx.Trace) > 1 || (len(fx.Trace) == 1 && fx.Trace[0].Kind != evs.TraceToken) {
		return true
	}
	for i := range fx.Sends {
		switch fx.Sends[i].Kind {
		case packet.KindToken, packet.KindData, packet.KindHurry, packet.KindReach, packet.KindSize, packet.KindAck,
			packet.KindDirect:
		default:
			return true
		}
	}
	return len(fx.Outputs)+len(fx.Closes)+len(fx.Notes)+len(fx.Stores)+len(fx.Resumes)+len(fx.Snapshots) > 0
}

// check checks the node's invariants: all, or only those of its ring.
func (h *host) check(every bool) error {
	switch {
	case h.w.unchecked:
		return nil
	case every:
		return h.node.CheckInvariants()
	}
	return h.node.CheckRing()
}

// watch follows the daemon's state from its trace.
func (h *host) watch(t *evs.Trace) {
	switch t.Kind {
	case evs.TraceConf:
		if t.Conf.Kind == evs.Regular {
			h.conf = t.Members
			h.confID = t.Conf.New
			h.count++
			h.w.stats.Installs++
			h.judgeOlder(t.Members)
			if len(t.Members) > 1 {
				for _, x := range h.w.traps {
					x.fresh = false
				}
			}
		}
	case evs.TraceDeliver:
		h.w.stats.Deliveries++
	case evs.TraceState:
		if h.w.raise != nil {
			h.w.raise.noteSnapshot(h)
		}
	case evs.TraceCommit:
		if h.w.committed != nil {
			h.w.committed(replicaOf(h), t.Number)
		}
	default:
	}
}

// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// line is the stable line, and what moves it (ring.md, step 10).
type line struct {
	stable seq.Num // every member has the packets up to here
	shown  seq.Num // the stable line as far as the token has shown it to this member, and soon to all members
	aru    seq.Num // the aru that this member put on the token at its last visit
	put    bool    // this member had the token before: aru is valid
}

// putLine applies the aru rule and moves the stable line (ring.md, steps 6 and 10).
func (m *Machine) putLine(t *packet.Token) {
	mine := m.win.ARU()
	if m.phase == Recovering && m.recovery.known {
		// Before this member has installed the configuration, it acknowledges nothing above the install point. A
		// message there must not become safe in a configuration that a member has not installed (EVS-16).
		mine = min(mine, m.recovery.install)
	}
	switch {
	case m.visit.aru == m.visit.seq && mine >= t.Seq:
		t.ARU = t.Seq
	case mine < t.ARU, m.visit.aru == m.visit.seq:
		// An aru below seq needs a member that signed it, or no member could raise it again (P-2).
		t.ARU, t.ARUID = min(t.ARU, mine), uint16(m.me)
	case t.ARUID == uint16(m.me):
		t.ARU = mine
	}
	if t.ARU == t.Seq {
		t.ARUID = packet.NoMember
	}
	l := &m.line
	if l.put {
		l.shown = max(l.shown, min(l.aru, t.ARU))
		l.stable = max(l.stable, l.shown)
	}
	l.aru, l.put = t.ARU, true
	m.recovery.put = m.phase == Recovering && t.HasInstall && t.ARU >= t.Install
}

// recovery is the search for the install point (recovery.md, step 4).
type recovery struct {
	backlog  uint32 // old packets that this member still had to send at its last visit
	clear    int    // visits in a row at which no member had old packets to send
	install  seq.Num
	known    bool // install is valid
	promised bool // see Promised
	put      bool // at its last visit, this member put an aru at or above the install point on the token
}

// countBacklog keeps the sum of the packets that members still have to rebroadcast, of which this member has so many.
// It finds the install point (recovery.md, step 4).
func (m *Machine) countBacklog(t *packet.Token, waiting int) {
	r := &m.recovery
	t.Backlog -= min(t.Backlog, r.backlog)
	r.backlog = uint32(waiting)
	t.Backlog += r.backlog
	r.clear++
	if t.Backlog > 0 {
		r.clear = 0
	}
	if !t.HasInstall && r.clear >= 2 {
		// The token has visited all members since the sum was zero, and none had packets left. So no member originates
		// a packet before one installs. Deviation: the member that finds this writes it on the token. The others need
		// not tell it from the packets of a member that has installed already.
		t.HasInstall, t.Install = true, t.Seq
	}
	if t.HasInstall && !r.known {
		r.known, r.install = true, t.Install
	}
	r.promised = r.promised || r.known && m.win.ARU() >= r.install
}

// stuck is an aru on the token that stands still, see watchFailure.
type stuck struct {
	aru       seq.Num
	id        uint16 // member that signed it
	rotations int
	since     time.Duration
}

// watchFailure finds a member that cannot receive: its aru stands still although others retransmit (LIVE-6, P-12).
func (m *Machine) watchFailure(now time.Duration, t *packet.Token, fx *Effects) {
	s, id := &m.stuck, int(t.ARUID)
	if t.ARUID == packet.NoMember || t.ARU == t.Seq || t.ARU != s.aru || t.ARUID != s.id {
		*s = stuck{aru: t.ARU, id: t.ARUID, since: now}
		return
	}
	s.rotations++
	stuckFor, patience := now-s.since, m.cfg.TokenTimeout
	switch {
	case id == m.me && s.rotations >= m.cfg.FailToReceive && stuckFor >= patience:
		fx.Lost = CannotReceive
	case id == m.me, id >= m.n:
	case s.rotations >= m.cfg.FailToReceive+2 && stuckFor >= patience*5/4:
		// The member had its chance to leave by itself.
		fx.Lost, fx.Suspect = MemberCannotReceive, id
	}
}

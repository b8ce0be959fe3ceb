// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// startedGather returns a daemon of a ring of seven that has begun to gather, the rows in ring order, and the time.
func startedGather(t *testing.T, me int) (m *Machine, rows []*row, now time.Duration) {
	d := startedCluster(t, 7, nil).nodes[me]
	m = d.m
	now = d.local()
	for _, s := range m.order {
		r := m.rows[s]
		rows = append(rows, r)
		if s != 0 {
			r.state = packet.StateGather
			r.heardAt = now
			r.rowAt = now
		}
	}
	m.enterGather(now, ReasonTokenLost, m.cfg.Me, set{}, nil, &Effects{})
	return m, rows, now
}

// A member falls silent before a gather begins anew. The first daemon that notices must not give way to it.
func TestSilentMemberDisplacesNoDaemon(t *testing.T) {
	for isRelayed, want := range map[bool]int{false: 6, true: 1} {
		m, rows, now := startedGather(t, 6)
		silent := rows[0]
		silent.heardAt = now - 2*m.timers.gather
		silent.stateAt = silent.heardAt
		if !isRelayed { // otherwise only the link is cut, and the order of the file decides
			silent.rowAt = silent.heardAt
		}
		m.propose(now, &Effects{})
		if m.proposal.len() != want {
			t.Errorf("LIVE-12: with relays %t, the proposal is %v, want %d daemons", isRelayed, m.namesOf(m.proposal), want)
		}
	}
}

// The first daemon is silent, the second one has passed its Commit token on, and that is stuck at the third one. The
// rest wait for the second daemon, but only while the attempt can last.
func TestRestWaitsForStuckAttempt(t *testing.T) {
	for _, row := range []struct {
		needsMe bool
		age     time.Duration // of the second daemon's row
		formed  time.Duration // for how long its rows have said that it forms a ring
		want    State
	}{
		{true, 0, 0, StateGather},
		{true, 150 * time.Millisecond, 150 * time.Millisecond, StateGather},
		{true, 200 * time.Millisecond, 200 * time.Millisecond, StateCommit},
		{true, 0, 150 * time.Millisecond, StateGather},
		{true, 0, 200 * time.Millisecond, StateCommit},
		{false, 0, 0, StateCommit},
	} {
		m, rows, now := startedGather(t, 3)
		holder := rows[1]
		holder.state = packet.StateForming
		holder.proposal = m.proposal
		holder.rowAt = now - row.age
		holder.stateAt = now - row.formed
		if !row.needsMe {
			holder.proposal.del(0)
		}
		rows[0].rowAt = now - 2*m.timers.gather
		rows[2].rowAt = rows[0].rowAt
		var rest set
		for _, r := range rows[3:] {
			rest.add(r.slot)
		}
		for _, r := range rows[4:] {
			r.proposal = rest
			r.proposed = true
		}
		m.settled = true
		m.partnerUntil = now - time.Second // a starved representative can begin the attempt that late
		m.proposal = rest
		m.propose(now, &Effects{})
		want := rest
		if row.want == StateGather {
			want.add(holder.slot)
		}
		if m.proposal != want || m.state != row.want {
			t.Errorf("%+v: LIVE-12: the daemon proposes %v in the state %v", row, m.namesOf(m.proposal), m.state)
		}
	}
}

// Each attempt of a holder begins the wait anew. Its probes in one attempt do not.
func TestRowShowsStartOfAttempt(t *testing.T) {
	m, rows, now := startedGather(t, 3)
	holder := rows[1]
	for i, step := range []struct {
		ringSeq uint64
		begins  bool
	}{{holder.ringSeq, true}, {holder.ringSeq, false}, {holder.ringSeq + 1, true}} {
		now += time.Millisecond
		p := packet.ProcInfo{Version: holder.version + 1, State: packet.StateForming, RingSeq: step.ringSeq}
		m.take(now, holder, &p, &slotMap{})
		if (holder.stateAt == now) != step.begins {
			t.Errorf("LIVE-12: after row %d, the attempt began %v ago", i, now-holder.stateAt)
		}
	}
}

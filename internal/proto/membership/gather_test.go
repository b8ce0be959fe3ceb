// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// startedGather returns a daemon of a ring of seven that has begun to gather, the rows in ring order, and the time.
func startedGather(t *testing.T, me int) (m *Machine, rows []*peers.Row, now time.Duration) {
	d := startedCluster(t, 7, nil).nodes[me]
	m = d.m
	now = d.local()
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		rows = append(rows, r)
		if s != 0 {
			r.State = packet.StateGather
			r.HeardAt = now
			r.RowAt = now
		}
	}
	m.enterGather(now, ReasonTokenLost, m.cfg.Me, peers.Set{}, nil, &Effects{})
	return m, rows, now
}

// A member falls silent before a gather begins anew. The first daemon that notices must not give way to it.
func TestSilentMemberDisplacesNoDaemon(t *testing.T) {
	for isRelayed, want := range map[bool]int{false: 6, true: 1} {
		m, rows, now := startedGather(t, 6)
		silent := rows[0]
		silent.HeardAt = now - 2*m.timers.Gather
		silent.StateAt = silent.HeardAt
		if !isRelayed { // otherwise only the link is cut, and the order of the file decides
			silent.RowAt = silent.HeardAt
		}
		m.propose(now, &Effects{})
		if m.proposal.Len() != want {
			t.Errorf("LIVE-12: with relays %t, the proposal is %v, want %d daemons",
				isRelayed, m.table.NamesOf(m.proposal), want)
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
		holder.State = packet.StateForming
		holder.Proposal = m.proposal
		holder.RowAt = now - row.age
		holder.StateAt = now - row.formed
		if !row.needsMe {
			holder.Proposal.Delete(0)
		}
		rows[0].RowAt = now - 2*m.timers.Gather
		rows[2].RowAt = rows[0].RowAt
		var rest peers.Set
		for _, r := range rows[3:] {
			rest.Add(r.Slot)
		}
		for _, r := range rows[4:] {
			r.Proposal = rest
			r.Proposed = true
		}
		m.settled = true
		m.partnerUntil = now - time.Second // a starved representative can begin the attempt that late
		m.proposal = rest
		m.propose(now, &Effects{})
		want := rest
		if row.want == StateGather {
			want.Add(holder.Slot)
		}
		if m.proposal != want || m.state != row.want {
			t.Errorf("%+v: LIVE-12: the daemon proposes %v in the state %v", row, m.table.NamesOf(m.proposal), m.state)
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
	}{{holder.RingSeq, true}, {holder.RingSeq, false}, {holder.RingSeq + 1, true}} {
		now += time.Millisecond
		p := packet.ProcInfo{Version: holder.Version + 1, State: packet.StateForming, RingSeq: step.ringSeq}
		m.take(now, holder, &p, &peers.SlotMap{})
		if (holder.StateAt == now) != step.begins {
			t.Errorf("LIVE-12: after row %d, the attempt began %v ago", i, now-holder.StateAt)
		}
	}
}

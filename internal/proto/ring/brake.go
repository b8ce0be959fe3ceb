// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// A member with an operator's windows keeps sending while its packets overflow a link. The losses then pile up, and all
// deliveries wait for seconds. So members with tuned windows make it skip visits.

const (
	// brakeBit lies in the token's flow-control count, above all throttles.
	brakeBit = 1 << 30
	// floodPackets is the smallest loss that counts as a flood, and the smallest gap that the brake allows.
	floodPackets = 12
	// floodShare: a flood loses more than one in so many packets of the gap.
	floodShare = 8
	// floodMemory is how many packets must pass without a flood until the brake ends.
	floodMemory = 256
	// gapRotations is for how many rotations a packet usually stays in the gap.
	gapRotations = 3
	// brakeTurns is how often the aru passes through the whole gap, at most, until a braked member may send again.
	brakeTurns = 4
)

// brake is this member's part in slowing down members without congestion control.
type brake struct {
	until  seq.Num // the flood is over when the aru has come this far
	since  seq.Num // the newest packet when the present turn began
	turns  int     // the turns begun since this member set brakeBit; see brakeTurns
	isOn   bool    // the token has arrived with the brakeBit of another member
	isMine bool    // this member has set brakeBit at its last visit
}

// takeBrake separates brakeBit from the count of a token that has arrived. A member ignores its own bit, which would
// otherwise circle for ever once all members have an operator's windows.
func (m *Machine) takeBrake(t *packet.Token) {
	b := &m.flow.brake
	b.isOn = t.FCC&brakeBit != 0 && !b.isMine
	t.FCC &^= brakeBit
}

// isBraked reports whether this member must send no new packets.
func (m *Machine) isBraked() bool { return m.flow.brake.isOn && m.cfg.Tune == 0 }

// putBrake decides for the next members without congestion control. After a flood, they wait while the gap is longer
// than tuned windows explain. They get a visit after brakeTurns, so they cannot starve.
func (m *Machine) putBrake(t *packet.Token) {
	f, b := &m.flow, &m.flow.brake
	lost := 0
	for _, r := range t.RTR {
		lost += int(r.Count)
	}
	gap := int(t.Seq - t.ARU)
	if lost >= floodPackets && floodShare*lost > gap {
		b.until = t.Seq + floodMemory
	}
	if !b.isMine {
		b.since, b.turns = t.Seq, 1
	} else if t.ARU >= b.since && b.turns < brakeTurns {
		b.since, b.turns = t.Seq, b.turns+1
	}
	isInForce := m.cfg.Tune != 0 && m.phase == Operational && t.ARU < min(b.until, b.since)
	b.isMine = isInForce && gap > max(floodPackets, gapRotations*m.n*f.personal)
	if b.isMine || m.isBraked() {
		t.FCC |= brakeBit
	}
}

// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

	"evensong/internal/proto/congestion"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/proto/seq"
)

// Status is a picture of a ring for operators.
type Status struct {
	Accelerated bool
	Phase       Phase
	ARU         seq.Num // this member has all packets up to here
	TokenARU    seq.Num // the aru that this member last put on the token
	High        seq.Num // highest known position
	Stable      seq.Num // all members have all packets up to here
	Lagging     int     // member that holds the token's aru down; -1: none
	Rotations   int     // how often the token came round with this aru

	Personal, Global, AcceleratedWindow int    // windows in force, in packets
	Windows                             string // reason for them
	PacketBytes                         int    // maximum length of datagrams with packets of this member; see Packets

	Bottleneck congestion.Bottleneck // why messages wait
	path.Status
}

// TokenAge returns the time since this member had the token; zero while it has it.
func (m *Machine) TokenAge(now time.Duration) time.Duration {
	if m.rest.held || m.visit.due || m.away.self {
		return 0
	}
	return now - m.away.since
}

// TokenPass returns how many members had forwarded the token at its last visit here. The member with the highest number
// had it last.
func (m *Machine) TokenPass() uint64 { return m.accepted }

// TokenHeld reports whether this member held the token at its last visit, because the ring was idle.
func (m *Machine) TokenHeld() bool { return m.rest.until != 0 }

// Status returns the present state of the ring.
func (m *Machine) Status() Status {
	s := Status{
		Accelerated: !m.noAccel, Phase: m.phase, ARU: m.win.ARU(), TokenARU: m.line.aru, High: m.win.High(), Stable: m.line.stable,
		Lagging:  -1,
		Personal: m.flow.personal, Global: m.flow.global, AcceleratedWindow: m.flow.accelerated,
		Windows:     m.windowReason(),
		PacketBytes: m.longest(&m.token) + m.cfg.Overhead, Status: m.path.Status(),
	}
	if id := m.token.ARUID; m.n > 1 && id != packet.NoMember && int(id) < m.n && m.token.ARU < m.token.Seq {
		s.Lagging, s.Rotations = int(id), m.stuck.rotations
	}
	s.Bottleneck = m.flow.report.Cause()
	return s
}

// windowReason explains the windows to operators.
func (m *Machine) windowReason() string {
	if m.cfg.Tune == 0 {
		return "as configured"
	}
	return [...]string{
		congestion.Initial: "automatic: initial value",
		congestion.Raised:  "raised, because messages were waiting",
		congestion.Loss:    "lowered, because packets were lost",
		congestion.Queue:   "lowered, because packets waited for a link",
		congestion.Hosts:   "lowered, because token rotations were slow",
		congestion.Ceiling: "at the automatic maximum",
	}[m.flow.control.Reason()]
}

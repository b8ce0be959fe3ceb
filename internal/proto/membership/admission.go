// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// HandleRoster takes the roster of the daemon sender, which came in a packet of length bytes. The machine keeps p's
// lists.
func (m *Machine) HandleRoster(now time.Duration, from netip.AddrPort, sender evs.Incarnation, length int,
	p *packet.Roster, fx *Effects,
) {
	if p.To == m.cfg.Me.Inc && slices.Contains(m.cfg.Peers, p.Called) {
		m.ObserveAlias(p.Called, from)
	}
	m.gate.HandleRoster(now, unmap(from), sender, length, p, m.hostFor(fx))
}

// gateHost is the admit.Host of a machine during one input.
type gateHost struct {
	m  *Machine
	fx *Effects
}

// hostFor returns the host for the input with the effects fx. The machine reuses it, so that no packet allocates one.
func (m *Machine) hostFor(fx *Effects) admit.Host {
	m.host = gateHost{m, fx}
	return &m.host
}

func (h *gateHost) Admit(r *peers.Row) {
	if b := h.m.barriers.Of(r); b.isStranger {
		b.isStranger = false
		h.m.welcome(r)
	}
}

func (h *gateHost) Refuse(now time.Duration, r *peers.Row) {
	m := h.m
	m.barriers.Of(r).isStranger = true
	r.KeptOut = true
	isMember := m.state == StateOperational && m.table.Members.Has(r.Slot)
	switch {
	case isMember, m.attempt != nil && m.attempt.set.Has(r.Slot):
		m.enterGather(now, ReasonStranger, r.ID, peers.Set{}, nil, h.fx)
	case m.state == StateGather:
		m.propose(now, h.fx)
	}
}

func (h *gateHost) Release(now time.Duration, from netip.AddrPort, probe bool, j *packet.Join) {
	h.m.handleJoin(now, from, probe, j, h.fx)
}

func (h *gateHost) Report(id evs.ProcID, addr netip.AddrPort, why admit.Refusal) {
	kind := [...]NoteKind{admit.OtherVoters: NoteStranger, admit.Uninvited: NoteUninvited, admit.OtherData: NoteOtherData}[why]
	h.fx.Notes = append(h.fx.Notes, Note{Kind: kind, Peer: id, Addr: addr})
}

func (h *gateHost) Send(to netip.AddrPort, roster []byte) { h.m.sender.sendRoster(to, roster, h.fx) }

func (h *gateHost) Announce(now time.Duration) {
	h.m.sendSoon(now, h.m.detector.ChangeGap(h.m.hold), h.fx)
}

func (h *gateHost) IsEstablished() bool { return h.m.established() }

// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Deviation: in the papers, all packets come from members. Without a cluster key, any host can send a Join with any
// addresses. Daemons send to addresses that they learn from Joins, so that components find each other through a common
// daemon. A stranger must not direct this traffic at a third host. So there are two kinds of addresses:
//
//   - Configured addresses, and those that have answered: a packet has come from there, and its sender hears this
//     daemon. Joins and probes go to them.
//   - All others. A daemon bounds the bytes that it sends to such an address. They are at most those that have
//     arrived from it, or in packets about it from senders that hear it. It sends an introduction: a probe with its own
//     row and that of the receiver, which is enough for an answer.
//
// A daemon with a list of daemons introduces itself only to listed ones. To others, it sends at most as many bytes as
// they send.
//
// A daemon does not repeat the rows that only a stranger reports: they would make its Joins too long for some paths.
// The choice of members does not need them, because the two daemons of each mutual pair answer each other.

// maxCredit bounds the credit of an address, in bytes. An introduction has a few hundred.
const maxCredit = 2048

// arrived credits addresses for a Join or probe of r: its source, and the addresses that it names. slots maps j's
// indices to slots, -1: unknown. news has the slots whose rows are newer than those known before.
func (m *Machine) arrived(r *row, from netip.AddrPort, j *packet.Join, slots []int, news set) {
	if r.addr != from || !r.addrDirect {
		r.addr, r.addrDirect, r.answered, r.credit = from, true, false, 0
	}
	if i := slices.Index(slots, 0); i >= 0 && j.Procs[0].Heard.Has(i) {
		r.answered = true
	}
	r.vouched = true
	if r.answered || slices.Contains(m.cfg.Peers, from) {
		for _, s := range slots {
			if s > 0 {
				m.rows[s].vouched = true
			}
		}
	}
	r.credit = min(r.credit+j.Length, maxCredit)
	share := max(j.Length-len(j.Facts), 0) / j.Count()
	for i, s := range slots {
		if s > 0 && news.has(s) && j.Procs[0].Heard.Has(i) && m.lists(m.rows[s].id.Name) {
			m.rows[s].credit = min(m.rows[s].credit+share, maxCredit)
		}
	}
}

// introduce sends an introduction to each address that has not answered and has enough credit.
func (m *Machine) introduce(now time.Duration, fx *Effects) {
	for _, s := range m.order {
		r := m.rows[s]
		if s == 0 || !r.usable() || r.credit == 0 || !r.addr.IsValid() || m.trusts(r) || slices.Contains(m.cfg.Peers, r.addr) {
			continue
		}
		// An older version than the last: a receiver that passes this row on must not hide from others which daemons I
		// hear.
		b := m.encodeProbe(now, []int{0, s}, m.rows[0].version-1)
		if len(b) > r.credit {
			continue
		}
		r.credit -= len(b)
		fx.Sends = append(fx.Sends, packet.Send{To: []netip.AddrPort{r.addr}, Bytes: b, Kind: packet.KindProbe})
	}
}

// trusts reports whether Joins and probes go to r's address.
func (m *Machine) trusts(r *row) bool { return r.answered && !r.kept }

// reached returns the daemons that have answered, and those that they hear. Others do not count, because a stranger can
// name any number.
func (m *Machine) reached() (all set) {
	for _, s := range m.order {
		if r := m.rows[s]; r.answered || s != 0 && slices.Contains(m.cfg.Peers, r.addr) {
			all.add(s)
			all = all.union(r.heard)
		}
	}
	return all
}

// targets lists the destinations of Joins and probes: configured addresses, and those of known daemons that have
// answered. The result belongs to one Send.
func (m *Machine) targets() []netip.AddrPort {
	clear(m.addrScratch)
	var to []netip.AddrPort
	add := func(a netip.AddrPort) {
		if _, dup := m.addrScratch[a]; !dup && a.IsValid() && !slices.Contains(m.ownAddrs, a) {
			m.addrScratch[a] = true
			to = append(to, a)
		}
	}
	for _, s := range m.order {
		if r := m.rows[s]; s != 0 && r.usable() && m.trusts(r) {
			add(r.addr)
		}
	}
	for _, a := range m.cfg.Peers {
		add(a)
	}
	for _, a := range m.foundAddrs(m.rows[0].rowAt) {
		add(a)
	}
	return to
}

// sendRows sends a Join or probe with my row and all fresh ones to all targets.
func (m *Machine) sendRows(now time.Duration, kind packet.Kind, fx *Effects) {
	if m.name.waiting {
		if m.byes == 0 {
			return // daemons without FeatureOneName would take this one for the holder of the name
		}
		m.byes--
	}
	m.rows[0].version++
	m.refreshSelf(now)
	to, silent := m.splitSilent(now, m.targets())
	if len(to) > largeAt && m.cfg.Features.Has(evs.FeatureBrief) {
		m.sendBrief(now, kind, to, fx)
	} else if len(to) > 0 {
		m.sendToSites(now, kind, to, fx)
	}
	m.introduce(now, fx)
	m.probeSilent(now, silent, fx)
}

// fresh lists the slots that a Join describes, mine first. The result is valid until the next call.
func (m *Machine) fresh(now time.Duration) []int {
	pinned := m.pinned()
	slots := append(m.slotScratch[:0], 0)
	// Reserve space for the fixed fields and facts. A row costs its bytes and a bit in the rows of all others.
	room := packet.MaxDatagram - packet.SealRoom - packet.HeaderSize - 1024 - len(m.cfg.Facts)
	const fixed = 72 + maxRows/8 + packet.QuorumBytes + packet.EchoBytes
	for _, s := range m.order {
		r := m.rows[s]
		// Rows of replaced incarnations stay at home: others learn of the new one from itself. A row without a version
		// has no content yet.
		if s != 0 && !r.dead && r.version > 0 && (pinned.has(s) || r.vouched && now-r.rowAt <= m.windowOf(r)) {
			// Only some 200 daemons with names of 255 bytes come near the bound. Other daemons send the rows that do
			// not fit.
			if room -= fixed + len(r.id.Name); room < 0 {
				break
			}
			slots = append(slots, s)
		}
	}
	m.slotScratch = slots
	return slots
}

// sendJoin sends a Join or probe. Only daemons that are known to offer evs.FeatureRules4 get its extension, and only
// those that are known to offer a level get its fields.
func (m *Machine) sendJoin(now time.Duration, to []netip.AddrPort, kind packet.Kind, j *packet.Join, fx *Effects) {
	const (
		plain = iota
		extended
		level1
		level2
	)
	forms := m.formScratch
	clear(forms)
	for _, s := range m.order {
		r := m.rows[s]
		isPresent := r.usable() && now-r.rowAt <= m.windowOf(r) // another daemon can take the address of a silent one
		offersRules4 := r.lists != 0 || r.features.Has(evs.FeatureRules4)
		switch {
		case j.Poor == nil || !isPresent || !offersRules4:
		case (m.cfg.Features & r.features).Has(evs.Level2):
			forms[r.addr] = level2
		case j.Level1 && r.offersLevel1():
			forms[r.addr] = level1
		default:
			forms[r.addr] = extended
		}
	}
	var byForm [level2 + 1][]netip.AddrPort
	for _, a := range to {
		byForm[forms[a]] = append(byForm[forms[a]], a)
	}
	send := func(form int) {
		if len(byForm[form]) > 0 {
			m.sendLong(now, byForm[form], m.seal(now, kind, j), kind, fx)
		}
	}
	send(level2)
	j.Timing.NoGroups, j.Timing.Stretch = false, 0
	send(level1)
	j.TokenTimeout, j.Level1 = m.timeoutForReleases(), false
	send(extended)
	j.Poor = nil
	send(plain)
}

// wholeJoin returns a Join or probe of the rows in slots. The first is mine.
func (m *Machine) wholeJoin(kind packet.Kind, slots []int) *packet.Join {
	j := m.joinOf(kind, slots, len(slots))
	j.Facts = m.cfg.Facts
	return j
}

// encodeProbe makes a probe of a few rows, without facts and extension. The first row is mine, and has that version.
func (m *Machine) encodeProbe(now time.Duration, slots []int, version uint64) []byte {
	j := m.joinOf(packet.KindProbe, slots, len(slots))
	j.Procs[0].Version = version
	j.Poor = nil
	j.TokenTimeout = m.timeoutForReleases()
	return m.seal(now, packet.KindProbe, j)
}

// joinOf returns a Join or probe whose bits refer to slots. It has the rows of the first ones.
func (m *Machine) joinOf(kind packet.Kind, slots []int, rows int) *packet.Join {
	var last set
	var lastBits packet.Bits
	bitsOf := func(c set) packet.Bits {
		if lastBits == nil || c != last { // most rows are equal
			last, lastBits = c, packet.MakeBits(len(slots))
			for i, s := range slots {
				if c.has(s) {
					lastBits.Set(i)
				}
			}
		}
		return lastBits
	}
	var proposal, listed set
	if kind == packet.KindJoin && m.rows[0].state == packet.StateGather {
		proposal = m.proposal
	}
	for _, s := range slots {
		if m.rows[s].mine {
			listed.add(s)
		}
	}
	level := m.health.Level()
	j := &packet.Join{
		State: m.rows[0].state, Accelerated: m.cfg.Accelerated,
		TokenTimeout: m.timeoutForLevels(), ProbeInterval: millis(m.timers.toldProbe) << level,
		Proposal: bitsOf(proposal), Listed: bitsOf(listed), Procs: make([]packet.ProcInfo, rows),
	}
	for i, s := range slots[:rows] {
		r := m.rows[s]
		j.Procs[i] = packet.ProcInfo{
			ID: r.id, State: r.state, Addr: r.addr, Version: r.version, RingSeq: r.ringSeq, Ring: r.ring, Heard: bitsOf(r.heard),
			Lists: r.lists,
		}
	}
	j.Procs[0].Addr = netip.AddrPort{}
	if m.cfg.Features.Has(evs.FeatureRules4) {
		j.Poor = bitsOf(m.poorLinks())
	}
	j.Level1 = m.cfg.Features.Has(evs.Level1)
	j.Timing = m.timingOf(m.rows[0].rowAt, slots, rows < len(slots))
	if late := m.latePaths(); !late.empty() {
		j.Timing.Late = bitsOf(late)
	}
	for i, s := range slots[:rows] {
		if q := m.quorumViewOf(s); q.isKnown {
			j.Procs[i].Quorum = packet.Quorum{
				Standing: q.standing, Version: q.version, Count: q.count, Voters: bitsOf(q.voters),
			}
		}
	}
	return j
}

// seal encodes a Join or probe.
func (m *Machine) seal(now time.Duration, kind packet.Kind, j *packet.Join) []byte {
	size := packet.HeaderSize + 16 + (len(j.Procs)+1)*(96+len(j.Listed)) + 8*len(j.Named) + len(j.Facts)
	size += packet.QuorumBytes + len(j.Timing.Echoes)*packet.EchoBytes
	b := packet.AppendJoin(make([]byte, packet.HeaderSize, size), j)
	says := m.cfg.Features
	if m.cfg.Placed {
		says |= evs.InPlace
	}
	if now < m.healed {
		says |= evs.Healed
	}
	if now < m.kept {
		says |= evs.Kept
	}
	m.sealer.SealJoin(b, kind, says, m.Condition(now))
	return b
}

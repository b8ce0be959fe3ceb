// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// An address outside the ring is silent if no recent row has it. The kernel holds datagrams for an unused address while
// it waits for ARP, and they fill the socket's buffer. So all silent addresses share a small budget. They get only a
// short probe, or the request for a voter (known.go), and after all other packets. A daemon that starts there
// sends its own packets, which end the silence at once.

const (
	// silentGap is the mean time between two packets to silent addresses, or between silentBytes of longer ones.
	silentGap   = 100 * time.Millisecond
	silentBytes = 300
	// silentBurst is how many packets the budget saves up, so that a small cluster repeats its first probes quickly.
	silentBurst = 32
	// departureTime is the silence after which a daemon that is neither listed nor a voter counts for no majority.
	departureTime = 20 * time.Second
)

// silence is the budget of the silent addresses.
type silence struct {
	paidUntil time.Duration
	triedAt   map[netip.AddrPort]time.Duration
	turn      int
}

// splitSilent divides some targets into those with a recent row or in the ring, and the silent ones.
func (m *Machine) splitSilent(now time.Duration, targets []netip.AddrPort) (present, silent []netip.AddrPort) {
	clear(m.addrScratch)
	pinned := m.pinned()
	for _, s := range m.order {
		r := m.rows[s]
		if pinned.has(s) || now-max(r.rowAt, r.spokeAt) <= m.windowOf(r) {
			m.addrScratch[r.addr] = true
		}
	}
	for _, a := range targets {
		if m.addrScratch[a] {
			present = append(present, a)
		} else {
			silent = append(silent, a)
		}
	}
	return present, silent
}

// probeSilent sends to those silent addresses and sought voters whose turn it is.
func (m *Machine) probeSilent(now time.Duration, silent []netip.AddrPort, fx *Effects) {
	sought := m.soughtVoters()
	all := slices.Clone(silent)
	for _, v := range sought {
		if !slices.Contains(all, v.Addr) {
			all = append(all, v.Addr)
		}
	}
	due := m.takeTurns(now, all)
	for _, v := range sought {
		if slices.Contains(due, v.Addr) {
			m.seek(v, fx)
		}
	}
	due = slices.DeleteFunc(due, func(a netip.AddrPort) bool { return !slices.Contains(silent, a) })
	if len(due) == 0 {
		return
	}
	b := m.silentProbe(now, len(due) == len(silent))
	fx.Sends = append(fx.Sends, packet.Send{To: due, Bytes: b, Kind: packet.KindProbe})
	surcharge := time.Duration(min(len(due), silentBurst)*max(len(b)-silentBytes, 0)) * silentGap / silentBytes
	m.silence.paidUntil += surcharge
}

// silentProbe returns a probe with all rows if that is short, so that a daemon behind a one-way link can name the
// fault. That needs a probe in each round, because gaps between such probes count as loss.
func (m *Machine) silentProbe(now time.Duration, isForAll bool) []byte {
	slots, version := m.fresh(now), m.rows[0].version
	if isForAll && len(slots) <= largeAt {
		b := m.encodeProbe(now, slots, version)
		if len(b) <= packet.BaseDatagram {
			return b
		}
	}
	return m.encodeProbe(now, []int{0}, version-1) // for the version, see introduce
}

// takeTurns returns the addresses that the budget allows now, those with the longest wait first. Configured addresses
// and those of voters get every second turn, and their first packet at once.
func (m *Machine) takeTurns(now time.Duration, silent []netip.AddrPort) (due []netip.AddrPort) {
	b := &m.silence
	if len(silent) == 0 {
		return nil
	}
	isImportant := m.addrScratch
	clear(isImportant)
	for _, a := range m.cfg.Peers {
		isImportant[a] = true
	}
	for _, v := range m.knownVoters.Addrs {
		isImportant[v.Addr] = true
	}
	slices.SortStableFunc(silent, func(x, y netip.AddrPort) int { return cmp.Compare(b.triedAt[x], b.triedAt[y]) })
	var queues [2][]netip.AddrPort
	for _, a := range silent {
		_, wasTried := b.triedAt[a]
		switch {
		case !isImportant[a]:
			queues[0] = append(queues[0], a)
			isImportant[a] = false // so that it keeps its place
		case wasTried:
			queues[1] = append(queues[1], a)
		default:
			due = append(due, a)
		}
	}
	b.paidUntil = max(b.paidUntil, now-silentBurst*silentGap)
	for ; b.paidUntil < now && len(due) < len(silent); b.turn++ {
		if q := &queues[b.turn%2]; len(*q) > 0 {
			due, *q = append(due, (*q)[0]), (*q)[1:]
			b.paidUntil += silentGap
		}
	}
	maps.DeleteFunc(b.triedAt, func(a netip.AddrPort, _ time.Duration) bool {
		_, isKnown := isImportant[a]
		return !isKnown
	})
	for _, a := range due {
		b.triedAt[a] = now
	}
	return due
}

// noteDepartures marks the daemons that have departed without a good-bye. Only a ring that can go on does that, because
// otherwise both sides of a partition would become majorities.
func (m *Machine) noteDepartures(now time.Duration) {
	if m.cfg.Listed != nil || m.state != StateOperational {
		return
	}
	for _, s := range m.order {
		r := m.rows[s]
		isSilent := !m.confSet.has(s) && now-r.rowAt > max(departureTime, m.windowOf(r))
		if !isSilent || r.hasDeparted || slices.Contains(m.dataVoters, r.id.Name) {
			continue
		}
		if !m.isMajority(m.confSet) {
			return
		}
		r.hasDeparted = true
	}
}

// A Departure is a daemon that has ended without a good-bye, and counts for no majority.
type Departure struct {
	Name string
	Addr netip.AddrPort
}

// Departed returns the departed daemons, in ring order.
func (m *Machine) Departed() (all []Departure) {
	for _, s := range m.order {
		if r := m.rows[s]; r.hasDeparted && r.usable() {
			all = append(all, Departure{r.id.Name, r.addr})
		}
	}
	return all
}

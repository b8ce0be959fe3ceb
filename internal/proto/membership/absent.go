// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// An address outside the ring is silent if no recent row has it. The kernel holds datagrams for an unused address while
// it waits for ARP, and they fill the socket's buffer. So all silent addresses share a small budget. They get only a
// short probe, or a call (admit/calls.go), and after all other packets. A daemon that starts there
// sends its own packets, which end the silence at once.

const (
	// silentGap is the mean time between two packets to silent addresses, or between silentBytes of longer ones.
	silentGap   = 100 * time.Millisecond
	silentBytes = 300
	// silentBurst is how many packets the budget saves up, so that a small cluster repeats its first probes quickly.
	silentBurst = 32
)

// silence is the budget of the silent addresses.
type silence struct {
	paidUntil time.Duration
	triedAt   map[netip.AddrPort]time.Duration
	turn      int
}

// splitSilent divides some targets into those with a recent row or in the ring, and the silent ones.
func (tx *sender) splitSilent(now time.Duration, targets []netip.AddrPort) (present, silent []netip.AddrPort) {
	clear(tx.addrScratch)
	pinned := tx.agreement.pinned()
	for _, s := range tx.table.Order {
		r := tx.table.Rows[s]
		if pinned.Has(s) || now-max(r.RowAt, r.SpokeAt) <= tx.table.WindowOf(r) {
			tx.addrScratch[r.Addr] = true
		}
	}
	for _, a := range targets {
		if tx.addrScratch[a] {
			present = append(present, a)
		} else {
			silent = append(silent, a)
		}
	}
	return present, silent
}

// probeSilent sends to those silent addresses and sought voters whose turn it is.
func (tx *sender) probeSilent(now time.Duration, silent []netip.AddrPort, fx *Effects) {
	var sought []VoterAddr
	if tx.agreement.established() {
		sought = tx.gate.SoughtVoters()
	}
	all := slices.Clone(silent)
	for _, v := range sought {
		if !slices.Contains(all, v.Addr) {
			all = append(all, v.Addr)
		}
	}
	due := tx.takeTurns(now, all, sought)
	for _, v := range sought {
		if slices.Contains(due, v.Addr) {
			tx.sendRoster(v.Addr, tx.gate.CallTo(v), fx)
		}
	}
	due = slices.DeleteFunc(due, func(a netip.AddrPort) bool { return !slices.Contains(silent, a) })
	for _, a := range due {
		if !tx.gate.MayGreet(now, a) || tx.gate.AwaitsDataAt(now, a) {
			tx.sendRoster(a, tx.gate.CallTo(VoterAddr{Addr: a}), fx)
		}
	}
	due = slices.DeleteFunc(due, func(a netip.AddrPort) bool { return !tx.gate.MayGreet(now, a) })
	if len(due) == 0 {
		return
	}
	b := tx.silentProbe(now, len(due) == len(silent))
	fx.Sends = append(fx.Sends, packet.Send{To: due, Bytes: b, Kind: packet.KindProbe})
	surcharge := time.Duration(min(len(due), silentBurst)*max(len(b)-silentBytes, 0)) * silentGap / silentBytes
	tx.silence.paidUntil += surcharge
}

// silentProbe returns a probe with all rows if that is short, so that a daemon behind a one-way link can name the
// fault. That needs a probe in each round, because gaps between such probes count as loss.
func (tx *sender) silentProbe(now time.Duration, isForAll bool) []byte {
	slots, version := tx.fresh(now), tx.table.Rows[0].Version
	if isForAll && len(slots) <= peers.LargeAt {
		b := tx.encodeProbe(now, slots, version)
		if len(b) <= packet.BaseDatagram {
			return b
		}
	}
	return tx.encodeProbe(now, []int{0}, version-1) // for the version, see introduce
}

// takeTurns returns the addresses that the budget allows now, those with the longest wait first. Configured addresses
// and those of voters get every second turn, and their first packet at once.
func (tx *sender) takeTurns(now time.Duration, silent []netip.AddrPort, sought []VoterAddr) (due []netip.AddrPort) {
	b := &tx.silence
	if len(silent) == 0 {
		return nil
	}
	isImportant := tx.addrScratch
	clear(isImportant)
	for _, a := range tx.cfg.Peers {
		isImportant[a] = true
	}
	for _, v := range slices.Concat(tx.gate.KnownVoters().Addrs, sought) {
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

// searchGap is the longest time from a call of Search to the packets.
const searchGap = 500 * time.Millisecond

// Search sends the probes and calls soon. The owner repeats that while it lacks a voter, so that an empty daemon can
// rely on the period of the search, however long the timers are (JOIN-8).
func (m *Machine) Search(now time.Duration, fx *Effects) {
	if m.state == StateOperational {
		m.sendSoon(now, searchGap, fx)
	}
}

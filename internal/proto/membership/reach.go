// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// The rows tell operators why daemons are missing. No decision of the protocol depends on this file.

// maxCuts bounds the result of Cuts. Further links are omitted.
const maxCuts = 256

// runningOutside returns the daemons that run outside the ring, by their own packets or those of others.
func (m *Machine) runningOutside(now time.Duration) (found peers.Set) {
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		isFresh := r.Usable() && now-r.RowAt <= m.table.WindowOf(r)
		if s == 0 || m.table.Members.Has(s) || r.KeptOut || !isFresh {
			continue
		}
		// The row of a crashed daemon stays fresh for a while.
		hasVanished := func(c Cause) bool { return c.Reason == ReasonVanished && slices.Contains(c.Daemons, r.ID) }
		seemsEnded := r.Refused || slices.ContainsFunc(m.lastCauses, hasVanished)
		if r.RowAt > m.table.Since || !seemsEnded {
			found.Add(s)
		}
	}
	return found
}

// Running returns the names of the daemons that run outside the ring, as far as this daemon hears of them.
func (m *Machine) Running(now time.Duration) []string { return m.table.NamesOf(m.runningOutside(now)) }

// Excluders returns the names of the running daemons that keep this one out, because their files do not list it.
func (m *Machine) Excluders(now time.Duration) []string { return m.table.NamesOf(m.excluders(now)) }

func (m *Machine) excluders(now time.Duration) (found peers.Set) {
	outside := m.runningOutside(now)
	for _, s := range m.table.Order {
		if r := m.table.Rows[s]; outside.Has(s) && m.noted.Of(r).toldMe && !r.Heard.Has(0) {
			found.Add(s)
		}
	}
	return found
}

// OtherRings returns the members of each other ring that this daemon hears of.
func (m *Machine) OtherRings(now time.Duration) (rings [][]string) {
	for rest := m.runningOutside(now); !rest.Empty(); {
		r := m.table.Rows[m.table.Lowest(rest)]
		members := m.table.ConfigurationOf(now, r).And(rest)
		if r.State == packet.StateOperational && r.Ring.Seq != 0 && r.Ring != m.prevRing {
			rings = append(rings, m.table.NamesOf(members))
		}
		rest = rest.Minus(members)
		rest.Delete(r.Slot)
	}
	return rings
}

// Cuts returns the links between running daemons whose receivers do not hear their senders. Each daemon forgets the
// foreign daemons when it installs a ring, so a link is cut only if it stays in the result for CutTime.
func (m *Machine) Cuts(now time.Duration) (cuts []evs.Link) {
	outside := m.runningOutside(now)
	if outside.Empty() {
		return nil
	}
	running := outside.Union(m.table.Members).Minus(m.excluders(now)) // their rows say nothing about the network
	for _, s := range m.table.Order {
		if m.detector.ConditionOf(now, s)&packet.StaysOut != 0 { // its row says that it hears no daemon
			running.Delete(s)
		}
		if m.detector.IsKeptOutLate(now, m.table.Rows[s]) {
			running.Delete(s)
		}
	}
	for _, from := range m.table.Order {
		for _, to := range m.table.Order {
			isCut := from != to && running.Has(from) && running.Has(to) && !m.table.Rows[to].Heard.Has(from)
			isLate := m.detector.ReportsLate(to, from)
			if isCut && !isLate && len(cuts) < maxCuts {
				cuts = append(cuts, evs.Link{From: m.table.Rows[from].ID.Name, To: m.table.Rows[to].ID.Name})
			}
		}
	}
	return cuts
}

// CutTime is how long a link must seem cut before it counts. By then, the row of a crashed sender is old.
func (m *Machine) CutTime() time.Duration { return m.timers.Window * 5 / 4 }

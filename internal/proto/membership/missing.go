// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

// missingAfter is the time from the install of a configuration, or from a new list of daemons, until absent daemons
// count as missing. Daemons that are started or restarted together have come by then.
const missingAfter = 5 * time.Second

// SetPartition sets the component of each daemon in an operator's partition. Daemons that it does not name are in
// component 0. Nil ends the partition. The owner drops packets of other components. The machine keeps the map.
func (m *Machine) SetPartition(now time.Duration, components map[string]int) {
	m.components = components
	m.listedAt, m.missedIn = now, evs.RingID{} // give the daemons that were cut off time to come
}

// SetHealed makes Joins and probes say, until the given time, that an operator has ended a partition.
func (m *Machine) SetHealed(until time.Duration) { m.healed = until }

// SetKept makes Joins and probes say, until the given time, that an operator has renewed the partition.
func (m *Machine) SetKept(until time.Duration) { m.kept = until }

// isCutOff reports whether a partition keeps a daemon away.
func (m *Machine) isCutOff(name string) bool {
	return m.components != nil && m.components[name] != m.components[m.cfg.Me.Name]
}

// missing are the daemons of my configuration, by name, that are not in the configuration installed.
func (m *Machine) missing() (names []string) {
	for _, name := range m.cfg.Daemons {
		if !slices.ContainsFunc(m.order, func(s int) bool { return m.confSet.has(s) && m.rows[s].id.Name == name }) {
			names = append(names, name)
		}
	}
	return names
}

// noteMissing notes the missing daemons once for each configuration, if they have changed since the last note, also
// when none is missing. During a partition the operator knows why.
func (m *Machine) noteMissing(now time.Duration, fx *Effects) {
	if m.health.StaysOut() || m.isKeptOutLate(now, m.rows[0]) {
		return // the daemon has noted that
	}
	if m.components != nil || m.missedIn == m.ring || now-max(m.since, m.listedAt) < missingAfter {
		return
	}
	m.missedIn = m.ring
	unsound := slices.Concat(m.Flapping(now), m.Lossy(now), m.Late(now)) // they have notes of their own
	names := slices.DeleteFunc(m.missing(), func(name string) bool { return slices.Contains(unsound, name) })
	if slices.Equal(names, m.missed) {
		return
	}
	m.missed = names
	fx.Notes = append(fx.Notes, Note{Kind: NoteMissing, Missing: names})
}

// Peer describes another daemon that sends Joins or probes.
type Peer struct {
	Name    string
	KeptOut bool // no configuration that counts lists it
	Older   bool // it runs a release whose admin plane does not answer other daemons
	Probing bool // it has sent a packet within two probe intervals
	SpokeAt time.Duration
	Facts   []byte // its facts about its configuration, if they differ from mine; must not be changed

	RoundTrip time.Duration // zero: not measured
}

// Peers are the other daemons that have sent packets lately, in ring order.
func (m *Machine) Peers(now time.Duration) []Peer {
	var out []Peer
	for _, s := range m.order {
		if r := m.rows[s]; s != 0 && r.usable() && now-r.spokeAt <= m.windowOf(r) {
			out = append(out, Peer{
				Name: r.id.Name, KeptOut: r.kept, Older: r.timeout != 0 && !r.features.Has(evs.FeatureAdmin),
				Probing: now-r.spokeAt <= 2*m.windowOf(r)/longProbes, SpokeAt: r.spokeAt, Facts: r.toldFacts,
				RoundTrip: r.delay.Trip().Present(),
			})
		}
	}
	return out
}

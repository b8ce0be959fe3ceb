// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/order"
)

// Reach is what a daemon knows about the daemons outside its ring. Its lists must not be changed.
type Reach struct {
	Running  []string   // outside the ring, and heard directly or through other daemons
	Cuts     []evs.Link // between running daemons
	Majority []string   // the members of another ring that has a majority of the voters
	OtherKey string     // address of a peer with another cluster key, while a voter is silent; empty: none

	Excluders []string // of Running, those whose files do not list this daemon
	TooOld    []string // configured daemons that this one refuses for their release
}

// Equal reports whether r and o have equal lists.
func (r *Reach) Equal(o *Reach) bool {
	hasEqualRings := slices.Equal(r.Running, o.Running) && slices.Equal(r.Majority, o.Majority)
	hasEqualCauses := slices.Equal(r.Cuts, o.Cuts) && slices.Equal(r.Excluders, o.Excluders) && r.OtherKey == o.OtherKey
	return hasEqualRings && hasEqualCauses && slices.Equal(r.TooOld, o.TooOld)
}

// reachWatch smooths the rows of the membership, which are incomplete for a moment after each change of any ring.
type reachWatch struct {
	Reach
	at         time.Duration // of the last check
	ring       evs.RingID    // of the last check
	cuts       []evs.Link    // at the last check
	cutsAt     time.Duration // when cuts last changed
	majorityAt time.Duration // when the rows last showed a majority

	otherKey   netip.AddrPort // see HandleOtherKey
	otherKeyAt time.Duration
}

// otherKeyTime is how long a datagram with another cluster key shows that its sender runs.
const otherKeyTime = 5 * time.Second

// HandleOtherKey notes a datagram from the address of a peer, which the host cannot read because of the cluster keys.
// Anyone can forge such a datagram, so it affects only the advice to operators, and the check before a recovery.
func (m *Machine) HandleOtherKey(now time.Duration, from netip.AddrPort) {
	w := &m.reach
	if from == w.otherKey || !w.hearsOtherKey(now) { // with several such peers, the status stays with one
		w.otherKey = from
		w.otherKeyAt = now
	}
}

func (w *reachWatch) hearsOtherKey(now time.Duration) bool {
	return w.otherKey.IsValid() && now-w.otherKeyAt < otherKeyTime
}

// Reach returns the result of the last check.
func (m *Machine) Reach() *Reach { return &m.reach.Reach }

// watchReach reads the rows, so that programs get a new status when a link fails or returns.
func (m *Machine) watchReach(now time.Duration) {
	w := &m.reach
	rows := m.order.Membership()
	w.at = now
	if m.conf == nil {
		return
	}
	isNewRing := w.ring != m.conf.ID.New
	if !isNewRing && rows.State() != membership.StateOperational {
		return
	}
	before := w.Reach
	w.ring = m.conf.ID.New
	w.Running, w.Excluders = rows.Running(now), rows.Excluders(now)
	w.TooOld = m.configuredTooOld(now)
	w.OtherKey = ""
	isSilent := func(name string) bool { return !slices.Contains(w.Running, name) }
	if w.hearsOtherKey(now) && slices.ContainsFunc(m.neededDaemons(), isSilent) {
		w.OtherKey = w.otherKey.String()
	}
	isRefused := func(l evs.Link) bool { return slices.Contains(w.TooOld, l.From) || slices.Contains(w.TooOld, l.To) }
	w.noteCuts(now, slices.DeleteFunc(rows.Cuts(now), isRefused), rows.CutTime())

	rings := rows.OtherRings(now)
	if i := slices.IndexFunc(rings, m.replica.IsMajority); i >= 0 {
		w.Majority = rings[i]
		w.majorityAt = now
	} else if now-w.majorityAt > rows.CutTime()/2 || slices.ContainsFunc(w.Majority, isSilent) {
		w.Majority = nil
	}
	if !m.data.status.Commits && !before.Equal(&w.Reach) {
		m.data.changed = true
	}
}

// TooOld returns the running daemons that this one refuses for their release.
func (m *Machine) TooOld(now time.Duration) []order.Older { return m.order.Older(now) }

// configuredTooOld returns the names of those that belong to this cluster. They may have a quorum of their own.
func (m *Machine) configuredTooOld(now time.Duration) (names []string) {
	for _, d := range m.TooOld(now) {
		if d.IsConfigured {
			names = append(names, d.Name)
		}
	}
	return names
}

// tooOldText says that updates wait for daemons of an old release. It is empty without names.
func tooOldText(names []string) advice.Text {
	if len(names) == 0 {
		return advice.Text{}
	}
	text, remedy := advice.TooOld(evs.Some(names, ", "), false)
	return advice.Textf("%s; %s", text, remedy)
}

// noteCuts takes the links that seem cut. A new cut counts when the list has not changed for the time wait. A cut
// ends as soon as its link works.
func (w *reachWatch) noteCuts(now time.Duration, cuts []evs.Link, wait time.Duration) {
	if !slices.Equal(cuts, w.cuts) {
		w.cuts = cuts
		w.cutsAt = now
		w.Cuts = slices.DeleteFunc(slices.Clone(w.Cuts), func(l evs.Link) bool { return !slices.Contains(cuts, l) })
	}
	if now-w.cutsAt >= wait {
		w.Cuts = cuts
	}
}

// apartText says why updates wait although missing voters run. An operator must neither start them nor recover the
// data. It is empty if this daemon hears of none of them.
func (m *Machine) apartText() advice.Text {
	r := &m.reach
	var running, silent []string
	for _, name := range m.neededDaemons() {
		if slices.Contains(r.Running, name) {
			running = append(running, name)
		} else {
			silent = append(silent, name)
		}
	}
	mayLackKey := len(silent) > 0 && r.OtherKey != ""
	if mayLackKey && len(r.Majority) == 0 {
		return advice.Textf("too few of the voters are connected (missing: %s), and the daemon at %s does not have "+
			"the same cluster key as this one; give all daemons the same key. If that daemon belongs to another "+
			"cluster, stop it", strings.Join(silent, ", "), r.OtherKey)
	}
	if len(running) == 0 {
		return advice.Text{}
	}
	if refusal := m.refusalText(); !refusal.IsZero() {
		return refusal
	}
	if len(r.Excluders) > 0 {
		return advice.Textf("the configuration of %s does not list this daemon; stop this daemon, or add it there",
			evs.Some(r.Excluders, ", "))
	}
	cause := ""
	if len(r.Cuts) > 0 {
		cause = ": " + evs.CutText(r.Cuts)
	}
	if len(r.Majority) > 0 {
		return advice.Textf("a quorum works without this daemon%s. Use another daemon (%s), or %s",
			cause, evs.Some(r.Majority, ", "), advice.CheckNetwork)
	}
	text := advice.Textf("too few of the voters are connected, although this daemon hears of %s%s; %s",
		evs.Some(running, ", "), cause, advice.CheckNetwork)
	if len(silent) > 0 {
		return advice.Textf("%s. This daemon hears nothing of %s, and cannot tell whether they are stopped or cut "+
			"off; start those that are stopped", text, strings.Join(silent, ", "))
	}
	return text
}

// refusalText says how this daemon, which has neither a file nor a key, can join the daemons that do not list it. It is
// empty if there are none.
func (m *Machine) refusalText() advice.Text {
	if !m.cfg.ListedOnly || len(m.reach.Excluders) == 0 {
		return advice.Text{}
	}
	return advice.Textf("this daemon is not listed at %s, and cannot join; %s",
		evs.Some(m.reach.Excluders, ", "), advice.GetAdmitted())
}

// neededDaemons returns the voters that are not connected. While the first data waits for more daemons, these are the
// members that the configuration names.
func (m *Machine) neededDaemons() []string {
	absent := m.replica.Absent()
	if len(absent) == 0 && m.replica.Undecided() && m.replica.Few() {
		return m.replica.AbsentNamed()
	}
	return absent
}

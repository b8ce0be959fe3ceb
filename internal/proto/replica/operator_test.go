// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"maps"
	"math/bits"
	"slices"
	"strings"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// An operator lets new data begin with the log of any daemon, or without updates, when a majority of the voters is
// lost. The judge demands that
//
//	KEPT     the new data has all that the chosen daemon had, and continues it
//	MIX      the updates of a configuration belong to one data: the operator is refused where updates commit
//	REPLACED no daemon gives up a user's update of other data, except for a later choice of an operator

type operator struct {
	recoveries int
	chosen     map[update.Epoch]*copyOf    // by the epoch that begins with it; nil: empty
	copies     map[evs.RingID][]*copyOf    // what each daemon had when it read a configuration
	commits    map[evs.RingID]update.Epoch // the data whose updates a configuration commits
}

// copyOf is the data of a daemon.
type copyOf struct {
	epoch  update.Epoch
	order  [][]byte
	stray  bool // it has begun with one voter, and the file has others
	single bool // it has only ever had one voter
}

func newOperator() operator {
	return operator{0, map[update.Epoch]*copyOf{}, map[evs.RingID][]*copyOf{}, map[evs.RingID]update.Epoch{}}
}

// knows stores the data of a daemon at the moment when it reads a configuration.
func (w *world) knows(d int, ring evs.RingID) {
	if w.forks != nil {
		return // there is no operator
	}
	m := w.daemons[d].replica
	if w.copies[ring] == nil {
		w.copies[ring] = make([]*copyOf, len(w.daemons))
	}
	if m.votes {
		c := &copyOf{epoch: m.epoch, order: slices.Clone(w.committed[m.epoch][:m.base()])}
		c.stray, c.single = m.voters().IsFirstAlone() && len(m.cfg.Voters) > 1, m.voters().IsFirstSingle()
		for p := m.base(); p < m.Len(); p++ {
			c.order = append(c.order, m.log.at(p))
		}
		w.copies[ring][d] = c
	}
}

// judgeRing judges that a configuration commits.
func (w *world) judgeRing(m *Machine) {
	if m.State() != StateStarted {
		return
	}
	if was := w.commits[m.ring]; was != 0 && was != m.epoch {
		w.fail("MIX: configuration %v commits updates of data %d and %d", m.ring, was, m.epoch)
	}
	if w.commits[m.ring] == 0 {
		w.judgeReplaced(m)
	}
	w.commits[m.ring] = m.epoch
}

// judgeReplaced judges the data that the members of a configuration have brought, when it begins to commit.
func (w *world) judgeReplaced(m *Machine) {
	order := slices.Clone(w.committed[m.epoch][:m.base()])
	order = slices.AppendSeq(order, m.log.from(m.base()))
	_, chosen := w.chosen[m.epoch]
	for d, c := range w.copies[m.ring] {
		if c == nil || c.epoch == m.epoch || chosen && c.epoch < m.epoch || c.stray {
			continue
		}
		if c.single && slices.Contains(m.decision.Quarantined, w.names[d]) {
			continue // DATA-26: the daemon keeps its log
		}
		for p, e := range c.order {
			if w.isOperation(e) && (p >= len(order) || string(order[p]) != string(e)) {
				w.fail("REPLACED: daemon %s gives up an update of data %d for data %d", w.names[d], c.epoch, m.epoch)
			}
		}
	}
}

// hasRivals reports whether some daemons have several data, and decide by precedence.
func (w *world) hasRivals(set uint8) bool {
	epochs := map[update.Epoch]bool{}
	for d := range w.daemons {
		m := w.daemons[d].replica
		if set&(1<<d) != 0 && m.votes {
			epochs[m.epoch] = true
		}
	}
	return len(epochs) > 1
}

// settleRivals requires that updates commit, if need be after a command. precedence_test.go judges the need.
func (w *world) settleRivals(c *conf) {
	d := bits.TrailingZeros8(c.members)
	m := w.daemons[d].replica
	w.settle(c, 20)
	for tries := 0; m.State() == StateWaiting && w.bad == ""; tries++ {
		if tries == 50 {
			return // none of the configured voters is here
		}
		w.recover(d)
		w.settle(c, 10)
	}
	w.mustCommit(c)
}

// stranded returns the members that have given up their logs for an operator's choice, which no member has brought.
// They do not count for their old data: see TestChoiceOutlastsItsDonor.
func (w *world) stranded(c *conf) (set uint8) {
	brought := slices.Collect(maps.Values(c.brought))
	for d := range c.brought { // heldBy leaves out a copy without updates of users
		brought = append(brought, w.daemons[d].replica.epoch)
	}
	for d := range c.brought {
		epoch := w.daemons[d].replica.boundTo
		_, chosen := w.chosen[epoch]
		if chosen && !slices.Contains(brought, epoch) {
			set |= 1 << d
		}
	}
	return set
}

// settleStranded requires that waiting replicas name the absent choice, and that updates commit after a new choice.
func (w *world) settleStranded(c *conf) {
	w.settle(c, 20)
	m := w.daemons[bits.TrailingZeros8(c.members)].replica
	why := m.WhyWaiting().String()
	if m.State() == StateWaiting && !strings.Contains(why, "has chosen the data of a daemon that is not connected") {
		w.fail("LIVE: the chosen data is absent, and the replicas say %q", why)
	}
	w.settleRivals(c)
}

// inherit starts the data that an operator has chosen. The updates in the copy of the chosen daemon count as committed.
// It is false for data that begins by itself.
func (w *world) inherit(next update.Epoch) bool {
	from, ok := w.chosen[next]
	if !ok {
		return false
	}
	w.recoveries++
	w.committed[next] = [][]byte{}
	if from == nil {
		return true
	}
	w.committed[next] = slices.Clip(from.order)
	old, j, same := w.judgeOf(from.epoch), w.judgeOf(next), 0
	for order := w.committed[from.epoch]; same < min(len(old.sums), len(from.order)) && string(order[same]) == string(from.order[same]); {
		same++
	}
	j.sums = slices.Clone(old.sums[:same])
	for o, p := range old.effects {
		if p < update.Position(same) {
			j.effects[o] = p
		}
	}
	for r, id := range maps.Clone(w.ids) {
		if r.epoch == from.epoch {
			w.ids[row{next, r.client}] = id
		}
	}
	return true
}

// propose sends what an operator wants.
func (w *world) propose(d int, fx *Effects) {
	w.noteLists(fx)
	for _, s := range fx.Sends {
		w.daemons[d].out = append(w.daemons[d].out, &sent{d, true, s.Payload})
	}
}

// recover lets an operator ask daemon d to begin new data.
func (w *world) recover(d int) {
	w.confs++ // so that the clock gives the name
	m, from := w.daemons[d].replica, w.r.IntN(len(w.daemons)+1)
	name := ""
	if from < len(w.daemons) {
		name = w.names[from]
	}
	var fx Effects
	if m.Recover(name, w.confs<<16, &fx) != nil {
		return
	}
	w.chosen[update.Epoch(w.confs<<16|1)] = nil
	if name != "" {
		w.chosen[update.Epoch(w.confs<<16|1)] = w.copies[m.ring][from]
	}
	w.logf("an operator lets data %d begin with the log of %q, at daemon %s", w.confs<<16|1, name, w.names[d])
	w.propose(d, &fx)
}

// disaster takes daemons away, some with their disks. Operators recover the data with the others, perhaps more than one
// operator. The lost daemons may come back.
func (w *world) disaster(d int) {
	set := uint8(w.r.IntN(1<<len(w.daemons))) | 1<<d
	for i := range w.daemons {
		if w.r.IntN(3) == 0 {
			if w.r.IntN(2) == 0 {
				w.daemons[i].disk = nil
			}
			w.crash(i)
		}
	}
	w.late, w.slow = 0, 0
	c := w.regroup(set)
	w.settle(c, 1+w.r.IntN(3))
	for range 1 + w.r.IntN(2) {
		w.recover(d)
		if w.r.IntN(2) == 0 {
			d = w.r.IntN(len(w.daemons))
		}
	}
	if w.r.IntN(4) == 0 {
		w.cut()
	}
	for range w.r.IntN(4) {
		w.settle(c, 1+w.r.IntN(2))
		w.update(w.r.IntN(len(w.daemons)))
	}
}

// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"math"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/lineage"
	"evensong/internal/proto/update"
)

// Disks lose data in ways that their daemons notice. All rules of the model still hold, and the judge demands that
//
//	EMPTY   no data begins by itself beside a damaged daemon
//	ALARM   no daemon reports a mismatch, and none keeps a copy of data that goes on and can be compared
//	FENCE   with rules 2, the tokens of a term exceed all that were given before its configuration

// disks is the state of the adversary that damages disks.
type disks struct {
	backups map[uint64][]backup // earlier contents of the disks, by ID and name
	few     bool                // there was a list with one voter: its disk can have the only copy
	damaged map[evs.RingID]bool // configurations with a damaged member
	repairs int

	lacksLineage bool // a snapshot has lost its lineage

	token  uint64                // the highest one so far
	floors map[evs.RingID]uint64 // and before each configuration

	forks *forks // nil: the daemons notice all damage
}

type backup struct {
	durable *DurableState
	number  uint64
	jump    uint64
}

func newDisks() disks {
	return disks{backups: map[uint64][]backup{}, damaged: map[evs.RingID]bool{}, floors: map[evs.RingID]uint64{}}
}

func (durable *DurableState) copyWith(h Health) *DurableState {
	clone := *durable
	clone.Health, clone.content = h, durable.clone()
	return &clone
}

func (w *world) diskOf(d int) uint64 { return w.daemons[d].id<<8 | uint64(d) }

func (w *world) backUp(d int) {
	dm := &w.daemons[d]
	w.backups[w.diskOf(d)] = append(w.backups[w.diskOf(d)], backup{dm.disk.copyWith(Sound), dm.number, dm.jump})
}

// earlier returns an earlier content of a disk, often a recent one. The caller restores it, so later ones are gone.
func (w *world) earlier(d int) (b backup, ok bool) {
	list := w.backups[w.diskOf(d)]
	if len(list) == 0 || !w.durable[d] || w.daemons[d].disk == nil {
		return b, false
	}
	k := len(list) - w.r.IntN(1+w.r.IntN(len(list)))
	w.backups[w.diskOf(d)] = list[:k]
	return list[k-1], true
}

// isSound reports whether all disks are sound, also those of daemons that are off.
func (w *world) isSound() bool {
	for d := range w.daemons {
		for _, disk := range []*DurableState{w.daemons[d].disk, w.others[d].disk} {
			if disk != nil && disk.Health != Sound {
				return false
			}
		}
	}
	return true
}

// damage restarts a daemon with a disk that has a fault.
func (w *world) damage(d int) {
	dm := &w.daemons[d]
	if !w.durable[d] || dm.disk == nil {
		return
	}
	switch w.r.IntN(5) {
	case 0: // a torn write, which the daemon has not reported
		dm.disk.Health = max(dm.disk.Health, Doubtful)
	case 1: // the ring number is lost
		if dm.disk.Health == Sound && !w.named {
			n := RingNumbers{Jump: dm.jump}.Repaired(dm.disk.LastTerm.Seq, 0) // the clock is no help
			dm.number, dm.jump = n.Highest, n.Jump
		}
	case 2:
		dm.disk = &DurableState{Health: Damaged}
	case 3: // only the snapshot is left, with the name of the last term
		dm.disk.cut(dm.disk.base())
		dm.disk.Committed, dm.disk.Health = dm.disk.base(), Damaged
		if dm.disk.log.length == 0 {
			dm.disk = &DurableState{Health: Damaged}
		}
	default:
		if b, ok := w.earlier(d); ok {
			dm.disk = b.durable.copyWith(Damaged)
		}
	}
	w.logf("the disk of %s is %v", w.names[d], dm.disk.Health)
	w.again(d, w.crash)
}

// loseTail lets a majority commit updates. Then one of its disks loses them, and its daemon meets others.
func (w *world) loseTail(d int) {
	c := w.regroup(1<<d | uint8(w.r.IntN(1<<len(w.daemons))))
	w.settle(c, 4)
	w.update(d)
	w.settle(c, 3)
	if w.few || w.recoveries > 0 || !w.isSound() {
		return
	}
	if b, ok := w.earlier(d); ok && b.durable.Epoch == w.daemons[d].disk.Epoch {
		w.daemons[d].disk = b.durable.copyWith(Doubtful)
		w.logf("the log of %s loses its end", w.names[d])
		w.again(d, w.crash)
	}
}

// withoutVolume starts all daemons once without their disks, and then with them again.
func (w *world) withoutVolume(d int) {
	if slices.Contains(w.durable, false) {
		return
	}
	volumes := make([]*DurableState, len(w.daemons))
	for range 2 {
		for i := range w.daemons {
			w.daemons[i].disk, volumes[i] = volumes[i], w.daemons[i].disk
			w.crash(i)
		}
		w.late, w.slow = 0, 0
		c := w.regroup(1<<len(w.daemons) - 1)
		w.settle(c, 4)
		w.update(d)
		w.settle(c, 3)
	}
}

// maybeStoreOldLogs sometimes gives the voters the disks that 0.1.0 has left. Their logs have rules 1, no entries for
// their terms, and tails of different lengths. Some seats have the ID zero.
func (w *world) maybeStoreOldLogs() {
	if w.forks != nil || w.named || slices.Contains(w.durable[:len(w.voters)], false) || w.r.IntN(3) != 0 {
		return
	}
	const epoch, committed = 2, 3
	list := List{Since: 1}
	for d, name := range w.voters {
		list.Voters = append(list.Voters, Voter{Name: name, ID: w.daemons[d].id})
	}
	entries := [][]byte{appendBegin(nil, epoch, list)}
	for range committed + 2 {
		w.updates++
		entries = append(entries, update.AppendLeave([]byte{byte(kindUpdate)}, update.Registration(w.updates)))
	}
	w.committed[epoch], w.lacksLineage = slices.Clone(entries[:committed]), true
	for d := range w.voters {
		disk := &DurableState{Epoch: epoch, LastTerm: evs.RingID{Seq: 1}, Committed: update.Position(w.r.IntN(committed + 1))}
		for _, e := range entries[:committed+w.r.IntN(3)] {
			disk.append(e)
		}
		w.daemons[d].disk, w.daemons[d].number = disk, 1
	}
}

// forgetLineage restarts a daemon with a snapshot as 0.1.0 has stored it.
func (w *world) forgetLineage(d int) {
	dm := &w.daemons[d]
	if dm.disk == nil || dm.disk.snapshot == nil {
		return
	}
	s := *dm.disk.snapshot
	s.Lineage = Lineage{}
	w.lacksLineage = true
	old := dm.disk.log
	dm.disk.content = contentOf(&s)
	for e := range old.from(s.At) {
		dm.disk.append(e)
	}
	w.again(d, w.crash)
}

// noteLists notes whether a replica proposes a single voter. Another one may read that much later.
func (w *world) noteLists(fx *Effects) {
	for _, s := range fx.Sends {
		if l, _, ok := parseList(s.Payload[1:max(len(s.Payload)-16, 2)]); ok && seats(l) < 2 {
			w.few = true
		}
	}
}

// judgeHealth judges a replica after an input.
func (w *world) judgeHealth(d int, fx *Effects) {
	dm := &w.daemons[d]
	m := dm.replica
	w.noteLists(fx)
	if m.health == Damaged && !m.state.isEnded() {
		w.damaged[m.ring] = true
	}
	if m.state.isDecided() && w.damaged[m.ring] && m.best.Length == 0 && !m.nextEpoch.IsRecovered() {
		w.fail("EMPTY: data begins in %v, beside a damaged daemon", m.ring)
	}
	w.few = w.few || (len(m.lists) > 0 && seats(m.voters()) < 2)
	if len(fx.Diverged) > 0 {
		w.fail("ALARM: daemon %s reports a mismatch with %v", w.names[d], fx.Diverged)
	}
}

// judgeChange judges a change before the disk of a daemon takes it.
func (w *world) judgeChange(d int, c *Change) {
	dm := &w.daemons[d]
	if dm.disk.Health == Damaged {
		w.repairs++
		if !c.Whole {
			w.fail("DISK: daemon %s continues a damaged log", w.names[d])
		}
	}
	if w.forks != nil {
		w.judgeTrace(d, c)
		return
	}
	if c.Uncompared && w.confs < lineage.MaxOrigins/2 {
		w.fail("ALARM: daemon %s keeps a copy of a log that it can compare", w.names[d])
	}
	if c.Replaces && c.Epoch == dm.disk.Epoch && !slices.ContainsFunc(dm.names, func(n update.Epoch) bool { return n != c.Epoch }) {
		w.fail("ALARM: daemon %s keeps a copy of data that goes on", w.names[d])
	}
}

// judgeToken judges the state after an entry.
func (w *world) judgeToken(entry []byte, s *data.State) {
	token := s.Epoch().Plus(s.At())
	if kind(entry[0]) == kindTerm && s.Rules() >= 2 {
		r := newReader(entry[17:])
		ring := r.ring()
		if token <= w.floors[ring] {
			w.fail("FENCE: %v begins with token %d, after %d", ring, token, w.floors[ring])
		}
	}
	w.token = max(w.token, token)
}

// TestRingNumberWithWrongClock: a replacement exceeds the log's term, and keeps view IDs in order within 32 bits.
func TestRingNumberWithWrongClock(t *testing.T) {
	const lastTerm = 100
	for _, year := range []int{1900, 1970, 2027, 2099, 9999} {
		got := replaceRingNumber(lastTerm, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC).Unix())
		if got < lastTerm+lostRings || got > math.MaxInt32 {
			t.Errorf("a clock in the year %d gives the ring number %d", year, got)
		}
	}
}

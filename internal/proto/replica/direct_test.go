// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// retransmit is the time after which the replicas of tests consider a datagram lost.
const retransmit = 25 * time.Millisecond

// datagrams is the network of the model for direct packets. It loses, delays and duplicates them.
type datagrams struct {
	ordered  uint8 // daemons whose rings acknowledge writes in the order, as large ones do
	inFlight [maxDaemons][]evs.Direct
	directs  int // packets that have arrived
	previews int // messages that replicas have seen before their delivery
	indexes  int // read indexes that the model has judged
}

// sendDirects puts the direct packets of daemon d on the network.
func (w *world) sendDirects(d int, directs []Direct) {
	members := w.daemons[d].replica.members
	for _, p := range directs {
		p.Sender = uint16(slices.Index(members, w.names[d]))
		for i, name := range members {
			if i == p.To || p.To == ToAll && i != int(p.Sender) {
				to := slices.Index(w.names, name)
				w.inFlight[to] = append(w.inFlight[to], p.Direct)
			}
		}
	}
}

// receiveDirects lets daemon d take the packets that are on their way to it.
func (w *world) receiveDirects(d int) {
	dm := &w.daemons[d]
	if dm.reading == nil || w.bad != "" || len(w.inFlight[d]) == 0 && !dm.replica.Reading() {
		return
	}
	var fx Effects
	w.inFlight[d] = slices.DeleteFunc(w.inFlight[d], func(p evs.Direct) bool {
		if w.r.IntN(4) > 0 {
			w.directs++
			dm.replica.HandleDirect(w.clock(d), p, &fx)
		}
		return w.r.IntN(4) > 0
	})
	dm.replica.HandleDelivered(uint64(dm.read), &fx)
	w.perform(d, &fx)
}

// preview shows a replica the Safe messages that its daemon has received, as package order does.
func (w *world) preview(d int) {
	dm := &w.daemons[d]
	forReads := w.distant && dm.replica.Reading()
	if len(dm.queue) > 0 || dm.reading != dm.c || (!dm.replica.WritesEarly() && !forReads) {
		return
	}
	for dm.previewed = max(dm.previewed, dm.pos); dm.previewed < dm.c.has[d]; dm.previewed++ {
		m := dm.c.log[dm.previewed]
		if m.safe && !dm.replica.HandleReceived(m.b) {
			break
		}
		w.previews++
	}
	if forReads {
		dm.replica.HandlePreviewed(uint64(dm.previewed))
	}
}

// askIndex asks for a read index at daemon d, which judgeIndex checks.
func (w *world) askIndex(d int) {
	epoch := w.daemons[d].replica.epoch
	w.asked = append(w.asked, asked{epoch, len(w.committed[epoch])})
	w.find(d, uint64(len(w.asked)-1))
}

func (w *world) judgeIndex(d int, f ReadIndexResult) {
	w.indexes++
	if a := w.asked[f.ID]; a.epoch == w.daemons[d].replica.epoch && f.Position < update.Position(a.least) {
		w.fail("DATA-2: the read index of daemon %s is %d, but a program has seen %d entries before",
			w.names[d], f.Position, a.least)
	}
}

// failDisk lets a daemon report a disk error, which its next write ends.
func (w *world) failDisk(d int) {
	if w.durable[d] {
		var fx Effects
		w.daemons[d].replica.HandleDiskError(DiskFull, &fx)
		w.perform(d, &fx)
	}
}

// directRing is a ring with FeatureDirect, whose first three members vote. All have written their logs.
func directRing(t *testing.T, members int) *ringOf {
	t.Helper()
	r := &ringOf{t: t, direct: true}
	var all []*Machine
	for i := range members {
		m := New(Config{Me: fmt.Sprintf("%c", 'a'+i), ID: uint64(i + 1), Voters: []string{"a", "b", "c"}, Durable: true}, nil)
		m.SetRetransmit(retransmit)
		all = append(all, m)
	}
	r.form(all...)
	for _, m := range all {
		r.order(m, r.write(m))
	}
	return r
}

// write reports that the whole log of a replica is on disk.
func (r *ringOf) write(m *Machine) *Effects {
	fx := new(Effects)
	m.HandleWritten(r.now(), m.version, m.Len(), fx)
	return fx
}

// tell passes the direct packets of a replica to one member, and returns the effects there.
func (r *ringOf) tell(from, to *Machine, fx *Effects) *Effects {
	out := new(Effects)
	for _, d := range fx.Directs {
		if d.To == ToAll || r.all[d.To] == to {
			d.Sender = uint16(slices.Index(r.all, from))
			to.HandleDirect(r.now(), d.Direct, out)
		}
	}
	to.HandleDelivered(0, out)
	return out
}

func wantSends(t *testing.T, when string, fx *Effects, ordered, direct int) {
	t.Helper()
	if len(fx.Sends) != ordered || len(fx.Directs) != direct {
		t.Fatalf("HOLDS: %s: %d ordered and %d direct messages, want %d and %d",
			when, len(fx.Sends), len(fx.Directs), ordered, direct)
	}
}

// TestDirectHolds: with early writes and direct holds, an update commits with its delivery. The order repairs losses.
func TestDirectHolds(t *testing.T) {
	r := directRing(t, 4)
	a, b, c, d := r.all[0], r.all[1], r.all[2], r.all[3]
	before := uint64(a.Len())
	for _, m := range r.all {
		m.HandleReceived(AppendUpdate(nil, []byte("x")))
	}
	wantSends(t, "a daemon without a vote", r.write(d), 0, 0)
	r.write(a)
	hold := r.write(b)
	wantSends(t, "a voter", hold, 0, 1)
	r.tell(b, a, hold)
	started(t, before, r.all...)
	r.update(a)
	started(t, before+1, a)
	started(t, before, b, c, d)

	r.update(a)
	wantSends(t, "the previous hold is not committed", r.write(b), 0, 0)
	r.write(a)
	for _, m := range []*Machine{a, b} {
		var fx Effects
		if m.Deadline() != r.now()+retransmit {
			t.Fatalf("HOLDS: %s repeats its hold at %v", m.cfg.Me, m.Deadline())
		}
		m.Advance(m.Deadline(), &fx)
		wantSends(t, "after a loss", &fx, 1, 0)
		r.order(m, &fx)
	}
	started(t, before+2, r.all...)
	if a.Deadline() != 0 {
		t.Errorf("an idle replica has the deadline %v", a.Deadline())
	}

	r = directRing(t, directMembers+1)
	r.update(r.all[0])
	wantSends(t, "a large ring", r.write(r.all[0]), 1, 0)
}

// TestDirectRead: a read asks as few voters as make a majority. After a loss it goes through the order.
func TestDirectRead(t *testing.T) {
	r := directRing(t, 4)
	a, b, d := r.all[0], r.all[1], r.all[3]
	ask := func(m *Machine, id uint64, voters int) *Effects {
		t.Helper()
		fx := new(Effects)
		m.ReadIndex(r.now(), id, 0, fx)
		wantSends(t, "a read", fx, 0, voters)
		return fx
	}
	answer := r.tell(a, b, ask(a, 1, 1))
	if got := r.tell(b, a, answer).ReadIndexes; !slices.Equal(got, []ReadIndexResult{{1, a.Len()}}) || a.Deadline() != 0 {
		t.Errorf("the read gets %v, and leaves the deadline %v", got, a.Deadline())
	}
	answer = r.tell(d, a, ask(d, 2, 2))
	r.tell(a, d, answer)
	if got := r.tell(a, d, answer).ReadIndexes; len(got) > 0 {
		t.Fatalf("DATA-2: the duplicate of one answer makes a majority: %v", got)
	}
	var late, out Effects
	d.Advance(d.Deadline(), &late)
	wantSends(t, "a late answer", &late, 1, 0)
	err := d.HandleMessage(r.now(), r.now(), "d", late.Sends[0].Payload, &out)
	if err != nil || len(out.ReadIndexes) != 1 || d.Reading() {
		t.Errorf("the ordered read gets %v, %v", out.ReadIndexes, err)
	}
}

// TestReadWithFullDisks: a read does not wait for updates that cannot commit. It includes an update that has committed
// elsewhere, by a direct hold that is lost here.
func TestReadWithFullDisks(t *testing.T) {
	r := directRing(t, 3)
	a, b, c := r.all[0], r.all[1], r.all[2]
	r.update(a)
	r.write(a)
	r.tell(b, a, r.write(b))
	committed := a.Committed()
	r.update(a)
	for _, m := range []*Machine{a, b} {
		r.failDisk(m, DiskFull)
	}
	if got := r.orderedIndex(c); got != committed {
		t.Errorf("DATA-2: the read index is %d, want %d", got, committed)
	}
}

// orderedIndex returns the read index of a replica that must ask through the order.
func (r *ringOf) orderedIndex(m *Machine) update.Position {
	r.t.Helper()
	var read, out Effects
	m.ReadIndex(r.now(), 1, 0, &read)
	if len(read.Sends) != 1 || read.Sends[0].Service != evs.Safe {
		r.t.Fatalf("DATA-2: the read sends %+v", read)
	}
	err := m.HandleMessage(r.now(), r.now(), m.cfg.Me, read.Sends[0].Payload, &out)
	if err != nil || len(out.ReadIndexes) != 1 {
		r.t.Fatalf("the read gets %v, %v", out.ReadIndexes, err)
	}
	return out.ReadIndexes[0].Position
}

// TestReadDuringRemoval: a list of voters cannot commit, because disks are full. A read does not wait for it. The read
// includes an update that the previous voters have committed elsewhere.
func TestReadDuringRemoval(t *testing.T) {
	for _, full := range []string{"bc", "c"} {
		r := directRing(t, 3)
		a, b, c := r.all[0], r.all[1], r.all[2]
		r.update(a)
		r.write(a)
		r.tell(b, a, r.write(b))
		want := a.Committed()
		removal := r.proposeRemoval(a, "b") // a would refuse once it knows of the full disks
		for _, name := range full {
			r.failDisk(r.all[name-'a'], DiskFull)
		}
		r.order(a, removal)
		if got := r.orderedIndex(c); got < want {
			t.Errorf("DATA-2: full disks %s: the read index is %d, and a has committed %d", full, got, want)
		} else if got > want {
			t.Errorf("LIVE: full disks %s: the read index is %d, and only %d can commit", full, got, want)
		}
	}
}

// TestReadBesideSilentVoter: after a late answer, reads ask further voters until the silent one answers again.
func TestReadBesideSilentVoter(t *testing.T) {
	r := directRing(t, 3)
	a, b, c := r.all[0], r.all[1], r.all[2]
	a.ReadIndex(r.now(), 1, 0, &Effects{})
	var late Effects
	a.Advance(a.Deadline(), &late)
	r.order(a, &late)
	for i, step := range []struct {
		asked   int
		answers *Machine
	}{{2, c}, {2, c}, {2, b}, {1, b}} {
		var fx Effects
		a.ReadIndex(r.now(), uint64(2+i), 0, &fx)
		wantSends(t, fmt.Sprint("read ", 2+i), &fx, 0, step.asked)
		if got := r.tell(step.answers, a, r.tell(a, step.answers, &fx)).ReadIndexes; len(got) != 1 {
			t.Fatalf("read %d gets %v", 2+i, got)
		}
	}
}

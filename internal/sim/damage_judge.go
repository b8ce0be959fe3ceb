// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/server/wal"
)

// Each put of a schedule with damage writes a key of its own. So the keys of a state show which updates it has.

const (
	ledgerSpace = "main"
	ledgerMap   = "orders"
)

// ledger has the puts, and the programs that follow them.
type ledger struct {
	puts      []put
	token     uint64 // the highest fencing token of an acknowledged put
	followers []*follower
	agreed    map[string]uint64 // the keys of all daemons at the end; nil: they do not agree
}

type put struct {
	at    *host
	floor uint64 // its token must be higher
	done  bool
}

func keyOf(put int) string { return fmt.Sprintf("order-%d.", put) }

func (d *damage) planLedger(end time.Duration) {
	w, r := d.w, d.w.disks
	w.replied = d.replied
	for range 60 {
		w.at(time.Duration(r.Int64N(int64(end))), func() { d.put(w.hosts[r.IntN(len(w.hosts))]) })
	}
	for i := range w.hosts {
		f := &follower{c: w.addClient("follower"+strconv.Itoa(i), i), keys: map[string]uint64{}}
		f.c.native, f.c.stray, f.c.data = &nativeState{}, i%2 == 0, f.frame
		f.c.loyal = !f.c.stray
		f.c.dialLater(time.Duration(r.Int64N(int64(700 * time.Millisecond))))
		d.followers = append(d.followers, f)
	}
}

// burst sends some puts to a daemon, within a time.
func (d *damage) burst(h *host, within time.Duration) {
	for range d.w.disks.IntN(8) {
		d.w.after(time.Duration(d.w.disks.Int64N(int64(within))), func() { d.put(h) })
	}
}

func (d *damage) put(h *host) {
	h.deliver()
	if h.node == nil || h.paused || d.w.over {
		return
	}
	n := len(d.puts)
	d.puts = append(d.puts, put{at: h, floor: d.token})
	r := datajson.Request{Do: datajson.DoPut, Space: ledgerSpace, Map: ledgerMap, Key: keyOf(n), Value: []byte("1")}
	h.sendJSON(node.Outside+uint64(n), &r)
}

// replied takes the answer to a put. DATA-7: its token is higher than those of all puts that had ended before it began.
func (d *damage) replied(r *dataserver.JSONReply) {
	a, err := datajson.ParseAnswer(r.Body)
	if err != nil || a.Outcome != datajson.Done {
		return
	}
	p := &d.puts[r.To-node.Outside]
	token := p.at.applier.epoch.Plus(a.Version)
	if token <= p.floor {
		d.w.complain("DATA-7", "a put at %s has the token %d, after %d", p.at.name, token, p.floor)
	}
	p.done, d.token = true, max(d.token, token)
}

// follower is a program that never forgets an update, as with a state machine. It begins again only when the identity
// of the data changes, by the rule of package replicated.
type follower struct {
	c               *client
	conn            *conn // on which it has opened its copy
	began, position uint64
	keys            map[string]uint64 // versions
}

func (f *follower) frame(t frame.NativeType, body []byte) (fault frame.NativeFault) {
	switch t {
	case frame.NativeData:
		var i frame.NativeDataInfo
		i, fault = frame.ParseNativeData(body)
		f.status(&i)
	case frame.NativeCopy:
		var part frame.NativeCopyPart
		part, fault = frame.ParseNativeCopy(body)
		if part.Epoch != f.began || f.conn == nil {
			break
		}
		for e := range part.Entries.All() {
			f.keys[string(e.Key)] = e.Version
		}
		f.position = max(f.position, part.Position)
		if part.Flags&frame.NativeCopyLast == 0 {
			f.c.push(frame.AppendNativeMore(nil, part.Copy))
		}
	case frame.NativeChange:
		var i frame.NativeChangeInfo
		i, fault = frame.ParseNativeChange(body)
		for c := range i.Changes.All() {
			f.keys[string(c.Key)], f.position = c.Position, max(f.position, c.Position)
		}
	default:
	}
	return fault
}

func (f *follower) status(i *frame.NativeDataInfo) {
	if i.Epoch > f.began || i.Epoch != 0 && i.Epoch != f.began && i.Flags&frame.NativeDataCommits != 0 {
		f.began, f.position, f.conn = i.Epoch, 0, nil
		clear(f.keys)
	}
	switch {
	case i.Epoch == 0 || i.Epoch != f.began:
		f.conn = nil
	case f.conn != f.c.conn:
		f.conn = f.c.conn
		f.c.push(frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{
			Copy: 1, Kind: uint8(update.Map), Epoch: f.began, Position: f.position, Space: []byte(ledgerSpace), Object: []byte(ledgerMap),
		}))
	}
}

// Counts in the summary.
const (
	recovered   = "damage beside torn writes, which needs an operator"
	lostKept    = "lost updates in a kept copy"
	lostDropped = "lost updates among the dropped ones"
)

// judge checks DATA-5 in a cluster that has settled.
func (d *damage) judge() {
	w := d.w
	if d.count == 0 {
		return
	}
	w.stats.Steps[damaged]++
	d.recover()
	w.runUntil(w.now + 8*w.ring.TokenTimeout) // the followers must get the data, too
	w.awaitAppliers()
	for _, h := range w.hosts {
		s := h.node.DataStatus()
		if !s.Commits {
			w.complain("DATA-5", "the data at %s needs an operator: %s", h.name, s.Text)
			return
		}
		if !bytes.Equal(snapshotOf(h), snapshotOf(w.hosts[0])) {
			w.complain("DATA-5", "%s and %s have different data, after %d and %d entries", h.name, w.hosts[0].name,
				h.applier.State().Index(), w.hosts[0].applier.State().Index())
			return
		}
	}
	d.agreed = keysOf(w.hosts[0].applier.State())
	for _, f := range d.followers {
		if f.c.state == clientOpen && !maps.Equal(f.keys, d.agreed) {
			w.complain("DATA-5", "%s has %d keys, which are not the %d of the daemons", f.c.user, len(f.keys), len(d.agreed))
		}
	}
}

// awaitAppliers runs until all daemons have applied all updates. They also make updates of their own, so their states
// are comparable only between two of those. It gives up early if the slowest applier makes no progress. It keeps
// waiting while a replica is in StateHolding, because a new epoch first waits for the read leases of the old one.
func (w *World) awaitAppliers() {
	patience := 4 * w.ring.TokenTimeout // one step of an applier takes at most two token timeouts
	isHolding := func(h *host) bool { return h.node != nil && replicaOf(h).State() == replica.StateHolding }
	applied, movedAt := leastApplied(w.hosts), w.now
	for end := w.now + healTime; w.now < min(end, movedAt+patience) && w.failure == nil && !isComplete(w.hosts...); {
		w.runUntil(w.now + w.ring.TokenTimeout/10)
		least := leastApplied(w.hosts)
		if least != applied || slices.ContainsFunc(w.hosts, isHolding) {
			applied, movedAt = least, w.now
		}
	}
}

// leastApplied returns how many entries the slowest daemon has applied.
func leastApplied(hosts []*host) update.Position {
	least := update.Position(math.MaxUint64)
	for _, h := range hosts {
		if h.node == nil || h.applier.State() == nil {
			return 0
		}
		least = min(least, h.applier.State().Index())
	}
	return least
}

// judgeLosses checks DATA-6. It also runs if the cluster has not settled or agreed, so that such a failure hides
// no lost update.
func (d *damage) judgeLosses() {
	w := d.w
	if d.count == 0 {
		return
	}
	keys := d.agreed
	if keys == nil {
		keys = keysAnywhere(w.hosts)
	}
	for n, p := range d.puts {
		switch key := keyOf(n); {
		case !p.done || keys[key] != 0:
		case !d.unnoticed:
			w.complain("DATA-6", "the acknowledged %s is lost, although the daemon could notice the damage", key)
		case slices.ContainsFunc(w.hosts, func(h *host) bool { return h.data.hasKept(key) }):
			w.stats.Steps[lostKept]++
		case slices.ContainsFunc(w.hosts, func(h *host) bool { return h.data.hasDropped(key) }):
			w.stats.Steps[lostDropped]++
		default:
			w.complain("DATA-6", "the acknowledged %s is on no disk", key)
		}
	}
}

// recover lets an operator choose the newest copy if torn writes and the damage together leave no sound majority.
func (d *damage) recover() {
	h := d.w.hosts[0]
	h.deliver()
	r := h.node.Replica()
	unsound := len(r.Unsound(replica.Doubtful)) + len(r.Unsound(replica.Damaged))
	noSoundMajority := len(r.Unsound(replica.Damaged)) > 0 && 2*unsound >= len(d.w.voters)
	if r.State() != replica.StateWaiting || !noSoundMajority && !d.isChoiceUnwritten(unsound) {
		return
	}
	if !d.chosen {
		d.chosenAt = d.w.now
	}
	d.chosen = true
	copies := r.Copies()
	newest := copies[slices.IndexFunc(copies, func(c replica.Copy) bool { return c.Newest })]
	if err := h.node.RecoverData(h.clock(), newest.Name, &h.fx); err != nil {
		d.w.complain("DATA-5", "an operator cannot choose the copy of %s: %v", newest.Name, err)
	}
	d.w.stats.Steps[recovered]++
	h.perform()
}

// isChoiceUnwritten reports whether voters have restarted before they could write an operator's choice, and leave no
// sound majority with it. The operator must repeat the choice then. That also holds if any such daemon keeps data
// which may have changed after the choice (DATA-19).
func (d *damage) isChoiceUnwritten(unsound int) bool {
	voters := d.w.hosts[:len(d.w.voters)]
	newest := update.Epoch(0)
	for _, h := range d.w.hosts {
		newest = max(newest, h.data.expected.written.epoch)
	}
	behind := 0
	for _, h := range voters {
		if h.data.expected.written.epoch < newest {
			behind++
		}
	}
	resists := func(h *host) bool {
		epoch := h.data.expected.written.epoch
		mayBeNewer := epoch != 0 && epoch < newest && h.data.expected.at > d.chosenAt-clearlyBefore
		return mayBeNewer && strings.Contains(h.node.DataStatus().Text, "changed different data")
	}
	lacksMajority := behind > 0 && 2*(behind+unsound) >= len(voters)
	return d.chosen && (lacksMajority || slices.ContainsFunc(d.w.hosts, resists))
}

func snapshotOf(h *host) []byte { return slices.Concat(h.applier.State().Snapshot()...) }

func keysOf(s *data.State) map[string]uint64 {
	keys := map[string]uint64{}
	s.Scan(ledgerSpace, ledgerMap, "", func(key, _ []byte, version uint64) bool {
		keys[string(key)] = version
		return true
	})
	return keys
}

// keysAnywhere returns the keys that at least one host has, in its state or in the log on its disk.
func keysAnywhere(hosts []*host) map[string]uint64 {
	keys := map[string]uint64{}
	for _, h := range hosts {
		maps.Copy(keys, h.data.files.keys())
		if h.node != nil && h.applier.State() != nil {
			maps.Copy(keys, keysOf(h.applier.State()))
		}
	}
	return keys
}

// keys returns the keys that the log in the files has. A damaged log has none.
func (f folder) keys() map[string]uint64 {
	stored, err := wal.Read(f)
	if err != nil || stored == nil {
		return nil
	}
	s, err := replica.Replay(stored)
	if err != nil {
		return nil
	}
	return keysOf(s)
}

// hasKept reports whether a copy of replaced data has a key.
func (d *dataDisk) hasKept(key string) bool {
	return slices.ContainsFunc(d.copies, func(files folder) bool { return files.keys()[key] != 0 })
}

// hasDropped reports whether a dropped update has a key.
func (d *dataDisk) hasDropped(key string) bool {
	list, _ := wal.ReadDropped(d.files) // with damage, the list has the intact items
	for _, item := range list {
		if slices.ContainsFunc(item.Updates(), func(u replica.Dropped) bool { return bytes.Contains(u.Update, []byte(key)) }) {
			return true
		}
	}
	return false
}

// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"time"

	"evensong/internal/proto/datajson"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// A read of the newest state waits for a read index, and then until the state has all entries before it. One read index
// serves all reads that wait when it is requested. Later reads wait for the next one.
//
// The gateway then answers quick reads at once. For other reads, senders take turns, so a flood delays only its sender.

const (
	// readBytes bounds the long answers that come at once. Advance sends the others, after the waiting updates.
	readBytes = 1 << 20
	// sweepTime is the least time between two searches for reads that have timed out.
	sweepTime = 50 * time.Millisecond
)

// read is a reader in a queue.
type read struct {
	reader
	load     load
	until    time.Duration   // zero: it waits as long as its connection lasts
	position update.Position // it must see all entries before it
	stale    bool            // any state answers it
}

// readQueue has the reads that wait. A read goes through the queues in this order.
type readQueue struct {
	waiting  queue[read] // until a read index is requested
	indexing queue[read] // until that request has its answer
	indexed  queue[read] // until the state has reached their positions
	// Reads that wait for their turn are in the lanes of their senders. No lane is empty.
	lanes map[sender]*queue[read]
	turns queue[sender] // each sender with a lane

	spent   int           // cost of the reads from lanes since Advance,
	spentAt time.Duration // and in the inputs of this time

	id     uint64 // identifies the request for a read index that is under way; zero: none
	lastID uint64
	retry  backoff

	timed   int           // reads with a time limit
	sweepAt time.Duration // no time limit ends much earlier
	untimed bool          // waiting may have a read without a time limit
}

// admitReader lets a read wait for its answer. A latest read has its position, and others have zero.
func (g *Gateway) admitReader(now time.Duration, r read, fx *Effects) {
	q := &g.reads
	g.count(r.load, 1)
	if r.until != 0 {
		if q.timed == 0 {
			q.sweepAt = r.until
		}
		q.timed++
	}
	if r.stale {
		g.dispatch(now, r, fx)
		g.answerReads(now, fx)
		return
	}
	if r.position != 0 {
		q.indexed.push(r)
		g.answerReads(now, fx)
		return
	}
	if len(q.waiting.items) == cap(q.waiting.items) { // before it grows
		q.waiting.deleteFunc(isOrphan)
	}
	q.waiting.push(r)
	q.untimed = q.untimed || r.until == 0
	g.requestReadIndex(now, fx)
}

// requestReadIndex asks which entries the waiting reads must see, unless such a request is under way. The READ of a
// program asks also while updates wait: the replica may still answer it, as when the disks are full.
func (g *Gateway) requestReadIndex(now time.Duration, fx *Effects) {
	q := &g.reads
	mayAsk := q.untimed || (g.status.Commits && g.state != nil)
	if q.id != 0 || q.waiting.len() == 0 || !mayAsk {
		return
	}
	q.lastID++
	q.id = q.lastID
	q.waiting, q.indexing = q.indexing, q.waiting
	q.untimed = false
	q.retry = backoff{}
	q.ask(now, fx)
}

// ask sends the request for a read index.
func (q *readQueue) ask(now time.Duration, fx *Effects) {
	fx.ReadIndexes = append(fx.ReadIndexes, q.id)
	q.retry.since = now
}

// HandleReadIndex takes the answer to one of Effects.ReadIndexes.
func (g *Gateway) HandleReadIndex(now time.Duration, id uint64, position update.Position, fx *Effects) {
	q := &g.reads
	if id != q.id {
		return
	}
	q.id = 0
	for q.indexing.len() > 0 {
		r := q.indexing.pop()
		r.position = position
		q.indexed.push(r)
	}
	g.answerReads(now, fx)
	g.requestReadIndex(now, fx)
}

// RepeatReads asks again after a new configuration or a disk error. A request may be lost with the last configuration.
func (g *Gateway) RepeatReads(now time.Duration, fx *Effects) {
	q := &g.reads
	q.reset()
	if g.status.Commits && q.id != 0 {
		q.retry = backoff{}
		q.ask(now, fx)
	}
	g.requestReadIndex(now, fx)
}

// reset forgets the positions of the reads. Entries before them may never commit, or belong to other data.
func (q *readQueue) reset() {
	var again queue[read]
	q.filterLanes(func(r read) bool {
		if !r.stale {
			again.push(r)
		}
		return !r.stale
	})
	q.indexed.moveTo(&again)
	for _, r := range again.all() {
		q.untimed = q.untimed || r.until == 0
	}
	q.waiting.moveTo(&again)
	q.waiting = again
}

// filterLanes removes the reads for which del returns true from all lanes.
func (q *readQueue) filterLanes(del func(read) bool) {
	q.turns.deleteFunc(func(s sender) bool {
		lane := q.lanes[s]
		lane.deleteFunc(del)
		if lane.len() == 0 {
			delete(q.lanes, s)
		}
		return lane.len() == 0
	})
}

// answerReads answers the reads whose positions the state has reached, as many as may come at once.
func (g *Gateway) answerReads(now time.Duration, fx *Effects) {
	q := &g.reads
	for q.indexed.len() > 0 && g.state != nil && q.indexed.all()[0].position <= g.state.Index() {
		g.dispatch(now, q.indexed.pop(), fx)
	}
	if now != q.spentAt {
		q.spent = 0
		q.spentAt = now
	}
	for q.turns.len() > 0 && q.spent < readBytes {
		s := q.turns.pop()
		lane := q.lanes[s]
		r := lane.pop()
		if lane.len() > 0 {
			q.turns.push(s)
		} else {
			delete(q.lanes, s)
		}
		q.spent += g.answerRead(now, &r, fx)
	}
}

// dispatch answers a quick read, and lets any other wait for its turn. The reads of a sender keep their order.
func (g *Gateway) dispatch(now time.Duration, r read, fx *Effects) {
	q := &g.reads
	s := r.load.sender
	mayPass := s == 0 || (q.lanes[s] == nil && g.senders[s] <= fewPending)
	if mayPass && r.isQuick(g) {
		g.answerRead(now, &r, fx)
		return
	}
	if q.lanes[s] == nil {
		q.lanes[s] = &queue[read]{}
		q.turns.push(s)
	}
	q.lanes[s].push(r)
}

func (g *Gateway) answerRead(now time.Duration, r *read, fx *Effects) (cost int) {
	g.count(r.load, -1)
	if r.until != 0 {
		g.reads.timed--
	}
	return r.read(g, now, fx)
}

// advanceReads ends the reads that have timed out, and repeats a request that has no answer.
func (g *Gateway) advanceReads(now time.Duration, fx *Effects) {
	q := &g.reads
	if q.timed > 0 && q.sweepAt <= now {
		g.sweepReads(now, fx)
	}
	if g.status.Commits && q.id != 0 && q.retry.expire(now) {
		q.ask(now, fx)
	}
}

func (g *Gateway) sweepReads(now time.Duration, fx *Effects) {
	q := &g.reads
	var next time.Duration
	endWith := func(f failure) func(read) bool {
		return func(r read) bool {
			if r.until == 0 || now < r.until {
				next = evs.Sooner(next, r.until)
				return false
			}
			q.timed--
			g.fail(r.reader, r.load, f, fx)
			return true
		}
	}
	q.filterLanes(endWith(failure{datajson.Busy, fmt.Sprintf("the read has waited for %v behind other large reads; "+
		"send fewer at a time, or use another daemon", patience)}))
	for _, list := range []*queue[read]{&q.indexed, &q.indexing, &q.waiting} {
		list.deleteFunc(endWith(g.timedOut()))
	}
	q.sweepAt = max(next, now+sweepTime)
	if q.id != 0 && q.indexing.len() == 0 { // the request may be lost, and no read needs it
		q.id = 0
		g.requestReadIndex(now, fx)
	}
}

// deadline is when Gateway.Advance must be called next; zero: never.
func (q *readQueue) deadline(commits bool) (at time.Duration) {
	if q.turns.len() > 0 {
		return 1 // at once
	}
	if q.timed > 0 {
		at = q.sweepAt
	}
	if commits && q.id != 0 {
		at = evs.Sooner(at, q.retry.due())
	}
	return at
}

// programRead is the READ of a program with copies. Its answer follows the changes that it must see. It has no time
// limit and no load, because MaxReads bounds those of a connection.
type programRead struct {
	m       *Machine
	conn    *connection
	request uint32
	began   time.Duration // see Input.Began
}

// takeRead takes a READ.
func (m *Machine) takeRead(conn *connection, in *Input, fx *Effects) {
	if conn.reads == MaxReads {
		m.reject(conn, frame.ErrRejectQuota, frame.NativeRead, in.Request,
			"too many reads of this session are waiting; wait for answers before you send more")
		return
	}
	conn.reads++
	m.gateway.admitReader(in.Now, read{reader: &programRead{m, conn, in.Request, in.Began}, position: in.Position}, fx)
}

func (*programRead) isQuick(*Gateway) bool { return true }

func (r *programRead) read(g *Gateway, _ time.Duration, _ *Effects) (cost int) {
	r.conn.reads--
	r.m.enqueue(r.conn, func(b []byte) []byte {
		ready := frame.NativeReadyInfo{Request: r.request, Position: g.state.At(), Clock: uint64(r.began)}
		return frame.AppendNativeReady(b, ready)
	})
	return 0
}

func (*programRead) fail(*Gateway, failure, *Effects) { panic("dataserver: a READ has timed out") }

// isOrphan reports whether a read belongs to a connection that has ended.
func isOrphan(r read) bool {
	p, ok := r.reader.(*programRead)
	return ok && p.conn.gone
}

// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"

	"evensong/internal/proto/buf"
)

// DefaultQueueBytes is a session's budget for bytes that wait for the client. HardFactor is the default number of
// budgets at which Push refuses. Between the two, the session is over its budget, and its owner applies the Policy.
const (
	DefaultQueueBytes = 8 << 20
	HardFactor        = 8
)

// A queue may keep buffers of up to pinFactor times its bytes, plus pinSlack. Beyond that, it copies bytes from
// sparsely used shared buffers to packed buffers.
const (
	pinFactor = 4
	pinSlack  = 2 * DefaultChunkBytes

	leastPacked = 4 << 10 // bytes in a packed buffer
)

// Limits are the limits of a queue. At a hard limit Push refuses, and the owner must close the session, because the
// client does not read.
type Limits struct {
	// Bytes is the budget. With more bytes the queue is Over. Zero means DefaultQueueBytes.
	Bytes int
	// HardBytes is the maximum of waiting bytes. Zero means eight times Bytes. It is at least Bytes. An empty queue
	// accepts a message of any size.
	HardBytes int
	// Messages is the maximum number of waiting messages, including a partly written one (MaxSessionMessages,
	// client-protocol 6). Zero means no limit. A negative value allows none, as 0 does in Spread: the first delivery
	// ends the session.
	Messages int
}

// Verdict is the result of Push.
type Verdict uint8

// The verdicts.
const (
	Queued          Verdict = iota
	TooManyBytes            // the hard limit in bytes; close with ReasonSlowBytes
	TooManyMessages         // the message limit; close with ReasonSlowMessages
)

// Reason returns why the session ends, or zero if it does not.
func (v Verdict) Reason() Reason {
	switch v {
	case TooManyBytes:
		return ReasonSlowBytes
	case TooManyMessages:
		return ReasonSlowMessages
	case Queued:
	}
	return Running
}

// seg is a range of bytes in one buffer, with a reference to it.
type seg struct {
	b        *buf.Buffer
	off, end int
	pin      int  // the buffer's part of pinned; the first of neighbors in one buffer has it, the others zero
	packed   bool // b was filled by compact
}

// uncounted marks a message in Queue.msgs that does not count for the limit.
const uncounted = 1 << 31

// A Queue holds the bytes that wait for one client, as references to buffers. It belongs to the owner of the arena.
// Another goroutine may read the bytes that Vec returned, until Written.
type Queue struct {
	pool   *buf.Pool
	limits Limits

	segs     []seg // segs[first:] wait
	first    int
	bytes    int    // waiting bytes
	high     int    // maximum of bytes so far
	wrote    uint64 // bytes written so far
	partial  bool   // the first message is partly written
	pinned   int    // memory of the buffers, each counted once
	inFlight int    // bytes that Vec returned, from the front; their segments do not change until Written
	flying   bool
	closed   bool

	msgs     []uint32 // remaining bytes of each message from firstMsg on, with the flag uncounted
	firstMsg int
	counted  int // messages without the flag

	packed    *buf.Buffer // the buffer that compact is filling
	compacted int         // do not compact up to this size, because the last attempt saved little
}

// NewQueue returns an empty queue. It takes packed buffers from p.
func NewQueue(p *buf.Pool, l Limits) *Queue {
	if l.Bytes == 0 {
		l.Bytes = DefaultQueueBytes
	}
	if l.HardBytes == 0 {
		l.HardBytes = HardFactor * l.Bytes
	}
	l.HardBytes = max(l.HardBytes, l.Bytes)
	return &Queue{pool: p, limits: l}
}

// Bytes returns the number of waiting bytes.
func (q *Queue) Bytes() int { return q.bytes }

// Over reports whether the waiting bytes exceed the budget.
func (q *Queue) Over() bool { return q.bytes > q.limits.Bytes }

// CaughtUp reports whether at most half of the budget waits. Then a session that was over its budget counts as fast
// again. The distance keeps a session near its budget from switching with every message.
func (q *Queue) CaughtUp() bool { return q.bytes <= q.limits.Bytes/2 }

// High returns the maximum number of bytes that have waited at once.
func (q *Queue) High() int { return q.high }

// Messages returns the number of waiting messages, including a partly written one.
func (q *Queue) Messages() int { return len(q.msgs) - q.firstMsg }

// Pinned returns the memory of the buffers that the queue refers to. A buffer counts in each queue that refers to it.
func (q *Queue) Pinned() int { return q.pinned }

// Wrote returns the number of bytes written so far.
func (q *Queue) Wrote() uint64 { return q.wrote }

// InFlight reports whether a writer has bytes: Vec was called, and Written was not.
func (q *Queue) InFlight() bool { return q.flying }

// Push queues one message. With any other verdict than Queued, the queue is unchanged.
func (q *Queue) Push(e Extent) Verdict {
	switch {
	case q.limits.Messages != 0 && q.counted >= max(q.limits.Messages, 0):
		return TooManyMessages
	case q.bytes > 0 && q.bytes+e.Len() > q.limits.HardBytes:
		return TooManyBytes
	}
	if e.Len() > 0 {
		q.counted++
		q.push(e, 0)
	}
	return Queued
}

// PushHandshake queues an answer of the handshake. It ignores the limits. Otherwise no client could connect with a
// limit of no messages.
func (q *Queue) PushHandshake(e Extent) {
	if e.Len() > 0 {
		q.push(e, uncounted)
	}
}

// push queues an extent as one message, with a flag or zero.
func (q *Queue) push(e Extent, flag uint32) {
	had := len(q.segs)
	q.add(e, flag)
	if len(q.segs) > had {
		q.maybeCompact()
	}
}

// add is push without compaction.
func (q *Queue) add(e Extent, flag uint32) {
	if q.closed {
		panic("session: push to a discarded queue")
	}
	n, a := e.Len(), e.a
	q.msgs = append(q.msgs, uint32(n)|flag)
	q.bytes += n
	q.high = max(q.high, q.bytes)
	q.refer(a.cur, a.off, false)
	if a.size > 0 {
		q.refer(a.data, len(a.data.Bytes)-a.size, false)
	}
}

// refer appends a segment with the bytes of b from off on, or extends the last one.
func (q *Queue) refer(b *buf.Buffer, off int, packed bool) {
	if n := len(q.segs); n > q.first && q.segs[n-1].b == b && q.segs[n-1].end == off {
		// Vec returned the bytes in flight as slices, so a longer segment does not change them.
		q.segs[n-1].end = len(b.Bytes)
		return
	}
	b.Retain()
	b.Charge()
	q.addSeg(seg{b: b, off: off, end: len(b.Bytes), packed: packed})
}

// addSeg appends a segment. The caller has counted its reference.
func (q *Queue) addSeg(s seg) {
	s.pin = 0
	if n := len(q.segs); n == q.first || q.segs[n-1].b != s.b {
		s.pin = cap(s.b.Bytes)
		q.pinned += s.pin
	}
	q.segs = append(q.segs, s)
}

// Vec appends the next bytes to write to dst, as at most limit slices for a vectored write. They do not change until
// Written. Call Written before the next Vec, even if nothing was written.
func (q *Queue) Vec(dst [][]byte, limit int) [][]byte { return q.VecUpTo(dst, limit, q.bytes) }

// VecUpTo is like Vec, but returns at most so many bytes.
func (q *Queue) VecUpTo(dst [][]byte, limit, bytes int) [][]byte {
	if q.flying {
		panic("session: Vec before Written")
	}
	for _, s := range q.segs[q.first:min(q.first+limit, len(q.segs))] {
		end := s.off + min(s.end-s.off, bytes-q.inFlight)
		dst = append(dst, s.b.Bytes[s.off:end:end])
		q.inFlight += end - s.off
		if q.inFlight == bytes {
			break
		}
	}
	q.flying = true
	return dst
}

// Written reports that the first n bytes of the last Vec were written. The queue releases them. The remaining bytes
// wait again.
func (q *Queue) Written(n int) {
	if !q.flying || n < 0 || n > q.inFlight {
		panic(fmt.Sprintf("session: %d bytes written of %d handed out", n, q.inFlight))
	}
	q.flying, q.inFlight = false, 0
	q.bytes -= n
	q.wrote += uint64(n)
	q.finishMessages(n)
	for n > 0 {
		s := &q.segs[q.first]
		k := min(n, s.end-s.off)
		s.off += k
		n -= k
		if s.off == s.end {
			q.popSeg()
		}
	}
	if q.closed {
		q.Discard()
		return
	}
	q.compacted = 0
	if q.packed != nil && !q.packed.Shared() {
		q.dropPacked() // no segment refers to it, and its memory would not be counted
	}
	switch {
	case q.bytes == 0:
		q.segs, q.first = keep(q.segs, idleSegs), 0
		q.msgs, q.firstMsg = keep(q.msgs, idleMsgs), 0
	default:
		q.shift()
		q.maybeCompact()
	}
}

// An empty queue keeps room for this many entries, about 4 KiB. It releases the rest. Otherwise each client that was
// slow once would keep its memory.
const (
	idleSegs = 72
	idleMsgs = 512
)

// keep empties s. It releases the memory if that has room for more than n entries.
func keep[T any](s []T, n int) []T {
	if cap(s) > n {
		return nil
	}
	return s[:0]
}

// finishMessages subtracts n written bytes from the first messages.
func (q *Queue) finishMessages(n int) {
	for n > 0 {
		msg := &q.msgs[q.firstMsg]
		left := int(*msg &^ uncounted)
		if n < left {
			*msg -= uint32(n)
			q.partial = true
			return
		}
		n -= left
		q.partial = false
		if *msg&uncounted == 0 {
			q.counted--
		}
		q.firstMsg++
	}
}

// popSeg removes the first segment. The next segment of the same buffer takes over its part of pinned.
func (q *Queue) popSeg() {
	s := &q.segs[q.first]
	if next := q.first + 1; next < len(q.segs) && q.segs[next].b == s.b {
		q.segs[next].pin = s.pin
	} else {
		q.pinned -= s.pin
	}
	s.b.Release()
	*s = seg{}
	q.first++
}

// shift moves the waiting entries to the front of their slices if most of the slice is free. So the slices do not grow.
func (q *Queue) shift() {
	if q.first > 16 && q.first > len(q.segs)/2 {
		n := copy(q.segs, q.segs[q.first:])
		clear(q.segs[n:])
		q.segs, q.first = q.segs[:n], 0
	}
	if q.firstMsg > 64 && q.firstMsg > len(q.msgs)/2 {
		n := copy(q.msgs, q.msgs[q.firstMsg:])
		q.msgs, q.firstMsg = q.msgs[:n], 0
	}
}

func (q *Queue) dropPacked() {
	if q.packed != nil {
		q.packed.Release()
		q.packed = nil
	}
}

// flightEnd returns the index of the first segment without bytes in flight, and the size of the earlier ones.
func (q *Queue) flightEnd() (end, bytes int) {
	for end = q.first; bytes < q.inFlight; end++ {
		bytes += q.segs[end].end - q.segs[end].off
	}
	return end, bytes
}

// Discard releases everything and closes the queue. Bytes in flight stay until Written.
func (q *Queue) Discard() {
	q.closed = true
	keep, flying := q.flightEnd()
	for _, s := range q.segs[keep:] {
		q.pinned -= s.pin
		s.b.Release()
	}
	clear(q.segs[keep:])
	q.segs = q.segs[:keep]
	q.bytes = flying
	q.dropPacked()
	if !q.flying {
		q.segs, q.first, q.msgs, q.firstMsg, q.counted = nil, 0, nil, 0, 0
	}
}

// maybeCompact limits the pinned memory. Otherwise a slow client that receives a small message from time to time would
// keep a buffer for each. It copies runs of segments that use less than a third of their shared buffer to packed
// buffers. Then shared buffers take at most three times the queue's bytes. Each byte is copied at most once. Segments
// in flight stay, because a writer reads them.
func (q *Queue) maybeCompact() {
	if q.pinned <= pinFactor*q.bytes+pinSlack || q.pinned <= q.compacted {
		return
	}
	at, _ := q.flightEnd()
	// The number of bytes to copy determines the size of the packed buffer.
	total := 0
	for i := at; i < len(q.segs); {
		j, bytes := q.run(i)
		if q.sparse(i, bytes) {
			total += bytes
		}
		i = j
	}
	if total > 0 {
		q.rewrite(at, total)
	}
	q.compacted = q.pinned + DefaultChunkBytes
}

// run returns the end and the size of the run of segments at i that are in one buffer.
func (q *Queue) run(i int) (end, bytes int) {
	for end = i; end < len(q.segs) && q.segs[end].b == q.segs[i].b; end++ {
		bytes += q.segs[end].end - q.segs[end].off
	}
	return end, bytes
}

// sparse reports whether to copy the run at i, which has this many bytes.
func (q *Queue) sparse(i, bytes int) bool {
	s := &q.segs[i]
	return !s.packed && bytes*3 < cap(s.b.Bytes)
}

// rewrite copies the sparse runs from at on, which have total bytes. The order stays. The number of segments does not
// grow, so rewrite overwrites them in place.
func (q *Queue) rewrite(at, total int) {
	old := q.segs[at:]
	for _, s := range old {
		q.pinned -= s.pin
	}
	q.segs = q.segs[:at]
	for i := 0; i < len(old); {
		first, j, bytes := old[i], i, 0
		for ; j < len(old) && old[j].b == first.b; j++ {
			bytes += old[j].end - old[j].off
		}
		if first.packed || bytes*3 >= cap(first.b.Bytes) {
			for ; i < j; i++ {
				q.addSeg(old[i])
			}
			continue
		}
		for ; i < j; i++ {
			s := old[i]
			q.pack(s.b.Bytes[s.off:s.end], total)
			total -= s.end - s.off
			s.b.Release()
		}
	}
	clear(old[len(q.segs)-at:])
}

// pack appends b to the queue in the packed buffer. total is the number of bytes that will follow, including b.
func (q *Queue) pack(b []byte, total int) {
	c := q.packed
	if c == nil || cap(c.Bytes)-len(c.Bytes) < len(b) {
		q.dropPacked()
		c = q.pool.Get(max(len(b), leastPacked, min(total, DefaultChunkBytes)))
		q.packed = c
	}
	off := len(c.Bytes)
	c.Bytes = append(c.Bytes, b...)
	q.refer(c, off, true)
}

// CheckInvariants checks what must hold between calls.
func (q *Queue) CheckInvariants() error {
	bytes, pinned, msgs, counted := 0, 0, 0, 0
	for i, s := range q.segs[q.first:] {
		if s.off >= s.end || s.end > len(s.b.Bytes) {
			return fmt.Errorf("session queue: segment %d is [%d,%d) of %d bytes", i, s.off, s.end, len(s.b.Bytes))
		}
		want := cap(s.b.Bytes)
		if i > 0 && q.segs[q.first+i-1].b == s.b {
			want = 0
		}
		if s.pin != want {
			return fmt.Errorf("session queue: segment %d pins %d, want %d", i, s.pin, want)
		}
		bytes += s.end - s.off
		pinned += s.pin
	}
	for _, m := range q.msgs[q.firstMsg:] {
		msgs += int(m &^ uncounted)
		if m&uncounted == 0 {
			counted++
		}
	}
	switch {
	case bytes != q.bytes || pinned != q.pinned:
		return fmt.Errorf("session queue: %d bytes pin %d, counted %d and %d", bytes, pinned, q.bytes, q.pinned)
	case !q.closed && (msgs != q.bytes || counted != q.counted):
		return fmt.Errorf("session queue: messages have %d of %d bytes; %d count, %d counted", msgs, q.bytes, counted, q.counted)
	case q.inFlight > q.bytes || q.inFlight > 0 && !q.flying:
		return fmt.Errorf("session queue: %d bytes in flight of %d", q.inFlight, q.bytes)
	case !q.flying && !q.closed && q.pinned > max(pinFactor*q.bytes+pinSlack, q.compacted):
		return fmt.Errorf("session queue: %d bytes pin %d", q.bytes, q.pinned)
	}
	return nil
}

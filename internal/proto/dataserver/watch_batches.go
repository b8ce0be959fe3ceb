// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"slices"

	"evensong/internal/proto/data"
)

// The first watcher of a feed that needs events reads a batch from the history. The daemon keeps recent batches, so the
// other watchers with that cursor get the same one, and then have the same cursor again.
//
// A stream holds the batches of a poll until it polls again. The daemon bounds the memory of all batches. For a large
// revision, or if that memory is full, a stream gets only a Span. The shell reserves memory for its events, and reads
// them in pieces.

// The bounds of batches are fractions of the memory for watchers. Batches take their memory in addition to it.
const (
	batchShare  = 256 // one batch
	recentShare = 16  // batches that the daemon keeps for other watchers
	heldShare   = 4   // all batches
)

const (
	batchCost = 192
	eventCost = 256
	// freeBytes of batches count as part of a stream. So small events need no span, whatever other streams hold.
	freeBytes = 2 << 10
	// workBytes is the size of the events that one unit of work reads: see data.ShortWork.
	workBytes = 64
)

// A Batch has the events of a feed in some whole revisions.
type Batch struct {
	Events []data.Event // they never change
	// Encoded is for the shell, which encodes the events once for all streams. The daemon does not touch it.
	Encoded []byte

	key     batchKey
	next    int64 // the cursor behind it
	isSpan  bool  // it only stands for its events
	cost    int
	holders int
}

type batchKey struct {
	feed  uint64
	first int64
	// isOldest says that the history begins with the revision first. Its events lack the previous keys then.
	isOldest bool
}

// A Span stands for the events of a watcher in some whole revisions. It can be empty. CallEvents reads it.
type Span struct {
	ID          SpanID
	First, Last int64

	watch *data.Watch
	store uint64
}

// A SpanID is equal only for spans with the same events.
type SpanID struct {
	batchKey
	next int64
}

// batches has the batches of all feeds.
type batches struct {
	recent      map[batchKey]*Batch
	order       []*Batch // the recent ones, the oldest first
	recentBytes int
	heldBytes   int // of the batches with holders, which include the recent ones
}

func (bs *batches) hold(b *Batch) {
	if b.holders == 0 {
		bs.heldBytes += b.cost
	}
	b.holders++
}

func (bs *batches) release(b *Batch) {
	b.holders--
	if b.holders == 0 {
		bs.heldBytes -= b.cost
	}
}

// keep adds a batch to the recent ones, and drops the oldest ones beyond a limit.
func (bs *batches) keep(b *Batch, limit int) {
	bs.hold(b)
	bs.recent[b.key] = b
	bs.order = append(bs.order, b)
	bs.recentBytes += b.cost
	for bs.recentBytes > limit {
		oldest := bs.order[0]
		bs.order[0] = nil
		bs.order = bs.order[1:]
		bs.recentBytes -= oldest.cost
		delete(bs.recent, oldest.key)
		bs.release(oldest)
	}
}

// extend moves the end of a recent batch over revisions without events. So a watcher that gets it late has the same
// cursor as those that were up to date. A span keeps its end, which is part of its ID. A batch that ends before
// head also keeps its end, because a second reading at the same cursor can be shorter.
func (bs *batches) extend(key batchKey, head, next int64) {
	b := bs.recent[key]
	if b != nil && !b.isSpan && b.next == head {
		b.next = next
	}
}

// isFull reports whether the added bytes would exceed the memory for batches.
func (ws *watchers) isFull(bytes int) bool { return ws.batches.heldBytes+bytes > ws.memory/heldShare }

// nextBatch returns the batch at the cursor of a watcher that is behind.
func (ws *watchers) nextBatch(st *data.Store, w *watcher) *Batch {
	f := w.feed
	key := batchKey{feed: f.number, first: w.next, isOldest: w.next == st.Compacted()}
	b := ws.batches.recent[key]
	if b != nil {
		return b
	}
	last := f.last
	if w.next < f.head { // it stops where the other watchers go on
		last = f.head - 1
	}
	b = ws.readBatch(st, &f.Watch, key, last)
	if len(b.Events) > 0 && w.stream.heldBytes+b.cost > freeBytes && ws.isFull(b.cost) {
		b = spanBatch(key, b.next)
	}
	if b.next > f.head {
		f.head = b.next
		f.newest = key
	}
	if f.count > 1 {
		ws.batches.keep(b, ws.memory/recentShare)
	}
	return b
}

func spanBatch(key batchKey, next int64) *Batch {
	return &Batch{key: key, next: next, isSpan: true, cost: batchCost}
}

// readBatch reads whole revisions, up to last at most. A revision that is too large for a batch is always a span of
// its own, so all watchers of the feed get the same span.
func (ws *watchers) readBatch(st *data.Store, watch *data.Watch, key batchKey, last int64) *Batch {
	most := ws.memory / batchShare
	work := most / workBytes
	ws.work -= work
	events, next := st.Events(watch, data.Moment{Revision: key.first}, last, &work)
	ws.work += work
	b := &Batch{key: key, next: next.Revision, cost: batchCost}
	cost := batchCost
	for i := 0; i < len(events) && events[i].Mod < b.next; i++ {
		cost += costOf(&events[i])
		endsRevision := i+1 == len(events) || events[i+1].Mod != events[i].Mod
		if cost > most {
			b.next = events[i].Mod
		} else if endsRevision {
			b.Events = events[:i+1]
			b.cost = cost
		}
	}
	if b.next == key.first {
		return spanBatch(key, key.first+1)
	}
	if len(b.Events) < len(events) {
		b.Events = append([]data.Event(nil), b.Events...) // frees the others
	}
	return b
}

// costOf returns the memory of an event and its encoding.
func costOf(e *data.Event) int {
	size := len(e.Key) + len(e.Value)
	if e.Previous != nil {
		size += len(e.Previous.Key) + len(e.Previous.Value)
	}
	return eventCost + 2*size
}

// readPieces answers the calls for the events of spans.
func (ws *watchers) readPieces(state *data.State, fx *Effects) {
	st := state.Store()
	for _, c := range ws.pieces {
		if c.Span.store != st.ID() || c.Next.Revision < st.Compacted() {
			fx.end(c, state, data.ErrCompacted)
			continue
		}
		work := ws.turnWork()
		c.Events, c.Next = st.Events(c.Span.watch, c.Next, c.Span.Last, &work)
		fx.end(c, state, nil)
	}
	ws.pieces = slices.Delete(ws.pieces, 0, len(ws.pieces))
}

// SPDX-License-Identifier: Apache-2.0

package order

import (
	"encoding/binary"
	"fmt"
	"slices"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// quantum is how many bytes a lane may send before the next one has its turn.
const quantum = 16 << 10

// minCut is the smallest fragment of a message. If a packet has less room left, the rest of it stays empty, or holds
// filler.
const minCut = packet.MaxFiller + 1 - packet.PieceHeaderSize

// streams is how many fragmented messages a daemon can send at the same time. Stream 0 is for whole ones.
const streams = 255

// ControlLane is the lane of the daemon's own messages. It goes before all others, and it alone is served while the
// group state is exchanged (GRP-14).
const ControlLane = 0

// UrgentLane gets the next turn when a message finds it empty. A flood in it takes turns like any other.
const UrgentLane = 1 << 63

// backlog holds accepted messages until the token arrives. Each session has a lane, so that a client that floods does
// not delay the others (GRP-17). The lanes take turns by bytes (deficit round robin). A message stays until its last
// fragment has a place in the order. If the configuration ends before, the backlog sends the whole message again (M-6).
type backlog struct {
	lanes   map[uint64]*lane
	control *lane
	active  []*lane // with messages, in turn; the control lane is not among them
	turn    int
	bytes   int // in all lanes
	count   int // messages in all lanes
	open    bool
	held    []*lane           // lanes that send nothing until release is called
	busy    [streams + 1]bool // streams in use
	ended   func(at seq.Num, index uint32, l *lane, service evs.Service, payload []byte)
	index   uint32 // messages that ended in the packet being filled
	at      seq.Num

	spare      [][]byte // large buffers of lanes that are empty, the last used last
	spareBytes int
}

// An empty lane keeps a buffer of at most idleLane bytes. Larger buffers go to the next lanes that need one, and at
// most maxSpare bytes of them are kept. Otherwise every client that has once sent much would keep that memory forever.
const (
	idleLane = 1 << 10
	maxSpare = 8 << 20
)

type lane struct {
	id      uint64
	buf     []byte // entries: service 1, length 4, payload
	head    int    // start of the first entry
	count   int
	sent    int   // bytes of the first entry's payload that are originated already
	stream  uint8 // of the first entry, if it is cut
	deficit int
	closing bool // remove when empty
	isHeld  bool
}

const entryHeader = 5

func newBacklog() *backlog {
	return &backlog{lanes: map[uint64]*lane{}, control: &lane{id: ControlLane}}
}

func (b *backlog) lane(id uint64) *lane {
	if id == ControlLane {
		return b.control
	}
	l := b.lanes[id]
	if l == nil {
		l = &lane{id: id}
		b.lanes[id] = l
	}
	return l
}

// begin opens an entry in a lane. The caller appends the payload to the returned buffer, and passes that to end.
func (b *backlog) begin(id uint64, service evs.Service) (*lane, []byte, int) {
	l := b.lane(id)
	if k := len(b.spare); l.buf == nil && k > 0 {
		l.buf, b.spare[k-1] = b.spare[k-1], nil
		b.spare = b.spare[:k-1]
		b.spareBytes -= cap(l.buf)
	}
	if l.head > 0 && (l.head == len(l.buf) || l.head > 1<<16 && l.head > len(l.buf)/2) {
		n := copy(l.buf, l.buf[l.head:])
		l.buf, l.head = l.buf[:n], 0
	}
	start := len(l.buf)
	return l, append(l.buf, byte(service), 0, 0, 0, 0), start
}

func (b *backlog) end(l *lane, buf []byte, start int) {
	n := len(buf) - start - entryHeader
	if n > packet.MaxMessage {
		panic(fmt.Sprintf("order: a message of %d bytes was submitted, a receiver takes %d", n, packet.MaxMessage))
	}
	binary.LittleEndian.PutUint32(buf[start+1:], uint32(n))
	if l.count == 0 && l != b.control {
		if b.turn >= len(b.active) {
			b.turn = 0
		}
		b.active = slices.Insert(b.active, b.turn, l)
		if l.id != UrgentLane { // it comes after all lanes that wait
			b.turn++
		}
		l.deficit = quantum
	}
	l.buf = buf
	l.count++
	b.count++
	b.bytes += n + entryHeader
}

// queued is the number of bytes that wait in a lane.
func (b *backlog) queued(id uint64) int {
	l := b.lanes[id]
	if l == nil {
		return 0
	}
	return len(l.buf) - l.head
}

// close removes a lane once it is empty.
func (b *backlog) close(id uint64) {
	if l := b.lanes[id]; l != nil {
		if l.count == 0 {
			delete(b.lanes, id)
		} else {
			l.closing = true
		}
	}
}

// hold stops a lane until release.
func (b *backlog) hold(id uint64) {
	if l := b.lane(id); !l.isHeld {
		l.isHeld = true
		b.held = append(b.held, l)
	}
}

// release lets all held lanes send, and reports whether there were any.
func (b *backlog) release() bool {
	held := b.held
	b.held = nil
	for _, l := range held {
		l.isHeld = false
	}
	return len(held) > 0
}

// restart forgets how much of cut messages was originated: the configuration has ended, they will go again, whole. The
// daemon's own messages are dropped: they were about the configuration that has ended.
func (b *backlog) restart() {
	c := b.control
	b.count -= c.count
	b.bytes -= len(c.buf) - c.head
	*c = lane{id: ControlLane, buf: c.buf[:0]}
	for _, l := range b.active {
		l.sent, l.stream = 0, 0
	}
	b.busy = [streams + 1]bool{}
}

// Pending implements ring.Source.
func (b *backlog) Pending() int {
	if !b.open {
		return b.control.count
	}
	return b.unheld()
}

// unheld returns the number of messages in the lanes that are not held.
func (b *backlog) unheld() int {
	n := b.count
	for _, l := range b.held {
		n -= l.count
	}
	return n
}

// Mean implements ring.Source. What of a message has been sent counts, too.
func (b *backlog) Mean() int { return b.bytes / max(b.count, 1) }

// Fill implements ring.Source.
func (b *backlog) Fill(at seq.Num, dst []byte, more bool) int {
	b.at, b.index = at, 0
	n := 0
	for b.control.count > 0 && b.put(b.control, dst, &n, more) {
	}
	if !b.open || b.control.count > 0 {
		return n
	}
	// idle counts consecutive lanes that could not send, because they are held, or lack a free stream or room.
	for idle := 0; len(b.active) > 0 && idle < len(b.active); {
		if b.turn >= len(b.active) {
			b.turn = 0
		}
		l := b.active[b.turn]
		if l.isHeld || !b.put(l, dst, &n, more) {
			if len(dst)-n < packet.PieceHeaderSize+minCut {
				break
			}
			idle++
			b.next(l)
			continue
		}
		idle = 0
		switch {
		case l.count == 0:
			b.active = append(b.active[:b.turn], b.active[b.turn+1:]...)
			if l.closing {
				delete(b.lanes, l.id)
			}
		case l.deficit <= 0:
			b.next(l)
		}
	}
	return n
}

func (b *backlog) next(l *lane) {
	l.deficit = min(l.deficit+quantum, quantum)
	b.turn++
}

// put writes the next piece of l's first message at dst[*n:] and reports whether it did.
func (b *backlog) put(l *lane, dst []byte, n *int, more bool) bool {
	e := l.buf[l.head:]
	service := evs.Service(e[0])
	length := int(binary.LittleEndian.Uint32(e[1:]))
	rest := e[entryHeader+l.sent : entryHeader+length]
	room := min(len(dst)-*n-packet.PieceHeaderSize, packet.MaxPiece)
	first := l.sent == 0
	p := packet.Piece{Service: service, First: first, Last: true, Stream: l.stream}
	if len(rest) <= room {
		b.write(dst, n, p, nil, rest)
		if b.ended != nil {
			b.ended(b.at, b.index, l, service, e[entryHeader:entryHeader+length])
		}
		b.index++
		b.drop(l, entryHeader+length, len(rest))
		return true
	}
	// The message does not fit: fragment it. This is not worth it in the last packet of the visit if a later packet can
	// hold the whole message.
	if room < minCut || first && !more && *n > 0 && len(rest) <= len(dst)-packet.PieceHeaderSize {
		return false
	}
	var total []byte
	if first {
		if l.stream = b.freeStream(); l.stream == 0 {
			return false
		}
		b.busy[l.stream] = true
		total = binary.LittleEndian.AppendUint32(nil, uint32(length))
	}
	p.Last, p.Stream = false, l.stream
	k := room - len(total)
	b.write(dst, n, p, total, rest[:k])
	l.sent += k
	l.deficit -= k
	return true
}

func (b *backlog) write(dst []byte, n *int, p packet.Piece, total, bytes []byte) {
	at := len(packet.AppendPieceHeader(dst[:*n], p, len(total)+len(bytes)))
	at += copy(dst[at:], total)
	at += copy(dst[at:], bytes)
	*n = at
}

func (b *backlog) drop(l *lane, entry, sent int) {
	if l.stream != 0 {
		b.busy[l.stream] = false
	}
	l.sent, l.stream = 0, 0
	l.head += entry
	l.count--
	l.deficit -= sent
	b.count--
	b.bytes -= entry
	if l.count == 0 {
		l.buf, l.head = l.buf[:0], 0
		if size := cap(l.buf); size > idleLane {
			if size <= 1<<20 && b.spareBytes+size <= maxSpare {
				b.spare = append(b.spare, l.buf)
				b.spareBytes += size
			}
			l.buf = nil
		}
	}
}

func (b *backlog) freeStream() uint8 {
	for i := 1; i <= streams; i++ {
		if !b.busy[i] {
			return uint8(i)
		}
	}
	return 0
}

// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// Message is one delivered message. Payload aliases buffers of the machine and is valid until its next input. Sender
// is an index into the members of the ring in which the message was sent, which is the last regular configuration.
type Message struct {
	Sender  int
	Seq     seq.Num
	Index   uint32
	Service evs.Service
	Payload []byte
	// ArrivedBy is a time at which the message of another member had already arrived. A Safe message can wait long
	// after that. The field has no meaning for the messages of this member.
	ArrivedBy time.Duration
	// BehindHole: an earlier message is missing at all members that stay together.
	BehindHole bool
	// Buffer has exactly the payload, if the message arrived in parts; else nil. Retain it to keep the payload.
	Buffer *buf.Buffer
}

// EventKind is the kind of an event.
type EventKind uint8

const (
	// Deliver is a message.
	Deliver EventKind = iota + 1
	// Configured is a new configuration, regular or transitional.
	Configured
)

// Event is something that happens at its place in the order. Messages are of the last regular configuration.
type Event struct {
	Kind    EventKind
	Message Message
	Conf    *evs.Configuration // Configured: the configuration, which must not be changed
}

// Store is a ring sequence number that must be on stable storage; HandleStored answers.
type Store struct {
	ID      uint64
	RingSeq uint64
}

// Effects is filled by inputs. The caller empties and reuses it.
type Effects struct {
	Sends   []packet.Send
	Events  []Event
	Directs []evs.Direct // from other members; their ring may not be installed yet
	Stores  []Store
	Trace   []evs.Trace
	Notes   []evs.Note
	Stopped bool // the leave is complete

	buffers []*buf.Buffer // of messages in Events; Reset releases them
}

// None reports whether nothing is to be done.
func (e *Effects) None() bool {
	return len(e.Sends)+len(e.Events)+len(e.Directs)+len(e.Stores)+len(e.Trace)+len(e.Notes) == 0 && !e.Stopped
}

// Reset empties e and keeps its memory.
func (e *Effects) Reset() {
	e.Sends, e.Events, e.Stores, e.Trace, e.Notes = e.Sends[:0], e.Events[:0], e.Stores[:0], e.Trace[:0], e.Notes[:0]
	e.Directs, e.Stopped = e.Directs[:0], false
	for _, b := range e.buffers {
		b.Release()
	}
	e.buffers = e.buffers[:0]
}

// Drop is a reason for ignoring something that came over the network.
type Drop uint8

// The reasons. Each has a counter.
const (
	DropPacket    Drop = iota + 1 // malformed, of another cluster or version, or corrupted
	DropOwn                       // my own packet came back
	DropForeign                   // data or token of a ring that is not mine
	DropBanned                    // packet of the old ring after the promise (recovery.md, step 8)
	DropDuplicate                 // data that was here already
	DropToken                     // token that is not the one expected (EVS-20)
	DropFragment                  // fragment of a message without a valid beginning
	DropWrapped                   // malformed packet inside a recovery message
	DropImpostor                  // body and header name different senders
	DropPartition                 // of a daemon beyond an operator's partition
	DropOlder                     // Join, probe or Commit token below evs.LowestLevel
	dropEnd
)

// Stats counts what happened since the start.
type Stats struct {
	Drops        [dropEnd]uint64
	Delivered    uint64
	Early        uint64 // Reliable messages delivered before a gap was closed
	Recovered    uint64 // old packets that recovery brought
	BehindHole   uint64 // messages delivered after a hole, in a transitional configuration
	Withheld     uint64 // messages left out there
	Obligations  uint64 // installs in which the obligation set was larger than the transitional set
	Installs     uint64
	Attempts     uint64
	Silences     uint64 // members that a roll call has excluded
	Rotations    uint64
	Retried      uint64 // retransmissions of packets and tokens
	TokenRepeats uint64 // of Retried: tokens
	Sent         uint64 // packets originated
	Received     uint64 // packets of others that were new here
	Packets      uint64 // packets whose messages are all delivered
}

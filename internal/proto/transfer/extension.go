// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"encoding/binary"
	"time"

	"evensong/internal/proto/binfmt"
)

// An extension is a message that travels as a chunk of no snapshot, with flagExtension. The first byte of the body is
// its kind. Members ignore unknown kinds and further bytes, so that later releases can add both.
type extension uint8

const (
	extFacts    extension = iota + 1 // precedes the status, and does not wait for the program's summary
	extLineage                       // a delegate's lineage at the start of the view
	extReport                        // the sender's queue
	extSnapshot                      // the State of a snapshot, before its chunks
	extFetch                         // the sender asks the donor for a snapshot
)

// maxQuantity bounds received sizes and times, so that their sums cannot overflow.
const maxQuantity = 1 << 60

// facts describe a member at the start of a view. Numbers without a size are varints.
//
//	| status 46 | flags 1 | views | origin | age | report | standing |
type facts struct {
	status       message // without the summary
	followsViews bool
	serving      bool // the member has had the group's state in its current session
	views        digest
	origin       digest
	primary      bool
	age          time.Duration
	report       report
	standing     standing
}

// A report describes the queue of a member. Numbers without a size are varints.
//
//	| flags 1 | budget | used | seen | busy | lag |
type report struct {
	stalled bool // the running callback has exceeded its time, or see hasOverflowed
	current bool // the member has the state that has won this view
	awaited bool // other members wait for one of the queued tasks
	loading bool // a snapshot is among the queued tasks
	unfit   bool // the last Save has failed, or a callback hangs before an awaited task

	waitsEarly bool // the member leaves space for answers; see refuseOlder for one that does not
	catchesUp  bool // the member has an allowance, so its callbacks may wait for members without one

	budgetBytes int64         // zero if the member has not reported
	usedBytes   int64         // the part of the budget that is in use, beyond the allowance
	seenBytes   int64         // the size of all updates of the view so far; later ones add to usedBytes
	busy        time.Duration // since the running callback began
	lag         time.Duration // since the running callback was queued
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func packBits(bits ...bool) (packed byte) {
	for i, set := range bits {
		if set {
			packed |= 1 << i
		}
	}
	return packed
}

func unpackBits(packed byte, bits ...*bool) {
	for i, bit := range bits {
		*bit = packed&(1<<i) != 0
	}
}

func quantity(r *binfmt.Reader) int64 { return int64(min(r.Uvarint(), maxQuantity)) }

func (p report) append(b []byte) []byte {
	b = append(b, packBits(p.stalled, p.current, p.awaited, p.loading, p.unfit, p.waitsEarly, p.catchesUp))
	b = appendNumbers(b, uint64(p.budgetBytes), uint64(p.usedBytes), uint64(p.seenBytes))
	return appendNumbers(b, uint64(p.busy), uint64(p.lag))
}

func parseReport(r *binfmt.Reader) (p report) {
	unpackBits(r.Byte(), &p.stalled, &p.current, &p.awaited, &p.loading, &p.unfit, &p.waitsEarly, &p.catchesUp)
	p.budgetBytes = quantity(r)
	p.usedBytes, p.seenBytes = quantity(r), quantity(r)
	p.busy, p.lag = time.Duration(quantity(r)), time.Duration(quantity(r))
	return p
}

func (f facts) append(b []byte) []byte {
	b = append(append(b, f.status.encode()...), packBits(f.followsViews, f.serving, f.primary))
	return f.standing.append(f.report.append(appendNumbers(b, uint64(f.views), uint64(f.origin), uint64(f.age))))
}

func parseFacts(r *binfmt.Reader) (f facts, ok bool) {
	f.status, ok = parse(r.Take(headerBytes))
	unpackBits(r.Byte(), &f.followsViews, &f.serving, &f.primary)
	f.views, f.origin = digest(r.Uvarint()), digest(r.Uvarint())
	f.age = time.Duration(quantity(r))
	f.report = parseReport(r)
	f.standing = parseStanding(r)
	return f, ok
}

// extended is a decoded extension. Only the field of its kind is set.
type extended struct {
	kind    extension
	facts   facts
	lineage lineage
	report  report
	state   State
}

func (e extended) message() message {
	b := []byte{byte(e.kind)}
	switch e.kind {
	case extFacts:
		b = e.facts.append(b)
	case extLineage:
		b = e.lineage.append(b)
	case extReport:
		b = e.report.append(b)
	case extSnapshot:
		b = e.state.standing.append(e.state.Append(b))
	case extFetch:
	}
	return message{kind: kindChunk, flags: flagExtension, body: b}
}

func parseExtension(body []byte) (e extended, ok bool) {
	r := binfmt.Reader{Rest: body}
	e.kind, ok = extension(r.Byte()), true
	switch e.kind {
	case extFacts:
		e.facts, ok = parseFacts(&r)
	case extLineage:
		e.lineage, ok = parseLineage(&r)
	case extReport:
		e.report = parseReport(&r)
	case extSnapshot:
		e.state, ok = parseState(&r)
	case extFetch:
	}
	r.Take(len(r.Rest))
	return e, ok && r.Done()
}

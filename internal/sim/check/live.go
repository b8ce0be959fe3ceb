// SPDX-License-Identifier: Apache-2.0

package check

import (
	"fmt"
	"slices"

	"evensong/internal/proto/evs"
)

// Fairness compares two histories, so it is not part of Check. It reads the At times of the records, in nanoseconds of
// one clock: virtual time, or the monotonic clock of one machine.

// Load has measurements of some sessions in one history: the number of messages sent and received, the time, and the
// latency from sender to receiver.
type Load struct {
	Sent, Received int
	Span           int64 // nanoseconds from the first to the last of these records
	P99            int64 // nanoseconds from TraceMulticast to TraceClientMsg of messages between these sessions
}

// Rate is messages sent and received per second.
func (l Load) Rate() float64 {
	if l.Span <= 0 {
		return 0
	}
	return float64(l.Sent+l.Received) / (float64(l.Span) / 1e9)
}

// MeasureLoad measures the sessions that of selects.
func MeasureLoad(h *History, of func(evs.SessionID) bool) Load {
	var l Load
	sent := map[uint64]int64{}
	first, last := int64(-1), int64(-1)
	for pass := range 2 { // a message's receipts may precede its multicast in the list
		var took []int64
		for i := range h.Records {
			t := &h.Records[i]
			if t.Kind != evs.TraceMulticast && t.Kind != evs.TraceClientMsg || !of(t.Session) {
				continue
			}
			switch {
			case pass == 0 && t.Kind == evs.TraceMulticast:
				sent[t.Digest] = t.At
				l.Sent++
			case pass == 1 && t.Kind == evs.TraceClientMsg:
				l.Received++
				if at, ok := sent[t.Digest]; ok {
					took = append(took, t.At-at)
				}
			}
			if first < 0 || t.At < first {
				first = t.At
			}
			last = max(last, t.At)
		}
		if len(took) > 0 {
			slices.Sort(took)
			l.P99 = took[(len(took)*99-1)/100]
		}
	}
	l.Span = last - first
	return l
}

// The bounds of GRP-17: the performance that sessions next to an ill-behaved one must keep.
const (
	fairRate    = 0.9 // of their rate without it
	fairLatency = 2   // times their p99 latency without it
)

// Fairness is GRP-17. It compares the well-behaved sessions (selected by of) in two runs: with an ill-behaved session
// on their daemon, and without it. share is their fair part of the capacity in the run with it. It is 1 if the
// ill-behaved session takes no capacity (it does not read, or only opens and closes).
func Fairness(without, with *History, of func(evs.SessionID) bool, share float64) []Violation {
	a, b := MeasureLoad(without, of), MeasureLoad(with, of)
	var out []Violation
	if a.Received == 0 {
		return []Violation{{Rule: "GRP-17", Text: "the run without the ill-behaved session has no messages to compare with"}}
	}
	if want := a.Rate() * share * fairRate; b.Rate() < want {
		out = append(out, Violation{Rule: "GRP-17", Text: fmt.Sprintf("the other sessions reach %.0f messages/s; they must keep %.0f", b.Rate(), want)})
	}
	if b.P99 > fairLatency*a.P99 {
		out = append(out, Violation{Rule: "GRP-17", Text: fmt.Sprintf("the p99 latency of the other sessions grows from %d to %d ns", a.P99, b.P99)})
	}
	return out
}

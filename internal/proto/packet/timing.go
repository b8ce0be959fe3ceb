// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"
	"slices"
	"time"
)

// A Stamp is a reading of a daemon's clock in microseconds. It wraps around after 71 minutes.
type Stamp uint32

// StampOf returns the stamp of a time. For a duration, it returns the difference between two stamps.
func StampOf(t time.Duration) Stamp { return Stamp(t / time.Microsecond) }

// Age returns the time from s until now. It is negative if s is later.
func (s Stamp) Age(now time.Duration) time.Duration {
	return time.Duration(int32(StampOf(now)-s)) * time.Microsecond
}

// An Echo returns the last stamp of a daemon, plus the time since that stamp arrived. At that daemon, the age of the
// echo is one round trip.
type Echo struct {
	Proc  uint8 // index of the daemon in the Join
	Stamp Stamp
}

// EchoBytes is the length of an Echo.
const EchoBytes = 5

// BriefEchoes is the usual number of echoes in a brief Join, so that the Join of 128 daemons fits a BaseDatagram.
const BriefEchoes = 13

// Timing has the fields of a Join that measure round trips, and report them.
//
//	+0 flags 1 · sent 4 · longest, µs 4 · next, µs 4 · number of echoes 1
//	+14 echoes: proc 1 · stamp 4
//	    late ⌈n/8⌉, only with flag 4
//
// Flag 1 is Stalled, flag 2 is Slow, flag 8 is Chosen, and flag 16 is NoGroups. The three highest bits select the
// Stretch from stretches.
type Timing struct {
	Stalled bool          // the sender has run late, so its echoes may include a wait for the CPU
	Slow    bool          // the sender stays out because its own program slows it
	Chosen  bool          // an operator has chosen the sender's timers; Longest and Next then cover all living daemons
	Sent    Stamp         // by the sender's clock
	Longest time.Duration // the longest round trip for which the sender's timers allow
	Next    time.Duration // the same for the path to its successor in the ring
	Echoes  []Echo        // fewer than MaxProcs
	Late    Bits          // daemons to which the sender's path is late, as indices into the Join; nil: none

	// These fields are zero for a receiver that has sent nothing to the sender.
	NoGroups bool  // the sender's clients use neither groups nor messages
	Stretch  uint8 // the factor of the sender's intervals, a result of StretchUpTo; a factor of 1 is read as zero
}

// MaxStretch is the greatest Timing.Stretch.
const MaxStretch = 16

var stretches = [8]uint8{0, 2, 3, 4, 6, 8, 12, MaxStretch}

// StretchUpTo returns the greatest factor up to n that a packet can carry, and at least 1.
func StretchUpTo(n int) uint8 {
	factor := uint8(1)
	for _, f := range stretches[1:] {
		if int(f) <= n {
			factor = f
		}
	}
	return factor
}

// The flags of a Timing.
const (
	timingStalled  = 1
	timingSlow     = 2
	timingLate     = 4
	timingChosen   = 8
	timingNoGroups = 16
	stretchShift   = 5
)

func appendTiming(b []byte, t *Timing) []byte {
	le := binary.LittleEndian
	flags := byte(max(slices.Index(stretches[:], t.Stretch), 0)) << stretchShift
	if t.NoGroups {
		flags |= timingNoGroups
	}
	if t.Stalled {
		flags |= timingStalled
	}
	if t.Slow {
		flags |= timingSlow
	}
	if t.Chosen {
		flags |= timingChosen
	}
	if t.Late != nil {
		flags |= timingLate
	}
	b = le.AppendUint32(append(b, flags), uint32(t.Sent))
	b = le.AppendUint32(b, uint32(t.Longest/time.Microsecond))
	b = le.AppendUint32(b, uint32(t.Next/time.Microsecond))
	b = append(b, byte(len(t.Echoes)))
	for _, e := range t.Echoes {
		b = le.AppendUint32(append(b, e.Proc), uint32(e.Stamp))
	}
	return append(b, t.Late...)
}

// timing reads the Timing of a Join that names n daemons. It appends to t.Echoes.
func (r *reader) timing(t *Timing, n int) {
	flags := r.u8()
	t.NoGroups = flags&timingNoGroups != 0
	t.Stretch = stretches[flags>>stretchShift]
	t.Stalled = flags&timingStalled != 0
	t.Slow = flags&timingSlow != 0
	t.Chosen = flags&timingChosen != 0
	t.Sent = Stamp(r.u32())
	t.Longest = time.Duration(r.u32()) * time.Microsecond
	t.Next = time.Duration(r.u32()) * time.Microsecond
	for range r.u8() {
		e := Echo{r.u8(), Stamp(r.u32())}
		if r.bad || int(e.Proc) >= n {
			r.bad = true
			return
		}
		t.Echoes = append(t.Echoes, e)
	}
	if flags&timingLate != 0 {
		t.Late = r.bytes((n + 7) / 8)
	}
}

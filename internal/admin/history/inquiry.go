// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// History holds the recorded events of a daemon, oldest first.
type History struct {
	Daemon string
	Events []Event
}

const (
	// near is the longest time between events of one cause.
	near = 3 * time.Second
	// soon is how long daemons need to find each other: a ring sends probes every 200 ms. If it takes longer, something
	// else kept them apart.
	soon = 300 * time.Millisecond
	// nap is the longest time by which a daemon underestimates a stall.
	nap = time.Second
	// skew is the error of clocks that were compared.
	skew = 50 * time.Millisecond
	// round is how long the token of an idle ring needs to come round.
	round = 75 * time.Millisecond
	// rest is how long ago a daemon can have had the token while the ring works.
	rest = round + 25*time.Millisecond
)

// inquiry is the evidence about one change: the histories of all daemons that answered, with times adjusted to one
// clock.
type inquiry struct {
	hs     []History // with the time of each daemon's clock
	me     string    // the daemon that has recorded the change
	change *Event
	of     map[string][]Event
	ring   string // the ring of me that ended with the change; empty: none, or not known
}

// newInquiry expects the history of daemon in hs.
func newInquiry(hs []History, daemon string, change *Event) *inquiry {
	j := &inquiry{hs: hs, me: daemon, change: change, of: map[string][]Event{}}
	for _, h := range hs {
		if h.Daemon == daemon {
			j.of[daemon] = h.Events
		}
	}
	for _, h := range hs {
		if h.Daemon != daemon {
			j.of[h.Daemon] = shift(h.Events, ahead(h.Events, j.of[daemon], change.Time))
		}
	}
	for _, e := range j.of[daemon] {
		switch {
		case e.ID >= change.ID:
			return j
		case e.Kind == Start:
			j.ring = ""
		case e.Kind == Membership:
			j.ring = e.Ring
		}
	}
	return j
}

// ahead returns the difference between the clocks of a daemon and of this one, by the changes near a time that both
// have recorded. All daemons see a change within milliseconds, except one whose process is paused. So the median of
// three counts.
func ahead(there, here []Event, at time.Time) time.Duration {
	type pair struct{ away, ahead time.Duration }
	times := map[string]time.Time{}
	for _, e := range here {
		if e.Kind == Membership {
			times[e.Ring] = e.Time
		}
	}
	var pairs []pair
	for _, e := range there {
		if t, ok := times[e.Ring]; ok && e.Kind == Membership {
			pairs = append(pairs, pair{t.Sub(at).Abs(), e.Time.Sub(t)})
		}
	}
	if len(pairs) == 0 {
		return 0
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return int(a.away - b.away) })
	pairs = pairs[:min(len(pairs), 3)]
	slices.SortStableFunc(pairs, func(a, b pair) int { return int(a.ahead - b.ahead) })
	return pairs[len(pairs)/2].ahead
}

// shift returns the events with earlier times.
func shift(list []Event, by time.Duration) []Event {
	list = slices.Clone(list)
	for i := range list {
		list[i].Time = list[i].Time.Add(-by)
		if !list[i].Token.IsZero() {
			list[i].Token = list[i].Token.Add(-by)
		}
	}
	return list
}

// find returns the matching events of a daemon between two times.
func (j *inquiry) find(daemon string, from, to time.Time, match func(*Event) bool) (out []Record) {
	for i := range j.of[daemon] {
		if e := &j.of[daemon][i]; !e.Time.Before(from) && !e.Time.After(to) && match(e) {
			out = append(out, Record{daemon, *e})
		}
	}
	return out
}

// stay returns the events that a daemon recorded from the beginning of the ring that ended until it formed another one
// or started again. next is that event; nil if there is none. It needs no comparison of clocks.
func (j *inquiry) stay(daemon string) (list []Event, next *Event) {
	all := j.of[daemon]
	i := slices.IndexFunc(all, func(e Event) bool { return e.Kind == Membership && e.Ring == j.ring })
	if i < 0 {
		return nil, nil
	}
	for k := i + 1; k < len(all); k++ {
		if all[k].Kind == Membership || all[k].Kind == Start {
			return all[i:k], &all[k]
		}
	}
	return all[i:], nil
}

// faults returns the events in which daemons noticed a fault of the ring, the first one first.
func (j *inquiry) faults() (out []Record) {
	for daemon, list := range j.of {
		for _, e := range list {
			if e.Kind == RingLeft && e.Ring == j.ring {
				out = append(out, Record{daemon, e})
			}
		}
	}
	slices.SortFunc(out, byTime)
	return out
}

func byTime(a, b Record) int {
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Daemon, b.Daemon), cmp.Compare(a.ID, b.ID))
}

// lost is the time when a daemon other than but noticed a fault of the ring, or of the change if none did.
func (j *inquiry) lost(but string) time.Time {
	for _, e := range j.faults() {
		if e.Daemon != but && e.Time.Before(j.change.Time) {
			return e.Time
		}
	}
	return j.change.Time
}

// members are the daemons of the ring that ended, in ring order; nil if the history does not reach back to it.
func (j *inquiry) members() []string {
	for _, e := range j.of[j.me] {
		if e.Kind == Membership && e.Ring == j.ring {
			return e.Members
		}
	}
	return nil
}

// worked reports whether a daemon passed the token on as usual until a time. The next daemon in the ring knows when the
// token came. If that one does not answer, or held the token, the token can have come one round earlier.
func (j *inquiry) worked(peer string, until time.Time) bool {
	members := j.members()
	if len(members) == 0 {
		return false
	}
	next, from := members[(slices.Index(members, peer)+1)%len(members)], until.Add(-rest)
	_, left := j.stay(next)
	isNext := left != nil
	if !isNext {
		next, left = j.me, j.change
	}
	if left.Held || !isNext {
		from = from.Add(round)
	}
	waited := j.find(next, left.Token.Add(-skew), left.Token.Add(skew), func(e *Event) bool { return e.Kind == Stall })
	return !left.Token.Before(from) && len(waited) == 0
}

// commands are the successful commands of a kind that a daemon got shortly before the change.
func (j *inquiry) commands(daemon, name string) []Record {
	return j.find(daemon, j.change.Time.Add(-near), j.change.Time.Add(skew), func(e *Event) bool { return isCommand(e, name) })
}

// isCommand reports whether e is a successful command of a kind.
func isCommand(e *Event, name string) bool {
	rest, ok := strings.CutPrefix(e.Command, name)
	return e.Kind == Operator && e.Result == "done" && ok && (rest == "" || rest[0] == ' ' || rest[0] == '/')
}

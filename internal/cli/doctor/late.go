// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/server/transport"
)

// lateDaemons returns the daemons that stay out because they answer late, each with its longest reported round trip.
func lateDaemons(daemons []Daemon) map[string]time.Duration {
	late := map[string]time.Duration{}
	for _, d := range daemons {
		if d.status == nil {
			continue
		}
		for _, name := range d.status.Late {
			trip := d.status.RoundTrips[name]
			if name == d.Name {
				trip = d.status.LongestRoundTrip()
			}
			late[name] = max(late[name], time.Duration(trip))
		}
	}
	return late
}

// judgeLate reports each late daemon once.
func judgeLate(daemons []Daemon) (out []Finding) {
	late := lateDaemons(daemons)
	for _, name := range slices.Sorted(maps.Keys(late)) {
		text := history.LateText
		if trip := late[name].Round(time.Millisecond); trip > 0 {
			text += fmt.Sprintf(". A round trip takes %v", trip)
		}
		out = append(out, Finding{Daemon: name, Text: text, Next: history.LateAdvice(name)})
	}
	return out
}

// markLate gives the verdict Late to the paths of late daemons, unless they have another fault. judgeLate has the
// advice.
func markLate(lines []Line, byName map[string]*Daemon, late map[string]time.Duration) {
	for i := range lines {
		l := &lines[i]
		_, isFromLate := late[l.From]
		_, isToLate := late[l.To]
		if !isFromLate && !isToLate {
			continue
		}
		lacksOnlySize := l.Verdict == Unknown && l.Lost < l.Sent
		if l.Verdict == OK || lacksOnlySize || hasTimedOut(l, byName[l.From]) {
			l.find(Late, cause{})
		}
	}
}

// hasTimedOut reports whether no ping on a path got its answer in time, although the other daemon's datagrams arrive.
func hasTimedOut(l *Line, from *Daemon) bool {
	p := pathTo(from, l.To)
	if p == nil || p.Name != "" {
		return false
	}
	hasOtherFault := p.Ignored != "" || hasNoStream(p) || (p.Fault != "" && p.Fault != transport.FaultPort)
	return p.Heard && !hasOtherFault
}

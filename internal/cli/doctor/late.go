// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"evensong/internal/server/transport"
)

// lateDaemons returns the daemons that stay out because they answer late.
func lateDaemons(daemons []Daemon) map[string]bool {
	late := map[string]bool{}
	for _, d := range daemons {
		if d.status != nil {
			for _, name := range d.status.Late {
				late[name] = true
			}
		}
	}
	return late
}

// markLate gives the verdict Late to the paths of late daemons, unless they have another fault. JudgeHosts has
// the advice.
func markLate(lines []Line, byName map[string]*Daemon, late map[string]bool) {
	for i := range lines {
		l := &lines[i]
		if !late[l.From] && !late[l.To] {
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

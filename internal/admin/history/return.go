// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"time"
)

// returnDelay is how long before a merge a daemon may have decided to return.
const returnDelay = 10 * time.Second

// withReturn adds to a finding why a daemon that stayed out has returned. Only that daemon records the reason, which
// is either its recovery or the need of the others. left is the change with which the two daemons parted, or nil.
func (j *inquiry) withReturn(peer string, left *Event, f Finding) Finding {
	from := j.change.Time.Add(-returnDelay)
	if left != nil && left.Time.After(from) {
		from = left.Time
	}
	isReturn := func(e *Event) bool {
		// A daemon with a late link records its return after the merge, and one with a busy program before it.
		isInTime := e.Kind == Late || e.Time.Before(j.change.Time.Add(skew))
		return e.Over && isInTime && slices.Contains([]Kind{Flapping, Lossy, Late}, e.Kind)
	}
	for _, name := range []string{peer, j.me} {
		list := j.find(name, from, j.change.Time.Add(near), isReturn)
		if len(list) > 0 {
			last := list[len(list)-1]
			f.Text += ". " + name + " had stayed out, and reports: " + last.Text
			f.Evidence = append(f.Evidence, last)
		}
	}
	return f
}

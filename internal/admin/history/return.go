// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"time"
)

// returnDelay is how long before a merge a daemon may have decided to return.
const returnDelay = 10 * time.Second

// withReturn adds to a finding why a daemon that stayed out has returned. Only that daemon records the reason, which
// is either its recovery or the need of the others. left is the change with which the two daemons parted.
func (j *inquiry) withReturn(peer string, left *Event, f Finding) Finding {
	isReturn := func(e *Event) bool {
		if e.Kind == Late { // a late daemon records its return after the merge
			return e.Over && e.Time.After(j.change.Time.Add(-skew))
		}
		isBetween := e.Time.After(left.Time) && e.Time.Before(j.change.Time.Add(skew))
		return e.Over && isBetween && slices.Contains([]Kind{Flapping, Lossy}, e.Kind)
	}
	for _, name := range []string{peer, j.me} {
		list := j.find(name, j.change.Time.Add(-returnDelay), j.change.Time.Add(near), isReturn)
		if len(list) > 0 {
			last := list[len(list)-1]
			f.Text += ". " + name + " had stayed out, and reports: " + last.Text
			f.Evidence = append(f.Evidence, last)
		}
	}
	return f
}

// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"time"
)

// LossyText follows the name of a daemon that stays out because of its links.
const LossyText = "loses packets on most of its links, and stays out until they work"

// cutDelay is how long after a change a daemon may record the cut that has caused it.
const cutDelay = 10 * time.Second

// cut finds the cut links that keep a running daemon away. Of several events, it takes the one with most links.
func (j *inquiry) cut(peer string) *Finding {
	until := j.change.Time.Add(cutDelay)
	if back := j.returned(peer); back.Before(until) {
		until = back
	}
	isCut := func(e *Event) bool { return e.Kind == Cut }
	found := j.troubleUntil(j.me, j.change.Time, isCut)
	if found != nil && !slices.Contains(found.Daemons, peer) {
		found = nil
	}
	for _, e := range j.find(j.me, j.change.Time, until, isCut) {
		if slices.Contains(e.Daemons, peer) && (found == nil || len(e.Links) >= len(found.Links)) {
			found = &e
		}
	}
	return cutFinding(found)
}

// nearCut finds a cut that was recorded near the change. While the rings form anew, a cut also separates daemons whose
// own link works.
func (j *inquiry) nearCut() *Finding {
	var found *Record
	isCut := func(e *Event) bool { return e.Kind == Cut }
	for _, e := range j.find(j.me, j.change.Time.Add(-near), j.change.Time.Add(near), isCut) {
		if e.Over && e.Time.Before(j.lost("")) {
			found = nil
		} else if !e.Over && (found == nil || len(e.Links) >= len(found.Links)) {
			found = &e
		}
	}
	return cutFinding(found)
}

// cutFinding blames the links of an event. Without an event, it returns nil.
func cutFinding(e *Record) *Finding {
	if e == nil {
		return nil
	}
	return &Finding{Kind: CauseLink, Daemons: e.Daemons, Evidence: []Record{*e},
		Text: e.Text + "; the daemons were running"}
}

// failedMerge finds out why a merge with a running daemon has left the members as they were.
func (j *inquiry) failedMerge(peer string) Finding {
	if f := j.cut(peer); f != nil {
		return *f
	}
	return Finding{Kind: CauseLink, Daemons: []string{peer}, Text: peer + " was running, but the merge with it failed"}
}

// lossy finds out whether a daemon that has left, or this one, stays out because of its links.
func (j *inquiry) lossy(peer string) *Finding {
	isLossy := func(e *Event) bool { return e.Kind == Lossy && !e.Over }
	for _, e := range j.find(j.me, j.change.Time.Add(-near), j.change.Time.Add(near), isLossy) {
		name := j.me
		if len(e.Daemons) > 0 {
			name = e.Daemons[0]
		}
		if name == peer || name == j.me {
			return &Finding{Kind: CauseLink, Daemons: []string{name}, Evidence: []Record{e},
				Text: name + " " + LossyText}
		}
	}
	return nil
}

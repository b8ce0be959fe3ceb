// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"slices"
	"time"
)

// silence returns the verdict of this daemon's roll call against a daemon of the ring that ended, or nil.
func (j *inquiry) silence(peer string) *Record {
	for _, e := range j.of[j.me] {
		if e.Kind == Silence && e.Ring == j.ring && slices.Contains(e.Daemons, peer) {
			return &Record{j.me, e}
		}
	}
	return nil
}

// withSilence adds to a finding about a daemon that it did not answer the roll call, and that it then stayed out.
func (j *inquiry) withSilence(peer string, f Finding) Finding {
	e := j.silence(peer)
	if e != nil {
		f.Text += ". " + e.Text
		f.Evidence = append(f.Evidence, *e)
	}
	for _, e := range j.find(j.me, j.change.Time, j.returned(peer), func(e *Event) bool { return e.Kind == Flapping }) {
		if slices.Contains(e.Daemons, peer) {
			f.Text += ". It stalls again and again, and so stays out until it is steady"
			f.Evidence = append(f.Evidence, e)
			break
		}
	}
	return f
}

// returned is the time at which a daemon that has left came back, or a time far ahead.
func (j *inquiry) returned(peer string) time.Time {
	for _, e := range j.of[j.me] {
		if e.Kind == Membership && e.ID > j.change.ID && slices.Contains(e.Members, peer) {
			return e.Time
		}
	}
	return j.change.Time.Add(24 * time.Hour)
}

// silentBriefly finds a silence that was too short for the daemon to record it as a stall.
func (j *inquiry) silentBriefly(peer string) *Finding {
	e := j.silence(peer)
	if e == nil || j.returned(peer).Sub(e.Time) > 2*soon {
		return nil
	}
	return &Finding{Kind: CauseProcess, Daemons: []string{peer},
		Text: fmt.Sprintf("the process or the network of %s paused for a moment", peer)}
}

// flapping is the finding that a daemon stays out because it stalls again and again.
func (j *inquiry) flapping(who string) Finding {
	recent := j.change.Time.Add(-10 * time.Second)
	return Finding{
		Kind: CauseProcess, Daemons: []string{who}, Certain: true,
		Text: fmt.Sprintf("the process of %s stalls again and again, so it stays out until it is steady", who),
		Evidence: j.find(who, recent, j.change.Time.Add(skew), func(e *Event) bool {
			return e.Kind == Stall || e.Kind == Flapping
		}),
	}
}

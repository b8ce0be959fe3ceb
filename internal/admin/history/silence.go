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

// withSilence adds to a finding about a daemon that it did not answer the roll call.
func (j *inquiry) withSilence(peer string, f Finding) Finding {
	e := j.silence(peer)
	if e != nil {
		f.Text += ". " + e.Text
		f.Evidence = append(f.Evidence, *e)
	}
	return f
}

// silentBriefly finds a silence that was too short for the daemon to record it as a stall.
func (j *inquiry) silentBriefly(peer string) *Finding {
	e := j.silence(peer)
	_, next := j.stay(peer)
	if e == nil || next == nil || !slices.Contains(next.Members, j.me) || next.Time.Sub(e.Time) > soon {
		return nil
	}
	return &Finding{Kind: CauseProcess, Daemons: []string{peer}, Evidence: []Record{{peer, *next}},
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

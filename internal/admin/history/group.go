// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/evs"
)

// group finds the causes of a change of a group.
func (j *inquiry) group() []Finding {
	f := Finding{Kind: CauseClient}
	switch j.change.Reason {
	case evs.CausedByJoin.String():
		f.Certain, f.Text = true, j.change.Client+" joined"
	case evs.CausedByLeave.String():
		f.Text = j.change.Client + " left, or another member evicted it"
	case evs.CausedByDisconnect.String():
		f = j.disconnected()
	default:
		for _, e := range slices.Backward(j.of[j.me]) {
			if e.Kind == Membership && e.ID < j.change.ID {
				return Causes(j.hs, j.me, &e)
			}
		}
		f.Kind, f.Text = CauseUnknown, "unknown: the history does not reach back to the membership change"
	}
	return []Finding{f}
}

// disconnected finds out why a client lost its connection.
func (j *inquiry) disconnected() Finding {
	client := j.change.Client
	at := client[strings.LastIndexByte(client, '#')+1:] // the daemon that served it
	f := Finding{Kind: CauseClient, Daemons: []string{at}, Text: client + " closed its connection, or ended"}
	if j.of[at] == nil {
		f.Kind, f.Text = CauseUnknown, fmt.Sprintf("unknown: daemon %s, which served %s, does not answer", at, client)
		return f
	}
	end := j.closed(at, client)
	if end == nil {
		return f
	}
	f.Certain, f.Evidence = true, []Record{*end}
	switch {
	case end.Slow:
		f.Kind, f.Text = CauseSlowClient, fmt.Sprintf("%s did not read its messages fast enough, so daemon %s disconnected it", client, at)
		slow := j.find(at, end.Time.Add(-time.Minute), end.Time, func(e *Event) bool { return e.Kind == Client && e.Client == client && e.Reason == "" })
		f.Evidence = append(slow[max(len(slow)-3, 0):], *end)
	case end.By != "":
		f.Kind, f.Text = CauseOperator, "an operator closed the session of "+client
		f.Evidence = append(f.Evidence, j.commands(at, "session")...)
	default:
		f.Text = fmt.Sprintf("daemon %s disconnected %s: %s", at, client, end.Reason)
	}
	return f
}

// closed finds out whether a client's daemon has closed its connection. An earlier client can have had the same name.
func (j *inquiry) closed(at, client string) *Record {
	list := j.find(at, j.change.Time.Add(-near), j.change.Time.Add(near), func(e *Event) bool { return e.Client == client })
	last := len(list)
	for i, e := range list { // the same change there
		if e.Kind == Group && e.Group == j.change.Group && e.Reason == j.change.Reason && e.Time.Sub(j.change.Time).Abs() <= skew {
			last = i
		}
	}
	for _, e := range slices.Backward(list[:last]) {
		switch {
		case e.Time.After(j.change.Time.Add(skew)):
		case e.Kind == Client && e.Reason != "":
			return &e
		case e.Kind == Group && e.Reason == evs.CausedByJoin.String():
			return nil
		}
	}
	return nil
}

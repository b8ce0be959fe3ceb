// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/proto/evs"
	"evensong/internal/shared/amount"
)

// The summary of a change in a large cluster has at most so many causes of one kind, and so many events for each.
const (
	mostCauses   = 5
	mostEvidence = 10
)

// Explanation has the causes of a change.
type Explanation struct {
	Daemon string            `json:"daemon"` // that has recorded the change
	Change history.Event     `json:"change"`
	Causes []history.Finding `json:"causes"`
	Before *Explanation      `json:"before,omitempty"` // for daemons that return: why they had left
	// Timers is set if the present timers are too short. The change may have had other timers.
	Timers *Trouble `json:"timers,omitempty"`
	// TooOld is set while a daemon refuses others for their release.
	TooOld *Trouble `json:"too_old,omitempty"`
}

func newExplanation(hs []history.History, daemon string, change *history.Event) *Explanation {
	x := &Explanation{Daemon: daemon, Change: *change, Causes: history.Causes(hs, daemon, change)}
	if left := history.Departure(hs, daemon, change); left != nil {
		x.Before = &Explanation{Daemon: daemon, Change: *left, Causes: history.Causes(hs, daemon, left)}
	}
	return x
}

// number is the short name of a membership change.
func number(ring string) string {
	n, _, _ := strings.Cut(ring, ".")
	return n
}

// Explain prints the causes of a change. subject is the number of a membership change, or a group, whose last change it
// explains. If subject is empty, it explains the last change of the membership. A summary omits repeated causes.
func Explain(ctx context.Context, r monitor.Reach, subject string, asJSON, summary bool, w io.Writer) error {
	r.All = true // evidence can be anywhere
	targets, err := r.Targets(ctx)
	if err != nil {
		return err
	}
	hs, missing := ask(ctx, r, targets, Choice{Limit: api.MaxPage, about: history.AboutDaemons})
	if hs == nil && missing != nil {
		return missing
	}
	found := membershipChange(hs, subject)
	if found == nil && subject != "" { // groups change too often to list their changes each time
		list, _ := ask(ctx, r, targets, Choice{Limit: 100, Group: subject})
		if found = groupChange(list, subject); found != nil {
			clients, _ := ask(ctx, r, targets, Choice{Limit: api.MaxPage, about: history.AboutClients})
			hs = join(hs, list, clients)
		}
	}
	// In a large cluster the first daemons suffice, because connected daemons measure the same distance, and hear the
	// same refused daemons. The request for events has reported the silent ones.
	statuses, _ := r.Statuses(ctx, targets[:min(len(targets), api.AtOnce)])
	timers, tooOld := findShortTimers(statuses), findTooOld(statuses)
	switch {
	case found == nil && subject == "":
		if trouble := cmp.Or(tooOld, timers); trouble != nil {
			missing = errors.Join(errors.New(trouble.String()), missing)
		}
		return errors.Join(errors.New("the daemons have not recorded any change yet"), missing)
	case found == nil:
		return errors.Join(fmt.Errorf("there is no change %q, and no group of this name has changed lately; list the changes with: evensong events", subject), missing)
	}
	x := newExplanation(hs, found.Daemon, &found.Event)
	x.Timers, x.TooOld = timers, tooOld
	if asJSON {
		return errors.Join(cli.WriteJSON(w, x), missing)
	}
	_, err = io.WriteString(w, x.text(summary))
	return errors.Join(err, missing)
}

// membershipChange finds the last change of the membership, or the last one with a number.
func membershipChange(hs []history.History, subject string) (found *history.Record) {
	for _, h := range hs {
		for _, e := range h.Events {
			if e.Kind != history.Membership || subject != "" && subject != e.Ring && subject != number(e.Ring) {
				continue
			}
			if x := (history.Record{Daemon: h.Daemon, Event: e}); found == nil || isBetter(&x, found) {
				found = &x
			}
		}
	}
	return found
}

// isBetter reports whether x interests operators more than y. If daemons were separated, both sides use the same
// number: the larger one counts. Daemons that stayed know more than one that returned.
func isBetter(x, y *history.Record) bool {
	if number(x.Ring) != number(y.Ring) {
		return x.Time.After(y.Time)
	}
	changed := func(e *history.Record) int { return len(e.Joined) + len(e.Gone) }
	return cmp.Or(cmp.Compare(len(x.Members), len(y.Members)), cmp.Compare(changed(y), changed(x))) > 0
}

// groupChange finds the last change of a group.
func groupChange(hs []history.History, group string) (found *history.Record) {
	for _, h := range hs {
		for _, e := range h.Events {
			if e.Kind == history.Group && e.Group == group && (found == nil || e.Time.After(found.Time)) {
				found = &history.Record{Daemon: h.Daemon, Event: e}
			}
		}
	}
	return found
}

// join joins parts of the same histories.
func join(parts ...[]history.History) (out []history.History) {
	for _, h := range slices.Concat(parts...) {
		i := slices.IndexFunc(out, func(x history.History) bool { return x.Daemon == h.Daemon })
		if i < 0 {
			i, out = len(out), append(out, history.History{Daemon: h.Daemon})
		}
		out[i].Events = append(out[i].Events, h.Events...)
	}
	for i, h := range out {
		slices.SortFunc(h.Events, func(a, b history.Event) int { return cmp.Compare(a.ID, b.ID) })
		out[i].Events = slices.CompactFunc(h.Events, func(a, b history.Event) bool { return a.ID == b.ID })
	}
	return out
}

func (x *Explanation) text(summary bool) string {
	var b strings.Builder
	print := func(format string, args ...any) { b.WriteString(line(fmt.Sprintf(format, args...)) + "\n") }
	name := "change " + number(x.Change.Ring)
	if x.Change.Kind == history.Group {
		name = "group " + x.Change.Group
	}
	print("%s at %s: %s", name, x.Change.Time.Local().Format(timeFormat), x.Change.Text)
	count, omitted := map[string]int{}, map[string][]string{} // by kind
	for _, c := range x.Causes {
		if count[c.Kind]++; summary && count[c.Kind] > mostCauses {
			omitted[c.Kind] = append(omitted[c.Kind], c.Daemons...)
			continue
		}
		sure := "probable: "
		if c.Certain {
			sure = "certain: "
		} else if c.Kind == history.CauseUnknown {
			sure = ""
		}
		print("%s%s", sure, c.Text)
		shown := c.Evidence
		if summary {
			shown = shown[:min(len(shown), mostEvidence)]
		}
		for _, e := range shown {
			print("  %s  %s  %s", e.Time.Local().Format(timeFormat), e.Daemon, e.Text)
		}
		if n := len(c.Evidence) - len(shown); n > 0 {
			print("  and %s; -o json shows all", amount.Of(n, "more event"))
		}
		if c.Advice != "" {
			print("to do: %s", c.Advice)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(omitted)) {
		print("the cause %q also applies to %s; -o json shows all", kind, evs.Some(omitted[kind], " "))
	}
	if x.TooOld != nil {
		fmt.Fprintln(&b, x.TooOld)
	}
	if x.Timers != nil {
		fmt.Fprintln(&b, x.Timers)
	}
	if x.Before != nil {
		b.WriteString("\nbefore that:\n" + x.Before.text(summary))
	}
	return b.String()
}

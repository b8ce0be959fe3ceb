// SPDX-License-Identifier: Apache-2.0

// Package explain shows the events of daemons and groups, with their causes: the commands events and explain.
package explain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/history"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/shared/termsafe"
)

// timeFormat shows the order of events.
const timeFormat = "2006-01-02 15:04:05.000"

// mostErrors is the number of daemons without an answer whose errors the command prints.
const mostErrors = 5

// Choice selects events.
type Choice struct {
	Group string        // only events of this group; empty: all
	Since time.Duration // not older than this; zero: any age
	Limit int           // the newest ones of each daemon, at most so many
	about history.About
}

// wants reports whether an event is recent enough.
func (c *Choice) wants(e *history.Record) bool { return c.Since == 0 || time.Since(e.Time) <= c.Since }

// Events prints the events of daemons, oldest first.
func Events(ctx context.Context, r monitor.Reach, c Choice, asJSON bool, w io.Writer) error {
	r.All = r.All || len(r.Admin) == 0
	targets, err := r.Targets(ctx)
	if err != nil {
		return err
	}
	hs, err := ask(ctx, r, targets, c)
	if hs == nil && err != nil {
		return err
	}
	list := []history.Record{}
	for _, h := range hs {
		for _, e := range h.Events {
			if x := (history.Record{Daemon: h.Daemon, Event: e}); c.wants(&x) {
				list = append(list, x)
			}
		}
	}
	slices.SortStableFunc(list, func(a, b history.Record) int { return a.Time.Compare(b.Time) })
	if asJSON {
		return errors.Join(cli.WriteJSON(w, list), err)
	}
	if len(list) == 0 {
		_, no := fmt.Fprintln(w, "no events")
		return errors.Join(no, err)
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "TIME\tDAEMON\tEVENT")
	for _, r := range rows(list) {
		fmt.Fprintf(tw, "%s\t%s\t%s\n", r.time.Local().Format(timeFormat), r.names(), r.text)
	}
	return errors.Join(tw.Flush(), err)
}

// row is an event, with all daemons that have recorded it.
type row struct {
	time    time.Time
	daemons []string
	text    string
}

// rows joins the records of several daemons about one event. list is in the order of time.
func rows(list []history.Record) (out []row) {
next:
	for _, e := range list {
		text := words(&e)
		for i := len(out) - 1; i >= 0 && e.Time.Sub(out[i].time) < time.Second; i-- {
			if r := &out[i]; r.text == text && !slices.Contains(r.daemons, e.Daemon) {
				r.daemons = append(r.daemons, e.Daemon)
				continue next
			}
		}
		out = append(out, row{e.Time, []string{e.Daemon}, text})
	}
	return out
}

// names returns the daemons, but not all of a large cluster.
func (r *row) names() string {
	const most = 5
	slices.Sort(r.daemons)
	if n := len(r.daemons); n > most {
		return line(fmt.Sprintf("%s +%d", strings.Join(r.daemons[:most-1], " "), n-most+1))
	}
	return line(strings.Join(r.daemons, " "))
}

// words describes an event and its subject.
func words(e *history.Record) string {
	text := e.Text
	switch {
	case e.Kind == history.Membership:
		text = "change " + number(e.Ring) + ": " + text
	case e.Kind == history.Group:
		text = "group " + e.Group + ": " + text
	case e.Kind == history.Client && e.Client != "":
		text = e.Client + ": " + text
	}
	return line(text)
}

// ask collects the histories of the targets. The error says which ones did not answer. A silent one is not asked again.
func ask(ctx context.Context, r monitor.Reach, targets []monitor.Target, c Choice) (hs []history.History, err error) {
	pages := make([]history.Page, len(targets))
	errs := make([]error, len(targets))
	admin.Each(len(targets), func(i int) {
		limited, cancel := r.Limit(ctx)
		defer cancel()
		pages[i], errs[i] = targets[i].Client.Events(limited, history.Query{Limit: c.Limit, Group: c.Group, About: c.about})
	})
	for i, p := range pages {
		targets[i].Client.NoteSilence(errs[i])
		if errs[i] == nil {
			hs = append(hs, history.History{Daemon: p.Daemon, Events: p.Events})
		} else if slices.ContainsFunc(errs[:i], func(err error) bool { return err != nil && err.Error() == errs[i].Error() }) {
			errs[i] = nil // several daemons refuse for one reason
		}
	}
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if n := len(errs) - mostErrors; n > 1 {
		errs = append(errs[:mostErrors], fmt.Errorf("%d more daemons did not answer", n))
	}
	return hs, monitor.Refusal(errors.Join(errs...))
}

// line removes control codes from texts of users, which could otherwise steer the terminal, or look like further lines
// or columns.
func line(text string) string {
	return termsafe.Escape(strings.NewReplacer("\n", `\n`, "\t", `\t`).Replace(text))
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/proto/evs"
	"evensong/internal/shared/termsafe"
)

// maxShown is the number of lines from which the table omits those without a finding.
const maxShown = 20

// These errors end the command with status 1, after the table with the reasons.
var (
	errFailure  = errors.New("some daemons cannot reach each other")
	errExcluded = errors.New("a daemon is kept out, because the others do not list it")
	errLate     = errors.New("a daemon stays out, because it answers late")
	errData     = errors.New("the replicated data needs attention")
)

// Running makes all daemons measure, through a running one. If the membership changes meanwhile, or updates are
// waiting, they measure again, unless they are overloaded.
func Running(ctx context.Context, r monitor.Reach) ([]Daemon, error) {
	t, silent, err := r.Answering(ctx, true)
	if err != nil {
		return nil, early(err)
	}
	first, cancel := r.Limit(ctx)
	defer cancel()
	m, err := t.Client.Members(first)
	if err != nil {
		return nil, early(err)
	}
	turns := time.Duration(admin.Turns(len(m.Members) + len(m.Missing)))
	ctx, cancel = context.WithTimeout(ctx, 2*turns*(r.Timeout+ping.FaultTime))
	defer cancel()
	out, err := running(ctx, t.Client)
	if err == nil && !slices.ContainsFunc(out, Daemon.isStarved) && slices.ContainsFunc(out, Daemon.mayBeChanging) {
		out, err = running(ctx, t.Client)
	}
	if len(out) > 0 {
		out[0].silent = judgeSilent(silent)
	}
	return out, err
}

// resumeAdvice is for a daemon whose sockets accept connections, but that does not answer.
const resumeAdvice = "check whether its process or its container is stopped, and resume or restart it"

// judgeSilent reports the daemons that do not answer at their admin addresses.
func judgeSilent(silent []monitor.Target) (out []Finding) {
	for _, t := range silent {
		text := "does not answer at " + t.At + ", so it is probably paused or hangs"
		out = append(out, Finding{Daemon: cmp.Or(t.Name, "?"), Text: text, Next: resumeAdvice, Failure: true})
	}
	return out
}

// mayBeChanging reports whether a daemon has a problem that a membership change can cause for a moment.
func (d Daemon) mayBeChanging() bool {
	s := d.status
	if s == nil {
		return false
	}
	waits := !s.Data.Commits && len(s.Data.Voters) > 0 && len(s.Missing) == 0
	isUnready := s.NotReady != "" && s.Draining == nil
	return d.Error != "" || isUnready || waits
}

// running asks for the paths first. The answers travel on the ring, and a long one would stall a stream whose path
// drops long packets. A daemon that has measured its paths has limited such streams.
func running(ctx context.Context, c *admin.Client) ([]Daemon, error) {
	answers, err := c.All(ctx, "/v1/paths")
	if err != nil {
		return nil, early(err)
	}
	statuses, err := c.All(ctx, "/v1/status")
	if err != nil {
		return nil, err
	}
	status := map[string]*api.Status{}
	for _, a := range statuses {
		var s api.Status
		if a.Error == nil && json.Unmarshal(a.Answer, &s) == nil {
			status[a.Name] = &s
		}
	}
	var out []Daemon
	for _, a := range answers {
		d := Daemon{Name: a.Name, status: status[a.Name]}
		if d.status != nil {
			for _, m := range d.status.Members {
				if m.Me {
					d.address = m.Address
				} else {
					d.Connected = append(d.Connected, m.Name)
				}
			}
		}
		var p admin.Paths
		if a.Error != nil {
			d.Error = a.Error.Text
		} else if err := json.Unmarshal(a.Answer, &p); err != nil {
			d.Error = "invalid answer: " + err.Error()
		} else {
			d.Paths = p.Paths
		}
		out = append(out, d)
	}
	return out, nil
}

// early adds advice to test without a daemon, unless one has answered or the user must choose one.
func early(err error) error {
	_, choice := errors.AsType[*cli.ExitError](err)
	_, answer := errors.AsType[*api.Error](err)
	if choice || answer {
		return err
	}
	return fmt.Errorf("%w\nTo test the network before the daemon starts, run: evensong doctor -c FILE", err)
}

// Report is the result of the command.
type Report struct {
	Daemons []Daemon `json:"daemons"`
	Paths   []Line   `json:"paths"`
	// Hosts are the findings about the hosts of daemons that run.
	Hosts []Finding `json:"hosts"`
}

// Format is the form of a report.
type Format int

// Formats.
const (
	Text    Format = iota // for a pipe: lists have all names
	Summary               // for a terminal: long lists are shortened
	JSON                  // lists have all names
)

// list joins the names of daemons.
func (f Format) list(names []string) string {
	if f == Summary {
		return evs.Some(names, ", ")
	}
	return strings.Join(names, ", ")
}

// Write judges and prints. The error says that there is a failure.
func Write(w io.Writer, daemons []Daemon, format Format) error {
	hosts := JudgeHosts(daemons, time.Now(), format)
	r := Report{daemons, append([]Line{}, Judge(daemons)...), append([]Finding{}, hosts...)}
	var err error
	for _, f := range r.Hosts {
		if f.Failure && !errors.Is(err, errData) {
			err = errData
			if f.summary != "" {
				err = errors.New(f.summary)
			}
		}
	}
	for _, l := range r.Paths {
		if l.Verdict == Failure {
			err = errFailure
		}
	}
	var mute []string // without measurements, and without a reason in any path
	why := ""         // of the first one
	late := lateDaemons(daemons)
	for _, d := range daemons {
		isLatePath := func(l Line) bool { return l.To == d.Name && l.Verdict == Late }
		if d.Error != "" && (late[d.Name] || slices.ContainsFunc(r.Paths, isLatePath)) {
			err = cmp.Or(err, errLate)
			continue
		}
		if d.Error != "" && !slices.ContainsFunc(r.Paths, func(l Line) bool {
			return l.To == d.Name && (l.Verdict == Failure || l.Verdict == Unknown && l.Lost == l.Sent)
		}) {
			mute, why, err = append(mute, d.Name), cmp.Or(why, d.Error), errFailure
		}
	}
	isKeptOut := func(l Line) bool { return l.cause.text == excludedText || l.cause.text == refusedText }
	if slices.ContainsFunc(r.Paths, isKeptOut) {
		err = errExcluded
	}
	if format == JSON {
		return errors.Join(cli.WriteJSON(w, r), err)
	}
	w = termsafe.Writer(w)
	if len(r.Paths) > 0 {
		if no := writeTable(w, r.Paths); no != nil {
			return no
		}
	} else if mute == nil {
		fmt.Fprintln(w, "there is no other daemon to test")
	}
	if slices.ContainsFunc(r.Paths, func(l Line) bool { return l.Verdict == Failure && l.cause.of == l.To }) {
		fmt.Fprintln(w, "a ping also counts as lost if only its answer is lost, so the fault can be from TO to FROM")
	}
	if slices.ContainsFunc(r.Paths, func(l Line) bool { return l.isStream && l.Sent == 0 }) {
		fmt.Fprintln(w, "before a start, the test of TCP covers only connections from this host, and no cluster key")
	}
	if sent := leastSent(r.Paths); sent < ping.Counted {
		fmt.Fprintf(w, "loss is a sample: a path gets only %d pings\n", sent)
	}
	found := causes(r.Paths, len(daemons), format)
	for _, c := range found {
		text, next := c.render()
		fmt.Fprintf(w, "\n%s\n  %s\n", text, next)
	}
	for _, f := range r.Hosts {
		fmt.Fprintf(w, "\n%s: %s\n  %s\n", format.list(strings.Split(f.Daemon, ", ")), f.Text, f.Next)
	}
	isEmbedded := func(d Daemon) bool { return d.status != nil && d.status.Embedded }
	if len(found)+len(r.Hosts) > 0 && slices.ContainsFunc(daemons, isEmbedded) {
		fmt.Fprintf(w, "\n%s\n", api.EmbeddedAdvice)
	}
	if mute != nil {
		fmt.Fprintf(w, "\nno measurement by %s: %s\n  see why: evensong explain\n", format.list(mute), why)
	}
	return err
}

// leastSent returns the lowest number of pings on a path.
func leastSent(paths []Line) int {
	least := ping.Counted
	for _, l := range paths {
		if l.Sent > 0 {
			least = min(least, l.Sent)
		}
	}
	return least
}

// writeTable prints a line for each path. If there are many, it prints those with a finding, up to a limit.
func writeTable(w io.Writer, paths []Line) error {
	fine, more := 0, 0
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	hasSizes := slices.ContainsFunc(paths, func(l Line) bool { return !l.isStream })
	row := func(from, to, delay, lost, size, verdict string) {
		if hasSizes {
			lost += "\t" + size
		}
		fmt.Fprintln(tw, strings.Join([]string{from, to, delay, lost, verdict}, "\t"))
	}
	row("FROM", "TO", "DELAY", "LOST", "PACKET", "VERDICT")
	for i, l := range paths {
		if len(paths) > maxShown && l.Verdict == OK {
			fine++
			continue
		}
		if i-fine >= maxShown {
			more++
			continue
		}
		delay, size := "-", "-"
		if l.Delay > 0 {
			delay = fmt.Sprintf("%.2f ms", l.Delay*1000)
		}
		if l.Bytes > 0 {
			size = fmt.Sprint(l.Bytes)
		}
		lost := "-"
		if l.Sent > 0 {
			lost = fmt.Sprintf("%d/%d", l.Lost, l.Sent)
		}
		row(l.From, l.To, delay, lost, size, l.Verdict)
	}
	if fine == len(paths) {
		fmt.Fprintf(w, "all %d paths are ok\n", fine)
		return nil
	}
	err := tw.Flush()
	if more > 0 {
		fmt.Fprintf(w, "%d more paths are not ok; -o json shows all\n", more)
	}
	if fine > 0 {
		fmt.Fprintf(w, "%d more paths are ok\n", fine)
	}
	return err
}

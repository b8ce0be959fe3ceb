// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/shared/amount"
)

// ParseComponents parses a partition such as a,b/c. Slashes separate components, and commas separate daemons.
// Components count from 1. All other daemons are in component 0.
func ParseComponents(text string) (map[string]int, error) {
	out := map[string]int{}
	for i, part := range strings.Split(text, "/") {
		for name := range strings.SplitSeq(part, ",") {
			name = strings.TrimSpace(name)
			switch {
			case name == "":
				return nil, usage("partition %q: separate daemons with commas and components with /, as in a,b/c", text)
			case out[name] != 0:
				return nil, usage("partition %q lists daemon %s twice", text, name)
			}
			out[name] = i + 1
		}
	}
	return out, nil
}

// Outcome is the result of a command at one daemon.
type Outcome struct {
	Daemon string `json:"daemon"`
	Result string `json:"result"` // done, refused, failed, missing
	Text   string `json:"text"`
	// The content of Text for programs: the present settings, the changes of a reload, the partition.
	Settings  *api.Settings  `json:"settings,omitempty"`
	Reloaded  *api.Reloaded  `json:"reloaded,omitempty"`
	Partition *api.Partition `json:"partition,omitempty"`

	err error
}

// at calls f for one daemon.
func at(ctx context.Context, r Reach, t Target, f func(context.Context, *admin.Client) (string, error)) Outcome {
	c, cancel := r.Limit(ctx)
	defer cancel()
	out := Outcome{Daemon: cmp.Or(t.Name, t.Client.Address()), Result: "done"}
	var err error
	out.Text, err = f(c, t.Client)
	if err != nil {
		out.err, out.Result, out.Text = err, "failed", err.Error()
		if e, ok := errors.AsType[*api.Error](err); ok && e.Refused() {
			out.Result = "refused"
		}
	}
	return out
}

// textOf returns the result of a command in the form that at needs.
func textOf(done api.Done, err error) (string, error) { return done.Text, err }

// outcomes prints the successes, and returns the failures as an error. Equal failures of several daemons share a line.
func (o Output) outcomes(w io.Writer, all []Outcome) error {
	var errs []error
	refused := false
	for i, x := range all {
		same := func(y Outcome) bool { return y.err != nil && y.err.Error() == x.err.Error() }
		if x.err == nil || slices.ContainsFunc(all[:i], same) {
			continue
		}
		noun, names := "daemon", []string{x.Daemon}
		for _, y := range all[i+1:] {
			if same(y) {
				noun, names = "daemons", append(names, y.Daemon)
			}
		}
		errs = append(errs, fmt.Errorf("%s %s: %w", noun, strings.Join(names, ", "), x.err))
		refused = refused || x.Result == "refused"
	}
	if o.JSON {
		if err := cli.WriteJSON(w, all); err != nil {
			return err
		}
	} else {
		tw := newTable(w)
		for _, x := range all {
			if x.err == nil { // the others are in the error
				fmt.Fprintf(tw, "%s\t%s\n", x.Daemon, x.Text)
			}
		}
		if err := tw.Flush(); err != nil {
			return err
		}
	}
	switch err := errors.Join(errs...); {
	case err == nil:
		return nil
	case refused:
		return cli.Exit(cli.ExitRefused, err)
	default:
		return exit(err)
	}
}

// several returns the targets of a command that changes daemons: the named ones, a daemon that runs alone, or the whole
// cluster if r.All is set. So no command changes several daemons by accident. missing has the daemons of the file that
// cannot be reached.
func (r *Reach) several(ctx context.Context) (_ []Target, missing []Outcome, err error) {
	if len(r.Admin) == 0 && !r.All {
		t, err := r.One(ctx, false)
		if e, ok := errors.AsType[*cli.ExitError](err); ok && e.Code == cli.ExitUsage {
			return nil, nil, usage("%w, or all of them with --all", e.Err)
		}
		if err != nil {
			return nil, nil, err
		}
		return []Target{t}, nil, nil
	}
	if r.All {
		ts, err := r.ofOneCluster(ctx) // another cluster may have daemons of the same names and ports
		if err != nil {
			return nil, nil, err
		}
		missing, err = r.complete(ctx, ts)
		return ts, missing, err
	}
	ts, err := r.Targets(ctx)
	return ts, nil, err
}

// complete fails unless this command reaches all connected daemons. It returns the missing ones.
func (r *Reach) complete(ctx context.Context, ts []Target) (missing []Outcome, err error) {
	told, silent, gone := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, x := range NewWatcher(*r).Ask(ctx, ts) {
		if x.Status == nil {
			silent[cmp.Or(x.Daemon, x.At)] = true
			continue
		}
		told[x.Daemon] = true
		for _, m := range x.Status.Members {
			silent[m.Name] = true
		}
		for _, m := range x.Status.Missing {
			gone[m.Name] = true
		}
	}
	maps.DeleteFunc(silent, func(name string, _ bool) bool { return told[name] })
	if len(silent) == 0 {
		for _, name := range slices.Sorted(maps.Keys(gone)) {
			if !told[name] {
				missing = append(missing, Outcome{Daemon: name, Result: "missing", Text: "not asked: it is missing"})
			}
		}
		return missing, nil
	}
	return nil, fmt.Errorf("nothing changed: this command cannot reach %s. Set the admin address with --admin, or name the daemons to change",
		strings.Join(slices.Sorted(maps.Keys(silent)), ", "))
}

// cutDelay is the time before a partition begins for daemons that learn of it through others. All must know of it
// before.
const cutDelay = 2 * time.Second

// Partition gives all daemons their components. It changes nothing unless it can reach all daemons that the cut
// concerns: otherwise, packets would pass in one direction. The same partition again renews it. With keep, Partition
// renews it until ctx ends, and then heals it. Otherwise it ends with its lease. Daemons out of reach then follow the
// others.
func Partition(ctx context.Context, r Reach, o Output, components map[string]int, lease time.Duration, keep bool, w io.Writer) error {
	r.All = true
	ts, err := r.ofOneCluster(ctx)
	if err != nil {
		return err
	}
	components = r.asShown(ctx, ts[0], components)
	p := api.Partition{Components: components, Lease: api.Duration(lease)}
	cut := func(c context.Context, d *admin.Client) (string, error) { return textOf(d.Partition(c, p)) }
	untold, err := r.canCut(ctx, ts, components, cut)
	if err != nil {
		return err
	}
	// Begin with the daemons that learn of it through others, while these can reach them.
	done := make([]Outcome, len(ts))
	begin := time.Now().Add(cutDelay)
	tell := func(through bool) {
		for i, t := range ts {
			if (t.via != nil) != through {
				continue
			}
			p.Delay = 0
			if through {
				p.Delay = api.Duration(max(time.Until(begin), time.Millisecond))
			}
			x := at(ctx, r, t, cut)
			if x.err == nil {
				x.Partition = &api.Partition{Components: components, Lease: api.Duration(cmp.Or(lease, api.DefaultLease))}
			}
			done[i] = x
		}
	}
	failed := func() bool { return slices.ContainsFunc(done, func(x Outcome) bool { return x.err != nil }) }
	if tell(true); slices.ContainsFunc(ts, func(t Target) bool { return t.via != nil }) && !failed() {
		_ = cli.Pause(ctx, time.Until(begin)) // the end of ctx only shortens the pause
	}
	if !failed() {
		tell(false)
	}
	if failed() {
		for _, t := range ts { // some are cut off and do not know it
			at(ctx, r, t, func(c context.Context, d *admin.Client) (string, error) { return textOf(d.Heal(c)) })
		}
		done = slices.DeleteFunc(done, func(x Outcome) bool { return x.Daemon == "" })
		return fmt.Errorf("%w\nthis command has asked the other daemons to end the partition", o.outcomes(w, done))
	}
	if err := o.outcomes(w, done); err != nil {
		return err
	}
	for _, line := range untold {
		if !o.JSON {
			fmt.Fprintln(w, line)
		}
	}
	if !keep {
		return nil
	}
	if !o.JSON {
		fmt.Fprintln(w, "this command renews the partition until you stop it")
	}
	near := slices.DeleteFunc(slices.Clone(ts), func(t Target) bool { return isBeyond(ts, &t, components) })
	return r.keep(ctx, o, near, cmp.Or(lease, api.DefaultLease), cut, w)
}

// keep renews a partition until ctx ends, and heals then. It stops if the partition is over: another operator has ended
// it.
func (r *Reach) keep(ctx context.Context, o Output, ts []Target, lease time.Duration, cut func(context.Context, *admin.Client) (string, error), w io.Writer) error {
	tick := time.NewTicker(lease / 3)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return heal(context.WithoutCancel(ctx), *r, o, ts, w)
		case <-tick.C:
		}
		if r.isHealed(ctx, ts) {
			if !o.JSON {
				fmt.Fprintln(w, "the partition has ended")
			}
			return nil
		}
		for _, t := range ts {
			if x := at(ctx, *r, t, cut); x.err != nil && ctx.Err() == nil && !o.JSON {
				fmt.Fprintf(w, "%s  %s\n", x.Daemon, x.Text)
			}
		}
	}
}

// isHealed reports whether daemons answer, and none of them is in a partition.
func (r *Reach) isHealed(ctx context.Context, ts []Target) bool {
	answers := 0
	for _, t := range ts {
		s, err := request(ctx, r.timeout(), t.Client.Status)
		if err == nil && s.Partition != nil {
			return false
		}
		if err == nil {
			answers++
		}
	}
	return answers > 0
}

// asShown returns the components by the names that a daemon shows, which can be long or short.
func (r *Reach) asShown(ctx context.Context, t Target, components map[string]int) map[string]int {
	s, _ := request(ctx, r.timeout(), t.Client.Status) // without an answer, the names stay
	out := map[string]int{}
	for name, component := range components {
		shown, _ := shownName(&s, name)
		out[shown] = component
	}
	return out
}

// isBeyond reports whether a partition separates a target from the daemon that forwards requests to it.
func isBeyond(ts []Target, t *Target, components map[string]int) bool {
	if t.via == nil {
		return false
	}
	i := slices.IndexFunc(ts, func(x Target) bool { return x.via == nil && x.At == t.At })
	return i < 0 || components[ts[i].Name] != components[t.Name]
}

// canCut checks a partition before it begins. All daemons that it names must exist. All daemons that it concerns must
// permit it and be within reach. Otherwise it would cut in one direction only. untold has a line for each daemon that
// the command does not inform, and need not inform. canCut adds the names of the targets.
func (r *Reach) canCut(ctx context.Context, ts []Target, components map[string]int, cut func(context.Context, *admin.Client) (string, error)) (untold []string, err error) {
	here, known, told := map[string]bool{}, map[string]bool{}, map[string]bool{}
	beyond := map[string]bool{} // a present partition separates them. True: this one
	for i := range ts {
		s, err := request(ctx, r.timeout(), ts[i].Client.Status)
		if err != nil {
			continue
		}
		if !s.DangerousMonitor { // it refuses, and logs the request
			if x := at(ctx, *r, ts[i], cut); x.err != nil {
				return nil, exit(fmt.Errorf("daemon %s: %w", s.Name, x.err))
			}
		}
		ts[i].Name, told[s.Name] = s.Name, true
		for _, x := range s.Members {
			here[x.Name], known[x.Name] = true, true
		}
		for _, x := range s.Missing {
			known[x.Name] = true
		}
		for _, x := range cutOff(&s) {
			beyond[x.Name] = maps.Equal(s.Partition.Components, components)
		}
	}
	names := slices.Sorted(maps.Keys(known))
	for _, name := range slices.Sorted(maps.Keys(components)) {
		if len(names) > 0 && !known[name] {
			return nil, usage("unknown daemon %q; use %s", name, strings.Join(names, ", "))
		}
		here[name] = true // the user named it, though it may be missing
	}
	var half, separated []string
	for _, name := range names {
		renewed, separate := beyond[name]
		switch {
		case told[name]:
		case renewed:
			untold = append(untold, name+"  renews the partition together with the others")
		case !here[name] || !slices.ContainsFunc(names, func(other string) bool { return here[other] && components[other] != components[name] }):
			untold = append(untold, name+"  not asked: it is missing")
		case separate:
			separated = append(separated, name)
		default:
			half = append(half, name)
		}
	}
	if separated != nil {
		return nil, fmt.Errorf("nothing changed: another partition separates %s. End it first: evensong monitor heal", strings.Join(separated, ", "))
	}
	if half != nil {
		return nil, fmt.Errorf("nothing changed: this command cannot reach %s, which would still receive from the others. Set their admin addresses with --admin HOST:PORT",
			strings.Join(half, ", "))
	}
	return untold, nil
}

// Heal ends a partition at all daemons within reach, which inform the daemons beyond the partition. It fails if one of
// these does not return soon.
func Heal(ctx context.Context, r Reach, o Output, w io.Writer) error {
	r.All = true
	ts, err := r.ofOneCluster(ctx)
	if err != nil {
		return err
	}
	return heal(ctx, r, o, ts, w)
}

func heal(ctx context.Context, r Reach, o Output, ts []Target, w io.Writer) error {
	told := map[string]bool{}
	far := map[string]api.Duration{}
	for i := range ts {
		s, err := request(ctx, r.timeout(), ts[i].Client.Status)
		if err != nil {
			continue
		}
		ts[i].Name, told[s.Name] = s.Name, true
		for _, x := range cutOff(&s) {
			far[x.Name] = s.Partition.Remaining
		}
	}
	var done []Outcome
	for _, t := range ts {
		done = append(done, at(ctx, r, t, func(c context.Context, d *admin.Client) (string, error) {
			return textOf(d.Heal(c))
		}))
	}
	maps.DeleteFunc(far, func(name string, _ api.Duration) bool { return told[name] })
	back := r.wait(ctx, ts, far)
	for _, name := range slices.Sorted(maps.Keys(far)) {
		if back[name] {
			done = append(done, Outcome{Daemon: name, Result: "done", Text: "the partition has ended"})
			continue
		}
		err := fmt.Errorf("it is not back; its partition ends within %v. To end it sooner, run the command on its host, too", far[name])
		done = append(done, Outcome{Daemon: name, Result: "failed", Text: err.Error(), err: err})
	}
	return o.outcomes(w, done)
}

// healTime is the longest time for the return of daemons from beyond a partition.
const healTime = 10 * time.Second

// wait waits until the daemons beyond a partition are members again, and returns those that have returned.
func (r *Reach) wait(ctx context.Context, ts []Target, far map[string]api.Duration) map[string]bool {
	back := map[string]bool{}
	for end := time.Now().Add(healTime); len(back) < len(far) && time.Now().Before(end) && ctx.Err() == nil; {
		for _, t := range ts {
			m, err := request(ctx, r.timeout(), t.Client.Members)
			if err != nil {
				continue
			}
			for _, x := range m.Members {
				if _, ok := far[x.Name]; ok {
					back[x.Name] = true
				}
			}
		}
		_ = cli.Pause(ctx, drainLook) // the end of ctx only shortens the pause
	}
	return back
}

// change calls f for each daemon that a command changes, and prints the outcomes. f can add to them.
func change(ctx context.Context, r Reach, o Output, w io.Writer, f func(context.Context, *admin.Client, *Outcome) (string, error)) error {
	ts, missing, err := r.several(ctx)
	if err != nil {
		return err
	}
	var done []Outcome
	for _, t := range ts {
		var more Outcome
		x := at(ctx, r, t, func(c context.Context, d *admin.Client) (string, error) { return f(c, d, &more) })
		x.Settings, x.Reloaded = more.Settings, more.Reloaded
		done = append(done, x)
	}
	return o.outcomes(w, append(done, missing...))
}

// Set changes settings of daemons, or shows them if there is no change.
func Set(ctx context.Context, r Reach, o Output, s api.Settings, w io.Writer) error {
	return change(ctx, r, o, w, func(c context.Context, d *admin.Client, x *Outcome) (string, error) {
		now, err := d.Set(c, s)
		if err == nil {
			x.Settings = &now
		}
		return settingsText(&now), err
	})
}

// settingsText lists the settings in force.
func settingsText(s *api.Settings) string {
	text := ""
	if s.Window != nil && s.PersonalWindow != nil && s.AcceleratedWindow != nil {
		text = fmt.Sprintf("window %d, personal window %d, accelerated window %d", *s.Window, *s.PersonalWindow, *s.AcceleratedWindow)
	}
	if s.LogLevel != "" {
		text += ", log level " + s.LogLevel
	}
	return strings.TrimPrefix(text, ", ")
}

// Reload makes daemons read their configuration again.
func Reload(ctx context.Context, r Reach, o Output, w io.Writer) error {
	return change(ctx, r, o, w, func(c context.Context, d *admin.Client, x *Outcome) (string, error) {
		changes, err := d.Reload(c)
		if err == nil {
			x.Reloaded = &changes
		}
		return reloadText(&changes), err
	})
}

func reloadText(x *api.Reloaded) string {
	text := "reloaded, nothing changed"
	if len(x.Changed) > 0 {
		text = "reloaded: " + strings.Join(x.Changed, "; ")
	}
	news := slices.DeleteFunc(slices.Clone(x.Ignored), func(s string) bool { return slices.Contains(x.Earlier, s) })
	if len(news) > 0 {
		text += "; only after a restart: " + strings.Join(news, "; ")
	}
	return text
}

// Terminate stops daemons at once.
func Terminate(ctx context.Context, r Reach, o Output, w io.Writer) error {
	return change(ctx, r, o, w, func(c context.Context, d *admin.Client, _ *Outcome) (string, error) {
		return textOf(d.Terminate(c))
	})
}

// CloseSession ends one client's session.
func CloseSession(ctx context.Context, r Reach, o Output, id uint64, w io.Writer) error {
	t, err := r.One(ctx, false)
	if err != nil {
		return err
	}
	return o.outcomes(w, []Outcome{at(ctx, r, t, func(c context.Context, d *admin.Client) (string, error) {
		return textOf(d.CloseSession(c, id))
	})})
}

// drainLook is the time between two requests to a daemon that drains or returns.
const drainLook = 200 * time.Millisecond

// DrainOptions are the options of a drain.
type DrainOptions struct {
	Deadline time.Duration // time for clients to leave; zero: none
	NoWait   bool          // begin the drain without waiting for its end
	Progress bool          // write a line whenever the number of sessions changes
}

// Drain makes a daemon refuse new clients, wait until the others have left, and shut down. It returns when the daemon
// has ended.
func Drain(ctx context.Context, r Reach, o Output, d DrainOptions, w io.Writer) error {
	t, err := r.One(ctx, false)
	if err != nil {
		return err
	}
	// zero would mean the default there
	want := api.Drain{Deadline: api.Duration(max(d.Deadline, time.Millisecond))}
	x := at(ctx, r, t, func(c context.Context, k *admin.Client) (string, error) {
		return textOf(k.Drain(c, want))
	})
	if x.err != nil || d.NoWait {
		return o.outcomes(w, []Outcome{x})
	}
	last, text := -1, "drained and stopped"
	over := false
	for {
		s, err := request(ctx, r.timeout(), t.Client.Status)
		if ctx.Err() != nil {
			return fmt.Errorf("stopped waiting; the drain continues: %w", ctx.Err())
		}
		if errors.Is(err, context.DeadlineExceeded) { // a daemon that hangs has not stopped
			return exit(err)
		}
		if u, ok := errors.AsType[*admin.UnreachableError](err); ok && u.Err != nil {
			x.Text = text
			return o.outcomes(w, []Outcome{x})
		}
		// Without a file, the other daemons forget a daemon that has left.
		if e, ok := errors.AsType[*api.Error](err); ok && (e.Code == api.CodeUnavailable || e.Code == api.CodeNotFound) {
			if t.left(ctx, r) {
				x.Text = text
				return o.outcomes(w, []Outcome{x})
			}
			err = nil // it is about to end
		}
		if err != nil {
			return exit(err)
		}
		if g := s.Draining; g != nil && d.Progress && !o.JSON && g.Sessions != last {
			last = g.Sessions
			fmt.Fprintf(w, "%s  %s left, for %v at most\n", cmp.Or(s.Name, x.Daemon), amount.Of(g.Sessions, "session"), g.Remaining)
		}
		if !over && err == nil { // the answer comes when the drain is over, and before the daemon has gone
			end, err := request(ctx, r.timeout(), t.Client.Drained)
			if over = err == nil && end.Over; over {
				text = "drained and stopped: " + end.Text()
			}
			if err == nil {
				continue
			}
		}
		_ = cli.Pause(ctx, drainLook) // the end of ctx only shortens the pause
	}
}

// left reports whether a daemon that gets forwarded requests has left the ring.
func (t *Target) left(ctx context.Context, r Reach) bool {
	if t.via == nil {
		return false
	}
	m, err := request(ctx, r.timeout(), t.via.Members)
	return err == nil && !slices.ContainsFunc(m.Members, func(x api.Member) bool { return x.Name == t.Name })
}

// CompleteComponents completes a partition on the command line with each daemon that is not in it yet.
func CompleteComponents(typed string, daemons []string) []string {
	done := strings.LastIndexAny(typed, ",/") + 1
	used := strings.FieldsFunc(typed[:done], func(r rune) bool { return r == ',' || r == '/' })
	var out []string
	for _, d := range daemons {
		if !slices.Contains(used, d) {
			out = append(out, typed[:done]+d)
		}
	}
	return out
}

// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/shared/amount"
)

// Report is the status of one daemon, or the reason for its absence.
type Report struct {
	Daemon string      `json:"daemon,omitempty"` // its name, if it is known
	At     string      `json:"at,omitempty"`     // its admin address
	Error  string      `json:"error,omitempty"`  // reason for a missing status
	Status *api.Status `json:"status,omitempty"`
	Delta  *Delta      `json:"delta,omitempty"` // since the last report of the same daemon
	// Cluster has all daemons of the cluster, if the command selected only this one.
	Cluster []*Report `json:"cluster,omitempty"`

	err  error
	when time.Time
}

// Delta has the differences between two reports of a daemon.
type Delta struct {
	Seconds       float64 `json:"seconds"`
	Messages      uint64  `json:"messages"` // delivered
	Packets       uint64  `json:"packets"`  // delivered
	Rounds        uint64  `json:"rounds"`
	Sent          uint64  `json:"sent"`
	Retransmitted uint64  `json:"retransmitted"`
}

// Watcher collects reports of daemons. It keeps the last one of each daemon to compute the difference.
type Watcher struct {
	reach Reach
	last  map[string]*Report // by ID of the daemon: a restart begins anew
	// summary says that the output needs no line for each daemon.
	summary bool
}

// NewWatcher returns a watcher without earlier reports.
func NewWatcher(r Reach) *Watcher { return &Watcher{reach: r, last: map[string]*Report{}} }

// Ask sends a request to all daemons. Reports are in the order of the targets.
func (w *Watcher) Ask(ctx context.Context, ts []Target) []*Report {
	out := make([]*Report, len(ts))
	admin.Each(len(ts), func(i int) {
		t := ts[i]
		r := &Report{Daemon: t.Name, At: t.Client.Address()}
		s, err := request(ctx, w.reach.timeout(), t.Client.Status)
		r.when = time.Now()
		if t.via != nil && errors.Is(err, context.DeadlineExceeded) { // the daemon that forwards the request runs
			err = fmt.Errorf("no answer through the ring within %v", w.reach.timeout())
		}
		if err != nil {
			r.err = err
			r.Error = err.Error()
		} else {
			r.Daemon = s.Name
			r.Status = &s
		}
		out[i] = r
	})
	w.compare(out)
	return out
}

// compare adds to each report the differences from the previous one of the same daemon.
func (w *Watcher) compare(rs []*Report) {
	for _, r := range rs {
		if r.Status == nil {
			continue
		}
		if before := w.last[r.Status.ID]; before != nil {
			r.Delta = delta(before.Status, r.Status, r.when.Sub(before.when))
		}
		w.last[r.Status.ID] = r
	}
}

func delta(a, b *api.Status, d time.Duration) *Delta {
	return &Delta{
		Seconds:       d.Seconds(),
		Messages:      b.Order.DeliveredMessages - a.Order.DeliveredMessages,
		Packets:       b.Order.DeliveredPackets - a.Order.DeliveredPackets,
		Rounds:        b.Order.Rounds - a.Order.Rounds,
		Sent:          b.Packets.Sent - a.Packets.Sent,
		Retransmitted: b.Packets.Retransmitted - a.Packets.Retransmitted,
	}
}

// failed returns an error if no daemon answered, or if a daemon selected by name did not.
func failed(rs []*Report) error {
	var errs []error
	var silent []string
	for _, r := range rs {
		if r.err != nil {
			errs = append(errs, r.err)
			silent = append(silent, cmp.Or(r.Daemon, r.At))
		}
	}
	switch {
	case len(errs) == 0:
		return nil
	case len(errs) == 1 && len(rs) == 1:
		return exit(errs[0])
	}
	// The reports say why. A refusal decides the exit status.
	err := fmt.Errorf("%d of %s did not answer: %s",
		len(errs), amount.Of(len(rs), "daemon"), strings.Join(silent, ", "))
	if e, ok := errors.AsType[*cli.ExitError](exit(errors.Join(errs...))); ok {
		return cli.Exit(e.Code, err)
	}
	return err
}

// look gets the reports of the daemons within reach at this time. If there is only one, it adds its cluster.
func (w *Watcher) look(ctx context.Context) ([]*Report, error) {
	ts, err := w.reach.Targets(ctx)
	if err != nil {
		return nil, err
	}
	rs := w.Ask(ctx, ts)
	if !w.reach.All && len(ts) == 1 {
		w.beside(ctx, ts[0], rs[0])
	}
	return rs, nil
}

// besideTime is the shortest timeout for daemons that the user has not named.
const besideTime = time.Second

// besideTimeout returns the timeout for so many daemons that the user has not named. A request and its answer take up
// to four rotations, which the token timeout allows for. The round trips bound that time too, so that a long
// TokenTimeout on a local network does not make the command wait for a hung daemon.
func (w *Watcher) besideTimeout(s *api.Status, daemons int) time.Duration {
	local := besideTime * time.Duration(1+admin.Turns(daemons)/2)
	longest := max(s.LongestRoundTrip(), s.Host.TimersRoundTrip)
	rotation := time.Duration(len(s.Members)) * time.Duration(longest) / 2
	travel := min(4*rotation, time.Duration(s.Host.TokenTimeout)).Round(besideTime)
	return max(local, min(local+travel, w.reach.timeout()))
}

// beside adds the other daemons' answers to the report of one. Their errors are not errors of the command.
func (w *Watcher) beside(ctx context.Context, t Target, r *Report) {
	if r.Status == nil || len(r.Status.Members)+len(r.Status.Missing) < 2 {
		return
	}
	if h := &r.Status.Host; w.summary && len(r.Status.Members) > api.AtOnce && (h.Starved || h.Slowdown > 1) {
		return // the answers of so many daemons would add to the overload
	}
	if t.via != nil {
		t.Client = t.via
	}
	var others []Target
	for _, x := range slices.Concat(r.Status.Members, r.Status.Missing) {
		if x.Name != r.Daemon {
			others = append(others, through(t, x.Name))
		}
	}
	brief := Watcher{reach: w.reach, last: w.last}
	brief.reach.Timeout = w.besideTimeout(r.Status, len(others))
	self := *r
	r.Cluster = append([]*Report{&self}, brief.Ask(ctx, others)...)
	slices.SortFunc(r.Cluster, func(a, b *Report) int { return strings.Compare(a.Daemon, b.Daemon) })
}

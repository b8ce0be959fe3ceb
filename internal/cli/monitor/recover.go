// SPDX-License-Identifier: Apache-2.0

package monitor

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
	"evensong/internal/admin/api"
)

// RecoverOptions selects the beginning of the new data.
type RecoverOptions struct {
	api.Recovery
	Yes bool // the operator has seen the losses
}

// Recover lets new data begin when a majority of the voters is lost. Without Yes, it shows what that would lose.
func Recover(ctx context.Context, r Reach, o RecoverOptions, w io.Writer) error {
	if o.Yes {
		return Command(ctx, r, func(c *admin.Client, ctx context.Context) (api.Done, error) {
			return c.RecoverData(ctx, o.Recovery)
		}, w)
	}
	return ask(ctx, &r, func(ctx context.Context, c *admin.Client) error {
		s, err := c.Status(ctx)
		if err != nil {
			return err
		}
		if err := s.CheckApart(); err != nil {
			return err
		}
		return preview(w, &s, &o.Recovery)
	})
}

// preview shows the losses of a recovery.
func preview(w io.Writer, s *api.Status, r *api.Recovery) error {
	d := &s.Data
	if d.Commits && len(d.Aside) > 0 {
		return fmt.Errorf("this daemon accepts updates; to end the wait of %s, run the command there",
			strings.Join(d.Aside, ", "))
	}
	if d.Commits {
		return errors.New("the daemons accept updates; there is nothing to recover")
	}
	if len(d.Choices) == 0 {
		return fmt.Errorf("the daemons have not compared their data: %s", d.Reason)
	}
	if err := writeCopies(w, d); err != nil {
		return err
	}
	lost, err := losses(s, r)
	if err != nil {
		return err
	}
	fmt.Fprintln(w, lost)
	writeStores(w, s)
	if names := missingVoters(d); names != "" {
		fmt.Fprintf(w, "First check the network to %s. If they still run, stop them: "+
			"they would continue with other data.\n", names)
	}
	return usage("nothing is changed; to begin with this data, add --yes")
}

func writeCopies(w io.Writer, d *api.DataState) error {
	fmt.Fprintf(w, "updates are waiting: %s\n\n", d.Reason)
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "DAEMON\tUPDATES\tDATA BEGAN\tCOPY")
	for _, c := range d.Choices {
		age, health := "older", ""
		switch {
		case c.Empty:
			age = "empty"
		case c.Unrelated:
			age = "unrelated"
		case c.Newest:
			age = "newest"
		}
		if c.Health != "" {
			health = ", " + c.Health
		}
		if c.Began.IsZero() {
			fmt.Fprintf(tw, "%s\t-\t-\tnone%s\n", c.Name, health)
		} else {
			fmt.Fprintf(tw, "%s\t%d\t%s\t%s%s\n", c.Name, c.Updates, c.Began.Format(time.DateTime), age, health)
		}
	}
	fmt.Fprintln(tw)
	return tw.Flush()
}

// writeStores says how far the stores of each disk machine are behind, as far as this daemon's copy knows.
func writeStores(w io.Writer, s *api.Status) {
	if s.Data.DiskMachines == nil {
		return
	}
	for _, o := range s.Data.DiskMachines.Machines {
		fmt.Fprintf(w, "\nthe stores of disk machine %q in space %q, at their last reports to %s:\n  %s\n\n",
			o.Name, o.Space, s.Name, strings.Join(o.Behind(), "\n  "))
	}
}

// missingVoters names the voters that are not connected.
func missingVoters(d *api.DataState) string {
	var names []string
	for _, v := range d.Voters {
		if !slices.ContainsFunc(d.Choices, func(c api.DataCopy) bool { return c.Name == v.Name }) {
			names = append(names, v.Name)
		}
	}
	return strings.Join(names, ", ")
}

// othersWithData names the daemons with updates of other data than the chosen one.
func othersWithData(d *api.DataState, chosen *api.DataCopy) string {
	var names []string
	for _, c := range d.Choices {
		if !c.Empty && !c.Began.IsZero() && (chosen.Empty || !c.Began.Equal(chosen.Began)) {
			names = append(names, c.Name)
		}
	}
	return strings.Join(names, ", ")
}

// losses describes the losses in a sentence.
func losses(s *api.Status, r *api.Recovery) (string, error) {
	d := &s.Data
	if r.Empty {
		return "all data of these daemons would be lost.", nil
	}
	var names []string
	for _, c := range d.Choices {
		names = append(names, c.Name)
	}
	i, err := findDaemon(s, names, r.From)
	switch {
	case r.From == "":
		return "", usage("choose a copy with --from DAEMON, or use --empty to start without data")
	case err != nil:
		return "", usage("%v", err)
	case i < 0:
		return "", fmt.Errorf("%s is not connected", r.From)
	case d.Choices[i].Began.IsZero():
		return "", fmt.Errorf("%s has no copy of the data", r.From)
	case (d.Choices[i].Empty || d.Choices[i].Unrelated) && othersWithData(d, &d.Choices[i]) != "":
		return fmt.Sprintf("all data of %s would leave the cluster: the copy of %s lacks its updates.\n"+
			"First save it for an import: evensong data export --all --stale -s HOST -f FILE", othersWithData(d, &d.Choices[i]), r.From), nil
	case d.Choices[i].Unrelated:
		return fmt.Sprintf("the copies have forked: updates that the copy of %s lacks would leave the cluster.\n"+
			"First save the others for an import: evensong data export --all --stale -s HOST -f FILE", r.From), nil
	case d.Choices[i].Health == "damaged":
		return fmt.Sprintf("the copy of %s is damaged: all updates after the damage would be lost.", r.From), nil
	case d.Choices[i].Newest && slices.ContainsFunc(d.Choices, func(c api.DataCopy) bool { return c.Health != "" }):
		return "updates that only absent daemons have, or that a disk has lost, would be lost.", nil
	case d.Choices[i].Newest:
		return "updates that only absent daemons have would be lost.", nil
	}
	return fmt.Sprintf("the copy of %s is not the newest: later updates would be lost.", r.From), nil
}

// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/shared/jitter"
)

// ask calls f with a daemon, which may wait a few seconds for the others. It gives a refusal its exit status.
func ask(ctx context.Context, r *Reach, f func(context.Context, *admin.Client) error) error {
	t, err := r.One(ctx, true)
	if err != nil {
		return err
	}
	defer t.Client.Close()
	ctx, cancel := r.Limit(ctx)
	defer cancel()
	return Refusal(f(ctx, t.Client))
}

// Voters lists the voters.
func Voters(ctx context.Context, r Reach, o Output, w io.Writer) error {
	return ask(ctx, &r, func(ctx context.Context, c *admin.Client) error {
		s, err := c.Status(ctx)
		if err != nil {
			return err
		}
		if o.JSON {
			return cli.WriteJSON(w, s.Data.Voters)
		}
		return writeVoters(w, s.Data.Voters)
	})
}

// writeVoters prints the table of voters.
func writeVoters(w io.Writer, voters []api.DataVoter) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "VOTER\tCOMPLETE\tMAY STOP")
	for _, v := range voters {
		complete := "no"
		switch {
		case v.Complete:
			complete = "yes"
		case v.Unconfirmed:
			complete = "unknown: this daemon cannot know the voters until it accepts updates"
		case v.Vacant:
			complete = "no: it does not count toward the quorum until it has connected"
		case v.Outdated:
			complete = "no: its release cannot apply the data's format; upgrade it"
		case v.Store != "":
			complete = "no: " + v.Store
		case v.CannotWrite():
			complete = "no: its disk " + v.Disk
		}
		mayStop := "unknown"
		switch {
		case v.MayStop:
			mayStop = "yes"
		case v.MustStay != "":
			mayStop = "no: " + v.MustStay
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\n", v.Name, complete, mayStop)
	}
	return tw.Flush()
}

// progressPause is the least time between two lines about a removal that waits.
const progressPause = 5 * time.Second

// ChangeVoters adds or removes a voter. While a removal waits for stores, it tells progress why, until the timeout.
func ChangeVoters(ctx context.Context, r Reach, v api.VoterChange, w, progress io.Writer) error {
	return Command(ctx, r, func(c *admin.Client, ctx context.Context) (api.Done, error) {
		var waiting error
		for told := (time.Time{}); ; jitter.Sleep(ctx, time.Second/4) {
			done, err := c.ChangeVoters(ctx, v)
			e, _ := errors.AsType[*api.Error](err)
			switch {
			case waiting != nil && err != nil && ctx.Err() != nil:
				return done, fmt.Errorf("timed out (--timeout), so keep %s running, and repeat the command: %w",
					v.Remove, waiting)
			case waiting != nil && e != nil && e.Reason == api.ReasonNoVoter: // it has finished between two requests
				return api.Done{Text: v.Remove + " is no longer a voter"}, nil
			case e == nil || e.Reason != api.ReasonWaiting:
				return done, err
			case time.Since(told) >= progressPause:
				told = time.Now()
				_, _ = fmt.Fprintln(progress, err) // the result follows
			}
			waiting = err
		}
	}, w)
}

// Command sends a command to a daemon, and prints its answer.
func Command(ctx context.Context, r Reach, do func(*admin.Client, context.Context) (api.Done, error), w io.Writer) error {
	return ask(ctx, &r, func(ctx context.Context, c *admin.Client) error {
		done, err := do(c, ctx)
		if err == nil {
			_, err = fmt.Fprintln(w, done.Text)
		}
		return err
	})
}

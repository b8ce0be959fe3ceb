// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
)

// retryPause is between attempts to find a daemon that answers.
const retryPause = time.Second

// Follow prints the newest events of daemons, and then each later one, until ctx ends. When its daemon stops, it
// continues at another one, and reports that on notes. No event is lost or repeated.
func Follow(ctx context.Context, r monitor.Reach, c Choice, asJSON bool, w, notes io.Writer) error {
	position, width, told := "", 0, false
	show := func(list []history.Record, next string) error {
		position, told = next, false
		list = slices.DeleteFunc(list, func(e history.Record) bool { return !c.wants(&e) })
		if asJSON {
			for _, e := range list {
				if err := json.NewEncoder(w).Encode(&e); err != nil {
					return &writeError{err}
				}
			}
			return nil
		}
		for _, r := range rows(list) {
			names := r.names()
			width = max(width, len(names))
			if _, err := fmt.Fprintf(w, "%s  %-*s  %s\n", r.time.Local().Format(timeFormat), width, names, r.text); err != nil {
				return &writeError{err}
			}
		}
		return nil
	}
	for {
		targets, err := r.Targets(ctx)
		for _, t := range targets {
			err = t.Client.Follow(ctx, len(r.Admin) != 1, position, c.Limit, c.Group, show)
			t.Client.Close()
			if ctx.Err() != nil {
				return nil
			}
			if w, ok := errors.AsType[*writeError](err); ok {
				return w.error
			}
			if e, ok := errors.AsType[*api.Error](err); ok && e.Refused() {
				return monitor.Refusal(err)
			}
		}
		if position == "" {
			return err // there was never a daemon
		}
		if !told {
			told = true
			fmt.Fprintf(notes, "%v; trying again until a daemon answers\n", err)
		}
		if cli.Pause(ctx, retryPause) != nil {
			return nil
		}
	}
}

// writeError is an error of the output, not of a daemon.
type writeError struct{ error }

// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/shared/jitter"
)

// An operator repeats a command that has come too early. A program that embeds the daemon calls right after a start, so
// the functions here retry on its behalf.

const (
	// searchTime is how long a daemon may need to find the other running daemons.
	searchTime = node.SearchTime
	// awaitPause is the time between two attempts.
	awaitPause = 20 * time.Millisecond
)

var errSearching = errors.New("the daemon has just started, and is searching for the other daemons")

// await repeats try until its result is final, or ctx ends. An error that is not final says why the call waits.
func await(ctx context.Context, try func() (isFinal bool, err error)) error {
	var why error
	for {
		isFinal, err := try()
		lacksReason := err != nil && err == ctx.Err() //nolint:errorlint // a wrapped error has a reason
		switch {
		case lacksReason: // keep the reason of the previous attempt
		case isFinal:
			return err
		default:
			why = err
		}
		pause := awaitPause
		if _, isPending := errors.AsType[disklog.Pending](err); isPending {
			pause *= 10 // each attempt counts all stores
		}
		if jitter.Sleep(ctx, pause) {
			continue
		}
		if why == nil {
			return ctx.Err()
		}
		return advice.Errorf("%w: %w", ctx.Err(), why)
	}
}

// AwaitUpdates waits until the daemon accepts updates. It gives up if the daemon neither has voters nor joins, and
// finds no data.
func (c *Control) AwaitUpdates(ctx context.Context) error {
	return await(ctx, func() (bool, error) {
		var why advice.Text
		var lacksVoters bool
		err := c.host.Read(ctx, func(m *node.Machine, now time.Duration) {
			why = m.WhyWaiting()
			isWaiting := m.Replica().Undecided()
			hasVoters := len(m.Replica().VoterStates()) > 0 || m.Replica().Joins()
			lacksVoters = isWaiting && !hasVoters && now >= searchTime
		})
		if err != nil || why.IsZero() {
			return true, err
		}
		return lacksVoters, advice.Errorf("updates are waiting: %s", why)
	})
}

// AwaitVoters changes the voters, and waits until the change has committed and a new voter is complete. A daemon that
// is a voter already may be added again. A daemon that stays away for searchTime is an error: its name may be wrong.
func (c *Control) AwaitVoters(ctx context.Context, v api.VoterChange) error {
	var awaySince time.Time
	r := &removal{Control: c, isForced: v.Force}
	var isKnown, isProposed bool
	err := await(ctx, func() (bool, error) {
		err := c.AwaitUpdates(ctx)
		if err == nil && !isKnown { // only once, so that a repetition cannot remove a second voter with a similar name
			r.short, isKnown, err = c.findDaemon(ctx, cmp.Or(v.Add, v.Remove))
		}
		if err != nil {
			return true, err
		}
		err = c.changeVoters(ctx, v, r)
		isProposed = isProposed || errors.Is(err, errNotAgreed)
		isListed := errors.Is(err, replica.ErrVotes) || (isProposed && errors.Is(err, replica.ErrNoVoter))
		if err == nil || isListed {
			isProposed = true
			err = c.checkSettled(ctx, v.Add, r.short)
		}
		if !errors.Is(err, replica.ErrAway) {
			awaySince = time.Time{}
			return !isTransient(err), err
		}
		if awaySince.IsZero() {
			awaySince = time.Now()
		}
		return time.Since(awaySince) >= searchTime, err
	})
	if v.Add == "" {
		_, err = r.finish(ctx, v.Remove, err)
	}
	return err
}

var errIncomplete = errors.New("the new voter is still copying the data")

// checkSettled fails unless the voters are committed, and the added voter is complete. added may be empty. short is
// its short name.
func (c *Control) checkSettled(ctx context.Context, added, short string) error {
	var why error
	isComplete := func(v node.DataVoter) bool { return v.Name == short && v.Complete }
	cannotWrite := func(v node.DataVoter) bool { return v.Name == short && v.Disk != "" && !v.Complete }
	err := c.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
		_, isConnected := m.Member(short)
		switch {
		case !m.Replica().Agreed():
			why = errNotAgreed
		case added == "":
		case !isConnected:
			why = refusal(added, replica.ErrAway)
		case slices.ContainsFunc(m.DataVoters(), cannotWrite):
			why = fmt.Errorf("%w, but cannot write it; check its disk", errIncomplete)
		case !slices.ContainsFunc(m.DataVoters(), isComplete):
			why = errIncomplete
		default:
			why = checkStores(clusterOf(m), short)
		}
	})
	if err != nil {
		return err
	}
	return why
}

// checkStores fails while a store of a voter is becoming complete. It ignores a store that does not run, because the
// voter's program may open that only after it has added itself.
func checkStores(cluster *disklog.Cluster, short string) error {
	for i, s := range cluster.Standings() {
		if cluster.Voters[i].Name == short && s.Copying != "" {
			return fmt.Errorf("%w of the %s", errIncomplete, s.Copying)
		}
	}
	return nil
}

// isTransient reports whether a change of the voters can succeed later without an operator.
func isTransient(err error) bool {
	transient := []error{errNotAgreed, errIncomplete, context.DeadlineExceeded,
		replica.ErrNotStarted, replica.ErrCopying, replica.ErrChanging, replica.ErrNoMajority}
	_, isPending := errors.AsType[disklog.Pending](err)
	return isPending || slices.ContainsFunc(transient, func(e error) bool { return errors.Is(err, e) })
}

// AwaitRecovery recovers the data, and waits until the daemon accepts updates. No operator has seen a preview, so the
// daemon first searches for the missing voters, and refuses while it hears of one.
func (c *Control) AwaitRecovery(ctx context.Context, reader advice.Reader, r api.Recovery) error {
	var done api.Done
	err := await(ctx, func() (bool, error) {
		s, err := c.StatusFor(ctx, reader)
		if err != nil {
			return true, err
		}
		if !s.Data.Commits && time.Duration(s.Uptime) < searchTime {
			return false, errSearching
		}
		err = s.CheckApart()
		if err == nil {
			done, err = c.RecoverData(ctx, r)
		}
		return !errors.Is(err, replica.ErrComparing), err
	})
	if err != nil {
		return err
	}
	c.host.Config().Logger.Info("the daemons have accepted a recovery", "result", done.Text)
	err = c.AwaitUpdates(ctx)
	if err != nil {
		return err
	}
	return c.awaitApplied(ctx)
}

// awaitApplied waits until a daemon that has the log has also applied it. Until then, no voter is complete.
func (c *Control) awaitApplied(ctx context.Context) error {
	return await(ctx, func() (bool, error) {
		var isApplying bool
		err := c.host.Read(ctx, func(m *node.Machine, now time.Duration) {
			me := m.Status(now).Me.Name
			hasLog := func(v node.DataVoter) bool { return v.Name == me && v.Complete }
			isApplying = m.IsLoadingData() && slices.ContainsFunc(m.DataVoters(), hasLog)
		})
		if err != nil || !isApplying {
			return true, err
		}
		return false, errors.New("the daemon is still loading the recovered data")
	})
}

// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// listTime is how long programs whose members follow the voters need to take a name out of their rosters.
const listTime = 2500 * time.Millisecond

// A removal takes a daemon out of the voters and the rosters.
type removal struct {
	*Control
	short    string
	isForced bool

	warnings   []string // for the operator
	hasChanged bool     // a roster
}

func (r *removal) warn(texts ...string) {
	r.warnings = slices.Compact(slices.Sorted(slices.Values(append(r.warnings, texts...))))
}

// check fails unless the other stores have the data, or the removal is forced.
func (r *removal) check(cluster *disklog.Cluster) error {
	warnings, err := cluster.MayRemove(r.short)
	if err != nil && r.isForced {
		warnings, err = append(warnings, disklog.ForcedWarning), nil
	}
	r.warn(warnings...)
	if errors.Is(err, disklog.ErrLastCopy) {
		return advice.Errorf("%w. To remove it nevertheless, %s", err, advice.ForceRemoval)
	}
	return err
}

// leaveRosters waits until the stores of a daemon without a vote have left the rosters, because an operator may destroy
// them next. A running store stays if a program keeps listing it.
func (r *removal) leaveRosters(ctx context.Context) error {
	began := time.Now()
	err := await(ctx, func() (bool, error) {
		var cluster *disklog.Cluster
		var commits bool
		patience := listTime
		err := r.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
			cluster, commits = clusterOf(m), m.DataStatus().Commits
			if cluster.Runs[r.short] == 0 { // its store may have died with it
				patience = max(patience, time.Duration(r.host.DataState(m).Lease)+time.Second/2)
			}
		})
		if err != nil {
			return true, err
		}
		isLeaving := func(e *disklog.Entries) bool { return len(cluster.Leaving(e.Log(cluster.Epoch), r.short)) > 0 }
		if !cluster.IsLoading && !slices.ContainsFunc(cluster.Logs, isLeaving) {
			return true, nil
		}
		err = r.check(cluster)
		for i := 0; i < len(cluster.Logs) && err == nil; i++ {
			err = r.leaveRoster(ctx, cluster, cluster.Logs[i], commits && time.Since(began) >= patience)
		}
		return !isTransient(err), err
	})
	if err != nil {
		return advice.Errorf("it is no voter, but keep its store, and repeat the removal: %w", err)
	}
	return nil
}

// leaveRoster makes one attempt for one disk machine. isLate says that the entries of the stores are current.
func (r *removal) leaveRoster(ctx context.Context, cluster *disklog.Cluster, e *disklog.Entries, isLate bool) error {
	l := e.Log(cluster.Epoch)
	for _, name := range cluster.Leaving(l, r.short) {
		var err error
		switch {
		case l.Runs(name) && !isLate:
			err = disklog.Pending("it waits for the programs' lists, or for the lease of that store")
		case l.Runs(name) && l.StaysListed(name):
			r.warn(fmt.Sprintf("%q stays a member of disk machine %q in space %q, because programs list it; keep its "+
				"store until it has left the roster", name, e.Name, e.Space))
		default: // check has judged the stores
			err = r.transact(ctx, e.Space, l.Drop(e.Name, name))
			r.hasChanged = r.hasChanged || err == nil
		}
		if err != nil {
			return advice.Errorf("disk machine %q in space %q still has the member %q: %w", e.Name, e.Space, name, err)
		}
	}
	return nil
}

// transact changes the log of a disk machine.
func (c *Control) transact(ctx context.Context, space string, t disklog.Transaction) error {
	r := datajson.Request{Do: datajson.DoTransact, Space: space}
	for _, k := range t.Checks {
		r.If = append(r.If, datajson.Condition{Map: k.Object, Key: k.Key, Version: &k.Version, Machine: true})
	}
	for _, w := range t.Writes {
		step := datajson.Step{Do: datajson.DoPut, Map: w.Object, Key: w.Key, Bytes: w.Value, Machine: true}
		if w.Do == update.WriteDelete {
			step.Do = datajson.DoDelete
		}
		r.Then = append(r.Then, step)
	}
	a, err := c.Data(ctx, r)
	switch {
	case err != nil || a.Outcome == datajson.Done:
		return err
	case a.Outcome == datajson.Full:
		return errors.New(a.Text)
	}
	return disklog.Pending(a.Text)
}

// finish completes a removal after the change of the voters, whose result is err. For a daemon that had no vote, it
// still finishes an earlier removal.
func (r *removal) finish(ctx context.Context, name string, err error) (api.Done, error) {
	if err != nil && !errors.Is(err, replica.ErrNoVoter) {
		return api.Done{}, err
	}
	failure := r.leaveRosters(ctx)
	if failure != nil || (err != nil && !r.hasChanged) {
		return api.Done{}, cmp.Or(failure, err)
	}
	for _, w := range r.warnings {
		r.host.Config().Logger.Warn("the removal of a voter needs attention", "daemon", name, "reason", w)
	}
	return api.Done{Text: strings.Join(append([]string{name + " is no longer a voter"}, r.warnings...), "; ")}, nil
}

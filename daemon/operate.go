// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/replicated"
)

// Errors of the methods that operate the cluster. Test for them with errors.Is.
var (
	// ErrNotVoter is the error of [Daemon.RemoveVoter] for a daemon that has no vote.
	ErrNotVoter = replica.ErrNoVoter
	// ErrLastCopy is the error of [Daemon.RemoveVoter] if too few stores would have the data of a disk machine.
	ErrLastCopy = replicated.ErrLastCopy
	// ErrNothingToRecover is the error of [Daemon.Recover] while a majority of the voters has the data.
	ErrNothingToRecover = replica.ErrCommits
	// ErrExists is the error of [Daemon.Bootstrap] if a connected member has data, or a cluster has this voter.
	ErrExists = replica.ErrExists
	// ErrSilentPeers is the error of [Daemon.Bootstrap] while a configured peer is not connected.
	ErrSilentPeers = node.ErrSilentPeers
)

// Bootstrap creates the empty data of a new cluster whose members have [Config.Join]. This member becomes the only
// voter: add the others with [Daemon.AddVoter]. Bootstrap returns when the member accepts updates. With
// [Config.FirstVoters], a cluster needs no such call.
//
// Call it once, at one member, and only at an operator's request. Do not call it at each start: a member that has lost
// its disk could create a second cluster. If a connected member has data, or while a cluster calls this member as its
// voter, the error is [ErrExists]. While a configured peer is not connected, it is [ErrSilentPeers], because that peer
// may have data.
//
// Bootstrap waits until 5 s after the start, so that a former cluster can find this member. It does not wait if the
// member has no [Config.AdvertiseHost] and has met all its peers, or if it has no peers and [Config.Bind] has port 0.
func (d *Daemon) Bootstrap(ctx context.Context) error { return d.bootstrap(ctx, api.Bootstrap{}, "") }

// ForceBootstrap is [Daemon.Bootstrap] for a cluster whose other members do not run yet. It ignores silent peers.
// It still waits during the first 5 s after the start, and still fails with [ErrExists].
func (d *Daemon) ForceBootstrap(ctx context.Context) error {
	return d.bootstrap(ctx, api.Bootstrap{Force: true}, "forced")
}

func (d *Daemon) bootstrap(ctx context.Context, b api.Bootstrap, what string) error {
	_, err := d.host.Control().Bootstrap(ctx, b)
	d.host.Control().Server().Audit("bootstrap", what, err)
	return d.failure("bootstrap", err)
}

// Voters returns the daemons that count for the majority of the replicated data, sorted by name. Only a daemon that
// accepts updates can know them, so Voters waits for a majority as long as ctx lasts. [Daemon.Status] does not wait.
func (d *Daemon) Voters(ctx context.Context) ([]Voter, error) {
	err := d.host.Control().AwaitUpdates(ctx)
	if err != nil {
		return nil, d.failure("list the voters", err)
	}
	s, err := d.Status(ctx)
	return s.Voters, err
}

// AddVoter makes a running daemon a voter. Any member can call it, also the new one right after its start. The cluster
// accepts updates meanwhile, and has at most seven voters.
//
// AddVoter returns when the new voter has the daemons' data, and its running stores of disk machines have theirs. It
// waits for that and for a majority as long as ctx lasts, but only 5 s for a daemon that is not connected. For a daemon
// that is a voter already, it only waits. If ctx ends, the change can still take effect: repeat the call.
//
// A member that adds itself at each start undoes its removal when it restarts.
//
// Without [Config.Join], add the name to [Config.Voters] of each member afterwards, for its next start.
func (d *Daemon) AddVoter(ctx context.Context, name string) error {
	return d.changeVoters(ctx, "add", name, api.VoterChange{Add: name})
}

// RemoveVoter removes a daemon from the voters. It may be this daemon, or one that is gone. A daemon that still runs
// keeps its copy of the data, and serves its program.
//
// RemoveVoter returns when the change has taken effect. It waits as long as ctx lasts for a majority of the old voters,
// and until most of the remaining ones are complete. If ctx ends, the change can still take effect. Keep the member,
// and repeat the call until it returns nil or [ErrNotVoter].
//
// The daemon's stores also leave the rosters of the disk machines, unless they run and a program keeps listing them.
// For a running store, RemoveVoter first waits until a majority of the remaining members has the data, and at least a
// chosen number of copies. If too few members would remain, or a stopped store may have the only copy, the error is
// [ErrLastCopy]. After a recovery, a stopped store leaves in any case, and the log says that it may be newer.
//
// Without [Config.Join], remove the name from [Config.Voters] of the other members afterwards, for their next start.
func (d *Daemon) RemoveVoter(ctx context.Context, name string) error {
	return d.changeVoters(ctx, "remove", name, api.VoterChange{Remove: name})
}

// ForceRemoveVoter is [Daemon.RemoveVoter] for a member whose stores may have the only copy of acknowledged writes.
func (d *Daemon) ForceRemoveVoter(ctx context.Context, name string) error {
	return d.changeVoters(ctx, "force the removal of", name, api.VoterChange{Remove: name, Force: true})
}

func (d *Daemon) changeVoters(ctx context.Context, verb, name string, change api.VoterChange) error {
	if name == "" {
		return fmt.Errorf("%s a voter: the name is empty; use the Config.Name of a daemon", verb)
	}
	err := d.host.Control().AwaitVoters(ctx, change)
	d.host.Control().Server().Audit("voters", verb+" "+name, err)
	return d.failure(fmt.Sprintf("%s the voter %q", verb, name), err)
}

// Recovery chooses the data for [Daemon.Recover]. Set exactly one field.
type Recovery struct {
	From  string // the connected daemon whose copy the cluster keeps: see [Status.Copies]
	Empty bool   // begin without data
}

// Recover lets the cluster continue after a majority of its voters is lost permanently, such as the first of two hosts.
// Call it at one member. It returns when the daemon accepts updates.
//
// Recover loses the updates that the chosen copy lacks. So let a person decide, and never call it automatically. First
// make sure that the missing daemons have stopped: a majority that is only cut off continues with the old data. Recover
// refuses while it hears of a missing voter, or of a peer with another cluster key or a release before 0.8.0. A daemon
// that has just started first searches for 5 s. If a majority has the data, the error is [ErrNothingToRecover].
//
// The connected daemons of [Config.Voters] become the voters, and the absent ones vote when they return. Start those
// one by one: a majority of them would continue with the old data. With [Config.Join], the voters of the chosen copy
// take the place of that list, or this member for empty data. If none of the voters is connected, the chosen daemon
// becomes the only one. Programs must open their maps and state machines again, and locks wait for one lease.
//
// At a member whose data is set aside, choose a member of the working cluster. This member then takes that data.
func (d *Daemon) Recover(ctx context.Context, r Recovery) error {
	if r.Empty == (r.From != "") {
		return errors.New("recover: set either From, to a name in Status.Copies, or Empty")
	}
	what := "from " + r.From
	if r.Empty {
		what = "empty"
	}
	err := d.host.Control().AwaitRecovery(ctx, d.reader, api.Recovery(r))
	d.host.Control().Server().Audit("recover", what, err)
	return d.failure("recover", err)
}

// UpgradeData gives the data the newest format version of this release. Daemons upgrade older data to version 6 by
// themselves. The call raises it to version 7, which release 0.8.0 cannot use.
func (d *Daemon) UpgradeData(ctx context.Context) error {
	c := d.host.Control()
	err := c.AwaitUpdates(ctx)
	if err == nil {
		_, err = c.UpgradeData(ctx)
	}
	c.Server().Audit("upgrade", "", err)
	return d.failure("upgrade the data", err)
}

// AcknowledgeLoss ends this daemon's reports of lost updates, in [Status.Problems], its log and its metrics. First save
// the updates that you need, as the report says. AcknowledgeLoss deletes no data.
func (d *Daemon) AcknowledgeLoss(ctx context.Context) error {
	_, err := d.host.Control().AcknowledgeData(ctx)
	d.host.Control().Server().Audit("acknowledge", "", err)
	return d.failure("acknowledge the loss", err)
}

// failure returns the error of an operation with advice for a program, or nil.
func (d *Daemon) failure(operation string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, net.ErrClosed) && d.hasEnded() {
		err = errStopped
	}
	err = advice.Errorf("%s: %w", operation, err)
	return &wordedError{d.host.Control().WithLongNames(d.reader.Say(err)), err}
}

// wordedError has the text of its cause for the program.
type wordedError struct {
	text  string
	cause error
}

func (e *wordedError) Error() string { return e.text }
func (e *wordedError) Unwrap() error { return e.cause }

// hasEnded reports whether the daemon's loop has ended.
func (d *Daemon) hasEnded() bool {
	select {
	case <-d.host.Over():
		return true
	default:
		return false
	}
}

// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/shared/inproc"
)

// exitPoll is the time between two checks whether the program still needs a daemon that wants to stop.
const exitPoll = 2 * time.Millisecond

// errStopped is the error of a space whose daemon has stopped.
var errStopped error = &wordedError{"the embedded daemon has stopped", client.ErrClosed}

// exit is the state of a daemon's stop. The daemon first closes its spaces, so that their locks pass on at once. Then
// it leaves the cluster.
type exit struct {
	start  context.Context // the context of Start
	detach func() bool     // stops watching that context
	begin  func()          // starts leave, once
	spaces atomic.Int64    // counts the open spaces of Daemon.Open

	stopping, ended context.Context // see inproc.Daemon
	stop            context.CancelCauseFunc
}

// watchExit prepares the ways in which the daemon stops.
func (d *Daemon) watchExit(ctx context.Context) {
	e := &d.exit
	var end context.CancelFunc
	e.start = ctx
	e.stopping, e.stop = context.WithCancelCause(context.Background())
	e.ended, end = context.WithCancel(context.Background())
	e.begin = sync.OnceFunc(func() { go d.leave() })
	e.detach = context.AfterFunc(ctx, e.begin)
	go func() {
		select {
		case <-d.host.Closing(): // an operator drains the daemon
		case <-d.host.Over():
		}
		e.stop(errStopped)
		<-d.host.Over()
		end()
	}()
}

// leave closes the spaces, and begins to leave the cluster.
func (d *Daemon) leave() {
	defer d.host.Leave()
	e := &d.exit
	canceled := e.start.Err()
	if canceled != nil {
		e.stop(fmt.Errorf("%w: %w", errStopped, canceled))
	}
	e.stop(errStopped)
	// A lock holder that uses a socket can move to another daemon. So wait for it only if the context of Start has
	// ended, which the holder may share.
	name := inproc.Name{Cluster: d.cluster, Daemon: d.name}
	isNeeded := func() bool { return e.spaces.Load() > 0 || (canceled != nil && inproc.HasHolders(name)) }
	if !isNeeded() {
		return
	}
	lease := d.lease()
	late := time.After(lease)
	for isNeeded() {
		select {
		case <-time.After(exitPoll):
		case <-e.ended.Done():
			return
		case <-late:
			d.host.Leave() // first, because the log's handler may block
			d.host.Config().Logger.Warn("the daemon stops although the program still uses it, so locks pass on late; "+
				"return from the functions of Lock, Lead and Split when their context ends", "for", lease)
			return
		}
	}
}

// lease returns the lease of locks that is in force.
func (d *Daemon) lease() time.Duration {
	lease := dataserver.SessionTime
	// The call fails only if the daemon has ended.
	_ = d.host.Read(context.Background(), func(m *node.Machine, _ time.Duration) {
		lease = max(lease, m.DataUsage().Lease)
	})
	return lease
}

// Close stops the daemon and waits until it has ended. It returns the result of Err, and may be called more than once.
//
// Close first closes the spaces of [Daemon.Open], as [replicated.Space.Close] does. That ends the contexts of their
// functions that lead or hold a lock. The daemon stays until these functions have returned, but at most for one lease:
// 3 s with default timers. Then it leaves its cluster, which takes a few seconds at most. If other members are still
// copying data that this daemon has only in memory, it stays up to 30 s more.
func (d *Daemon) Close() error {
	d.exit.detach()
	d.exit.begin()
	<-d.Done()
	return d.Err()
}

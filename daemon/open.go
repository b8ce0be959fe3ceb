// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"evensong/client"
	"evensong/internal/proto/advice"
	"evensong/internal/shared/inproc"
	"evensong/replicated"
)

// setVoters is the advice for a daemon that cannot begin replicated data.
var setVoters = advice.SetVoters.For(advice.Fields)

// Open opens a space of replicated data on this daemon. The connection is in memory: see [Daemon.Dial]. With
// [replicated.WithLatest], most reads need no message, on every system.
//
// Open returns when updates take effect. It waits for the other members as long as ctx lasts, so they may start in any
// order. A new cluster needs all its voters once, and afterwards a majority. If ctx ends, the error says which voters
// are missing. ctx limits Open only. A member with [Config.Join] waits for the data in the same way, and logs the peers
// that it waits for. A daemon with neither Join nor [Config.Voters] can use the data of others, but waits only 5 s.
//
// The space never moves to another daemon. While this one is cut off from the majority, calls fail with
// [replicated.ErrNoMajority] after 5 s, and a leader loses its lead. The space works again when the majority is back.
// A program that wants to move passes addresses to [replicated.Open].
//
// The space closes when the daemon stops: see [Daemon.Close]. Its calls then fail with an error that matches
// [client.ErrClosed]. If the context of [Start] has stopped the daemon, the error also matches that context's error.
func (d *Daemon) Open(ctx context.Context, space string, opts ...replicated.Option) (*replicated.Space, error) {
	return d.open(ctx, space, false, opts)
}

// Space is [Daemon.Open] without the wait for a quorum. The calls of the space wait instead, as during an outage. So a
// service can set up its handlers at once, also the one that calls [Daemon.Recover]: see [replicated.KeepMachine].
func (d *Daemon) Space(space string, opts ...replicated.Option) (*replicated.Space, error) {
	return d.open(context.Background(), space, true, opts)
}

func (d *Daemon) open(ctx context.Context, space string, atOnce bool, opts []replicated.Option,
) (*replicated.Space, error) {
	if d.isLone && !d.expectsData {
		return nil, fmt.Errorf("open space %q: %w: replicated data needs voters; %s", space, ErrConfig, setVoters)
	}
	name, run := d.host.Control().Identity(ctx)
	d.exit.spaces.Add(1)
	own := &inproc.Daemon{
		Name:           name,
		Run:            run,
		Dial:           d.connect,
		Page:           d.host.Page,
		AwaitsMajority: d.expectsData,
		OpensAtOnce:    atOnce,
		Problems:       &d.host.Control().Machines,
		Logger:         d.logger,
		Stopping:       d.exit.stopping,
		Ended:          d.exit.ended,
		Closed:         sync.OnceFunc(func() { d.exit.spaces.Add(-1) }),
	}
	opts = append(slices.Clip(opts), inproc.Option[replicated.Option](own))
	s, err := replicated.Open(ctx, inproc.Address, space, opts...)
	if err == nil {
		return s, nil
	}
	own.Closed()
	switch {
	case ctx.Err() == nil && d.exit.stopping.Err() != nil:
		return nil, fmt.Errorf("open space %q: %w", space, context.Cause(d.exit.stopping))
	case !d.expectsData && errors.Is(err, replicated.ErrNoMajority):
		return nil, fmt.Errorf("%w. In an embedded daemon, %s", err, setVoters)
	}
	return nil, err
}

// Dial opens a session with this daemon, in the Evensong protocol. The connection is in memory, so the daemon needs
// neither [Config.Listen] nor [Config.Unix].
//
// The daemon treats the session like one at a Unix socket, with the user of this process. It counts against
// [Config.MaxSessions], and [Config.AccessRules] apply. It needs no TLS. The session ends with the daemon.
func (d *Daemon) Dial(ctx context.Context, opts ...client.Option) (*client.Conn, error) {
	return client.Dial(ctx, inproc.Address, append(slices.Clip(opts), client.WithDialFunc(d.connect))...)
}

// connect is the [client.DialFunc] of connections in memory.
func (d *Daemon) connect(ctx context.Context, _, _ string) (net.Conn, error) {
	return d.host.Connect(ctx)
}

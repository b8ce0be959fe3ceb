// SPDX-License-Identifier: Apache-2.0

// Package inproc connects a daemon to the clients in its own process. Package replicated thus imports no daemon, and
// needs no exported names for one.
//
//	inproc.go   what a space knows of its daemon     pipe.go    a connection in memory
//	holders.go  the spaces that a daemon waits for   stream.go  one direction of it
//	problems.go the problems of state machines
package inproc

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"

	"evensong/internal/shared/shm"
)

// Address is what package client dials for a pipe. It appears in errors.
const Address = "evensong://unix:in-memory"

// Daemon is an embedded daemon, as one of its spaces sees it.
type Daemon struct {
	// Name is the daemon's short name, and Run differs after each of its starts.
	Name string
	Run  uint32
	// Dial opens a connection. It ignores the network and the address.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Page returns the daemon's page for latest reads.
	Page func(ctx context.Context) (*shm.Reader, error)
	// AwaitsMajority says that Open waits for a majority as long as its context lasts.
	AwaitsMajority bool
	// OpensAtOnce says that Open returns as soon as it has a connection. It takes precedence over AwaitsMajority.
	OpensAtOnce bool
	// Problems and Logger receive the problems of state machines. A nil Logger means slog.Default.
	Problems *Problems
	Logger   *slog.Logger

	// Stopping ends when the daemon wants to stop, and at the latest with Ended. Its cause is the error for the calls
	// of the space.
	Stopping context.Context
	// Ended ends when the daemon takes no more input.
	Ended context.Context
	// Closed tells the daemon that it need not wait for the space. It may be called more than once.
	Closed func()
}

// Options are the options of package replicated. That package does not export their type.
type Options interface {
	// UseDaemon makes a space use only this daemon.
	UseDaemon(d *Daemon)
}

// Option returns an option that calls UseDaemon. O is replicated.Option, which this package cannot import.
func Option[O ~func(P), P Options](d *Daemon) O {
	return func(o P) { o.UseDaemon(d) }
}

type votersKey struct{}

// WatchVoters returns a context for DiskConfig.ListMembers. A call of ListsVoters with it sets the flag.
func WatchVoters(ctx context.Context, flag *atomic.Bool) context.Context {
	return context.WithValue(ctx, votersKey{}, flag)
}

// ListsVoters tells the caller of DiskConfig.ListMembers that the list follows the voters.
func ListsVoters(ctx context.Context) {
	if flag, ok := ctx.Value(votersKey{}).(*atomic.Bool); ok {
		flag.Store(true)
	}
}

// A VirtualConn is a connection of package evensongtest. Its daemon runs in this process, in virtual time.
type VirtualConn interface {
	// Page returns the daemon's page, or nil if a real connection of this kind passes none.
	Page() *shm.Reader
	// AdmitRead counts a lease read, and reports whether the page may answer it. Such a read takes no virtual time, so
	// a program that polls would otherwise stop the clock.
	AdmitRead() bool
}

// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/machines"
	"evensong/internal/proto/update"
	"evensong/internal/shared/inproc"
	"evensong/internal/testing/testwire"
	"evensong/replicated"
)

type (
	Moment             = replicated.Moment
	Option             = replicated.Option
	Share              = replicated.Share
	machine[Op, R any] = replicated.Machine[Op, R]
)

var (
	ErrFull       = replicated.ErrFull
	ErrNoMajority = replicated.ErrNoMajority
	ErrSlow       = replicated.ErrSlow
	ErrStopped    = replicated.ErrStopped
	ErrUnknown    = replicated.ErrUnknown
)

var minLog = machines.DefaultLimits().MinLog

// A cluster has real daemons in virtual time, and opens spaces there.
type cluster struct {
	*testwire.Cluster
	t      *testing.T
	limits machines.Limits // of the spaces that open later
}

// newCluster returns a cluster in which each minLog bytes begin a snapshot.
func newCluster(t *testing.T, daemons int) *cluster {
	c := &cluster{testwire.New(t, daemons), t, machines.DefaultLimits()}
	c.limits.YoungLog = 0
	return c
}

// shortLog makes a short log worth a snapshot, so that a test needs few bytes.
func (c *cluster) shortLog() *cluster {
	c.limits.MinLog = 64 << 10
	return c
}

// A space is a space with the state machines inside it.
type space struct {
	*replicated.Space
	inside   *machines.Space
	problems inproc.Problems
}

// option returns the option with which the space must open.
func (s *space) option(limits machines.Limits) replicated.Option {
	return machines.Option[replicated.Option](func(c *machines.Config) {
		c.Limits, c.Problems = limits, &s.problems
		c.Created = func(inside *machines.Space) { s.inside = inside }
	})
}

// inCluster runs a test in virtual time, with a new cluster.
func inCluster(t *testing.T, daemons int, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newCluster(t, daemons)) })
}

// open opens a space at the first daemon.
func (c *cluster) open(opts ...Option) *space { return c.openAt("a", opts...) }

// openAt opens a space that closes with the test.
func (c *cluster) openAt(daemon string, opts ...Option) *space {
	c.t.Helper()
	s, err := &space{}, error(nil)
	wired := replicated.WithClient(client.WithDialFunc(c.Dial), client.WithCloseTimeout(time.Second))
	opts = append([]replicated.Option{wired, s.option(c.limits)}, opts...)
	s.Space, err = replicated.Open(context.Background(), daemon+":1", testwire.Space, opts...)
	c.Check(err)
	c.t.Cleanup(func() { _ = s.Close() })
	return s
}

// openOverCable opens a space whose program crashes when the cable is pulled.
func (c *cluster) openOverCable(opts ...Option) (*space, *testwire.Cable) {
	cable := &testwire.Cable{To: c.Dial}
	return c.open(append(opts, replicated.WithClient(client.WithDialFunc(cable.Dial)))...), cable
}

// An object is a state machine with its probe.
type object[M machine[Op, R], Op, R any] struct {
	*replicated.Object[M, Op, R]
	machines.Probe
	space *space
}

func openMachine[M machine[Op, R], Op, R any](ctx context.Context, s *space, name string, fresh func() M,
) (*object[M, Op, R], error) {
	o, err := replicated.OpenMachine(ctx, s.Space, name, fresh)
	return &object[M, Op, R]{o, machines.ProbeOf[M, Op, R](s.inside, name), s}, err
}

// mustOpen is openMachine for a state machine that must open.
func mustOpen[M machine[Op, R], Op, R any](t *testing.T, s *space, name string, fresh func() M) *object[M, Op, R] {
	t.Helper()
	o, err := openMachine(t.Context(), s, name, fresh)
	if err != nil {
		t.Fatalf("LOST: %v", err)
	}
	return o
}

func (o *object[M, Op, R]) state() (m M) {
	o.Peek(func(state M) { m = state })
	return m
}

// piece returns the write of a piece of the album's snapshot at a position.
func piece(at uint64, i int, value []byte) update.Write {
	object := "album" + update.SnapshotSuffix
	return update.Write{Do: update.WritePut, Kind: update.Log, Object: object, Key: update.PieceKey(at, i), Value: value}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

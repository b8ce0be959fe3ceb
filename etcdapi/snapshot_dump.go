// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/access"
	"evensong/internal/proto/dataserver"
	"evensong/internal/server/budget"
)

// Snapshots and hashes read a view of the whole store, beside the updates. The view keeps the keys alive that updates
// replace. So the daemon has one such view at a time, reserves its memory, and never lets a client's pace prolong it.

// dumpBytes covers the buffers of a dump's reader, and one transaction of bbolt.
const dumpBytes = 16 << 20

// withDump calls use with a call that has a dump. The memory suffices for a revision; zero is the present one.
func (s *server) withDump(ctx context.Context, revision int64, use func(*dataserver.Call) error) error {
	err := acquire(ctx, s.dumpView, 1)
	if err != nil {
		return err
	}
	defer s.dumpView.Release(1)
	c, err := s.askDump(ctx)
	if err != nil {
		return err
	}
	sorting, kept := c.Dump.Memory(cmp.Or(revision, c.Revision))
	hold, err := s.reserveDump(ctx, dumpBytes+sorting, kept) // the first dump is garbage during this wait
	if err != nil {
		return err
	}
	defer hold.Release()
	c, err = s.askDump(ctx)
	if err != nil {
		return err
	}
	return use(c)
}

// askDump gets the newest state. Without a majority it gets the daemon's own, as in etcd: that may be the last copy.
func (s *server) askDump(ctx context.Context) (*dataserver.Call, error) {
	err := s.awaitStart(ctx)
	if err != nil {
		return nil, err
	}
	c := &dataserver.Call{Do: dataserver.CallDump, Need: dataserver.NeedAdmin, Stale: s.status.Load().isCutOff}
	if c.Stale && s.staleDumpLog.allows(time.Second) {
		s.log.Warn("the port for etcd's clients has no quorum, so its snapshots and hashes can lack the last writes")
	}
	c.Pass, err = s.authorize(ctx, access.Read) // the client can have lost its rights during a wait
	if err != nil {
		return nil, err
	}
	return c, s.carryOut(ctx, c, 0)
}

// reserveDump reserves the memory that a dump needs, and as much as possible of the memory that it may keep alive. A
// store that is nearly full must still get its backup.
func (s *server) reserveDump(ctx context.Context, needed, kept int) (*budget.Hold, error) {
	bytes := needed + kept
	for {
		hold, err := s.shared.Take(ctx, budget.Answer, bytes)
		tooLarge, isTooLarge := errors.AsType[*budget.TooLargeError](err)
		if !isTooLarge {
			return hold, clientError(err)
		}
		if bytes == needed {
			return nil, status.Errorf(codes.ResourceExhausted, "the daemon cannot sort its keys: %v; "+
				"give it more memory, or use \"evensong data export\"", tooLarge)
		}
		bytes = max(min(int(tooLarge.Most), bytes)/8*7, needed)
	}
}

// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// No copy opens or sends an operation beside a program whose release precedes 0.8.0. Daemons cannot see the release of
// a library, so the copies look at each other's entries.

// EntryTime returns how long the ephemeral entry of a stopped program can stay, with a margin. lease is that of this
// program, which may have shortened its own.
func EntryTime(lease time.Duration) time.Duration { return 2 * max(lease, update.MinLease) }

// noteOlder finds an older program among the members.
func (r *programs) noteOlder() {
	if r.older == "" {
		r.olderSince = time.Now()
	}
	r.older = ""
	for _, name := range slices.Sorted(maps.Keys(r.members)) {
		if !r.members[name].LargeOperations {
			r.older = name
		}
	}
}

func (r *programs) olderError() error {
	return fmt.Errorf("%w: the program %s has a copy, and its Evensong is older than 0.8.0; rebuild or stop that program",
		errors.ErrUnsupported, r.older)
}

// refuseOlder returns an error if the entry of an older program outlasts that of a stopped one.
func (f *logCopy) refuseOlder(ctx context.Context) error {
	r := f.programs
	var refusal error
	var since time.Time
	look := func() {
		refusal, since = nil, r.olderSince
		if r.older != "" {
			refusal = r.olderError()
		}
	}
	err := f.within(ctx, look)
	if refusal == nil {
		return err
	}
	rest := EntryTime(f.space.host.Status().Lease) - time.Since(since)
	_, err = f.waitFor(ctx, rest, func() bool { return r.older == "" })
	if err == nil { // without a quorum, no entry ends
		err = f.object.AwaitLatest(ctx, "")
	}
	if err != nil {
		return fmt.Errorf("%w while waiting for the end of an entry (%s)", err, refusal.Error())
	}
	_ = f.await(ctx, f.queue.pass())
	err = f.within(ctx, look)
	return cmp.Or(err, refusal)
}

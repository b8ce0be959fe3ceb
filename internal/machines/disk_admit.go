// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/inbox"
)

// maxRefusals is how often full data refuses an operation before its caller gets the error. The logs of other state
// machines need a few seconds to notice the shortage, and to shrink.
const maxRefusals = 8

// envelope implements logKind.
func (f *diskCopy) envelope() update.Envelope {
	e := update.Envelope{Time: time.Now().UnixNano(), Version: f.programs.proposal(), Sender: f.sender}
	e.Seen = f.own.Index // for SkipOperation
	return e
}

var errTransferring = errors.New("this member's store needs a transfer")

// obstacle returns why an operation must wait, or nil.
func (f *diskCopy) obstacle() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	switch l := &f.log; {
	case f.isUploading:
		return errUploading
	case !f.own.Follows(): // the snapshot could include the operation, whose result would be lost
		return errTransferring
	case l.Base.Adopter != 0:
		return l.Base.CopiesError()
	case l.Size() >= f.logLimit():
		return f.errFull()
	}
	return nil
}

// errFull describes a full log. The caller holds mu.
func (f *diskCopy) errFull() error {
	return FullError(fmt.Sprintf("the log is full, because fewer than %d agreeing stores have synced its operations; "+
		"start the missing members, or check their disks and those of the daemons", f.log.Base.Copies))
}

// admit implements logKind.
func (f *diskCopy) admit(ctx context.Context) error {
	var late <-chan time.Time
	var before fullLog
	for f.obstacle() != nil {
		moved := f.moves()
		obstacle := f.obstacle()
		if obstacle == nil {
			break
		}
		if !errors.Is(obstacle, ErrFull) {
			late = nil
		} else if late == nil {
			late, before = time.After(snapshotWait), f.describeFull()
		}
		select {
		case <-moved:
		case <-f.ended:
		case <-late:
			if !f.hasAdvanced(before) {
				return obstacle
			}
			late = nil
		case <-ctx.Done():
			return fmt.Errorf("%w: %s", ctx.Err(), obstacle.Error())
		}
		err := f.unusable()
		if err != nil {
			return err
		}
	}
	return nil
}

// A fullLog describes the log when a writer has begun to wait.
type fullLog struct {
	base   uint64
	stores []disklog.Store
}

func (f *diskCopy) describeFull() (l fullLog) {
	f.view(func() { l = fullLog{f.log.Base.Index, slices.Clone(f.log.Stores)} })
	return l
}

// hasAdvanced reports whether a full log has been trimmed, or has come nearer to that. Its writers then keep waiting.
func (f *diskCopy) hasAdvanced(before fullLog) (ok bool) {
	f.view(func() { ok = f.log.Base.Index > before.base || f.log.NearsTrim(before.stores, f.logLimit()) })
	return ok
}

// admitsBatch implements logKind.
func (f *diskCopy) admitsBatch(context.Context) bool { return f.obstacle() == nil }

// mayFit implements logKind. The measurement lowers the limit of the log, which starts a sync and a trim.
func (f *diskCopy) mayFit(ctx context.Context, refusals int) bool {
	if refusals >= maxRefusals {
		return false
	}
	var before uint64
	f.view(func() { before = f.log.BaseVersion })
	f.wasRefused.Store(true)
	inbox.Wake(f.nudge)
	_, err := f.waitFor(ctx, diskPause, func() bool { return f.log.BaseVersion != before })
	return err == nil
}

// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"evensong/internal/proto/update"
)

// A state machine needs capacity for the log, the last snapshot and the next one. So the log is short near the end of
// its budget, and operations wait if they would take the room of a snapshot under way.

const (
	// spareBytes of a space stay free for the keys of snapshots, and for operations under way.
	spareBytes = 4 << 20
	// snapshotWait is how long an operation waits for a snapshot, and for each further largeSnapshot of its size.
	snapshotWait = 30 * time.Second
	// snapshotPause is the least time between a failed snapshot and one that a refused operation begins.
	snapshotPause = time.Second
	// maxThrottle is how long an operation waits just before the log becomes crowded, beside a streamed snapshot.
	maxThrottle = 100 * time.Millisecond
)

// largeSnapshot is the size of a snapshot up to which the log has at most MaxLog.
const largeSnapshot = 120 << 20

// failedSnapshot is an attempt to write a snapshot that has failed.
type failedSnapshot struct {
	err error
	at  time.Time
}

// longestLog returns the bytes of operations that the log may have with ample capacity. A snapshot begins at half of
// them, so the snapshots of a large state cost no more than its operations.
func (r *replay) longestLog() int {
	if sizeOf(&r.base) <= largeSnapshot {
		return r.limits.MaxLog
	}
	return 2 * sizeOf(&r.base)
}

// spare returns the capacity beside two snapshots, out of a budget.
func (r *replay) spare(budget int) int { return budget - spareBytes - 2*sizeOf(&r.base) }

// logLimit returns the bytes of operations above which the log is full. It is at least MaxLog, so that operations can
// still shrink a state whose snapshots fail.
func (r *replay) logLimit() int {
	return max(min(r.longestLog(), r.spare(r.budget().bytes)), r.limits.MaxLog)
}

// logRoom returns how many bytes of operations fit beside two snapshots.
func (r *replay) logRoom() int {
	room := r.spare(r.budget().bytes) / 2 // the operations may also make the state larger
	return min(r.logLimit(), max(room, 2*r.limits.MinLog))
}

// needsSnapshot reports whether the log is long enough for this program to begin a snapshot.
func (r *replay) needsSnapshot() bool {
	return r.writer == "" && r.bytes > r.retry && r.bytes > min(sizeOf(&r.base), r.logRoom()/2)
}

// snapshotPeriod is how long a snapshot may be postponed. Each snapshot crosses the network and all disks, so a small,
// busy machine must not write one for each MinLog bytes.
const snapshotPeriod = 10 * time.Second

// postpone reports whether a snapshot that is due by size waits for the age of the log. It never lets the log become
// crowded. If the clocks of the senders differ by the period, the log counts as old.
func (r *replay) postpone() bool {
	isYoung := time.Duration(r.last-r.began).Abs() < snapshotPeriod
	if !isYoung || r.bytes > min(r.limits.YoungLog, r.logRoom()/2) {
		return false
	}
	r.postponed.Store(r.began + int64(snapshotPeriod))
	return true
}

// maybeBeginPostponed begins a postponed snapshot, because without further operations nothing else would.
func (f *machineCopy) maybeBeginPostponed() {
	due := f.replay.postponed.Load()
	isDue := due != 0 && time.Now().UnixNano() >= due
	if isDue && f.space.host.Status().Majority && f.startStoring(f.delegate) {
		f.replay.postponed.CompareAndSwap(due, 0)
	}
}

// logState compares the log with its bounds.
type logState struct {
	bytes, room, limit int
	snapshot           int  // bytes of the last one
	isWriting          bool // a program writes the next one
}

func (l *logState) isCrowded() bool { return l.bytes > l.room }
func (l *logState) isFull() bool    { return l.bytes > l.limit }

// patience returns how long an operation waits for a snapshot.
func (l *logState) patience() time.Duration {
	return snapshotWait * time.Duration(1+l.snapshot/largeSnapshot)
}

func (f *machineCopy) logState(ctx context.Context) (logState, error) {
	storing := f.storing.Load()
	if err := f.rlock(ctx); err != nil {
		return logState{}, err
	}
	defer f.mu.RUnlock()
	r := f.replay
	return logState{r.bytes, r.logRoom(), r.logLimit(), sizeOf(&r.base), storing || r.writer != ""}, nil
}

// awaitRoom returns nil when the log takes another operation.
func (f *machineCopy) awaitRoom(ctx context.Context) error {
	l, err := f.logState(ctx)
	if err != nil {
		return err
	}
	if !l.isCrowded() {
		f.throttle(ctx, &l)
		return nil
	}
	if l.isFull() {
		f.maybeClaim(&l)
	}
	l, err = f.awaitSnapshot(ctx, l.patience(), (*logState).isCrowded)
	if err != nil || !l.isFull() {
		return err
	}
	err = FullError(fmt.Sprintf("the log has %d MiB of operations, because no program could write a snapshot",
		l.limit>>20))
	last := f.snapshotError.Load()
	if last != nil {
		return fmt.Errorf("%w: %w", err, last.err)
	}
	return err
}

// maybeClaim begins a snapshot for a refused operation, because without operations nothing else begins one.
func (f *machineCopy) maybeClaim(l *logState) bool {
	last := f.snapshotError.Load()
	paused := last != nil && time.Since(last.at) < snapshotPause
	return !l.isWriting && !paused && f.startStoring(f.delegate)
}

// shortenLog tries a snapshot in full data, because operations may have made the state smaller. After a failure, it
// does not try again until the log changes. It reports whether the log has become shorter.
func (f *machineCopy) shortenLog(ctx context.Context) bool {
	before, err := f.logState(ctx)
	isWorthwhile := before.bytes > pieceBytes && int64(before.bytes) != f.triedLog.Load()
	if err != nil || !isWorthwhile || !f.maybeClaim(&before) {
		return false
	}
	isAsLong := func(l *logState) bool { return l.bytes >= before.bytes }
	after, err := f.awaitSnapshot(ctx, before.patience(), isAsLong)
	if last := f.snapshotError.Load(); last != nil && !Passes(last.err) {
		f.triedLog.Store(int64(before.bytes))
	}
	return err == nil && !isAsLong(&after)
}

// throttle delays an operation in the last quarter of the log's room, so that a streamed snapshot can end before
// operations have to wait for it.
func (f *machineCopy) throttle(ctx context.Context, l *logState) {
	quarter := l.room / 4
	excess := l.bytes - 3*quarter
	if excess <= 0 || !l.isWriting || !f.replay.states.streams {
		return
	}
	select {
	case <-time.After(maxThrottle * time.Duration(excess) / time.Duration(quarter)):
	case <-ctx.Done():
	}
}

// awaitSnapshot waits while the log is too long and a program writes a snapshot, until patience runs out.
func (f *machineCopy) awaitSnapshot(ctx context.Context, patience time.Duration, isTooLong func(*logState) bool,
) (logState, error) {
	late := time.After(patience)
	for {
		moved := f.moves()
		l, err := f.logState(ctx)
		err = cmp.Or(err, f.unusable())
		if err != nil || !isTooLong(&l) || !l.isWriting {
			return l, err
		}
		select {
		case <-moved:
		case <-late:
			return l, nil
		case <-f.ended:
			return l, f.why()
		case <-ctx.Done():
			return l, ctx.Err()
		}
	}
}

// dropPieces returns the write that removes the pieces of the snapshots from one position up to another.
func (f *machineCopy) dropPieces(from, end uint64) update.Write {
	w := update.Write{Do: update.WriteTrim, Kind: update.Log, Object: f.name + update.SnapshotSuffix}
	w.Key = update.PositionKey(from)
	w.End = update.PositionKey(end)
	return w
}

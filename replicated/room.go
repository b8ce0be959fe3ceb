// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"evensong/internal/proto/data"
)

// A state machine needs room in its space for the log, the last snapshot and the next one. So the log of a large state
// is short, and operations wait if they would take the room of a snapshot under way.

const (
	// spareBytes of a space stay free for the keys of snapshots, and for operations under way.
	spareBytes = 4 << 20
	// snapshotWait is how long an operation waits for a snapshot.
	snapshotWait = 30 * time.Second
	// snapshotPause is the least time between a failed snapshot and one that a refused operation begins.
	snapshotPause = time.Second
)

// failedSnapshot is an attempt to write a snapshot that has failed.
type failedSnapshot struct {
	err error
	at  time.Time
}

// logRoom returns how many bytes of operations fit beside two snapshots.
func (r *replay) logRoom() int {
	return min(maxLog, max(data.SpaceBytes-spareBytes-2*r.base.Bytes, 2*minLog))
}

// needsSnapshot reports whether the log is long enough for this program to begin a snapshot.
func (r *replay) needsSnapshot() bool {
	return r.writer == "" && r.bytes > max(r.retry, min(r.base.Bytes, r.logRoom()/2))
}

// logState reports whether the log has outgrown its room, whether it takes no more operations, and whether a program
// writes a snapshot.
func (f *machineCopy) logState(ctx context.Context) (crowded, full, writing bool, err error) {
	storing := f.storing.Load()
	if err := f.rlock(ctx); err != nil {
		return false, false, false, err
	}
	defer f.mu.RUnlock()
	r := f.replay
	return r.bytes > r.logRoom(), r.bytes > maxLog, storing || r.writer != "", nil
}

// awaitRoom returns nil when the log takes another operation.
func (f *machineCopy) awaitRoom(ctx context.Context) error {
	crowded, full, writing, err := f.logState(ctx)
	if err != nil || !crowded {
		return err
	}
	last := f.snapshotError.Load()
	paused := last != nil && time.Since(last.at) < snapshotPause
	if full && !writing && !paused && f.storing.CompareAndSwap(false, true) {
		f.spawn(f.claim) // without operations, nothing else begins a snapshot
	}
	err = f.awaitSnapshot(ctx)
	if err != nil {
		return err
	}
	_, full, _, err = f.logState(ctx)
	if err != nil || !full {
		return err
	}
	err = fullError(fmt.Sprintf("the log has %d MiB of operations, because no program could write a snapshot", maxLog>>20))
	last = f.snapshotError.Load()
	if last != nil {
		return fmt.Errorf("%w: %w", err, last.err)
	}
	return err
}

// awaitSnapshot waits while the log is crowded and a program writes a snapshot, at most for snapshotWait.
func (f *machineCopy) awaitSnapshot(ctx context.Context) error {
	late := time.After(snapshotWait)
	for {
		moved := f.moves()
		crowded, _, writing, err := f.logState(ctx)
		err = cmp.Or(err, f.unusable())
		if err != nil || !crowded || !writing {
			return err
		}
		select {
		case <-moved:
		case <-late:
			return nil
		case <-f.ended:
			return f.why()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// fits refuses a snapshot that cannot fit into a space. Writing a part of it would fill the space for other programs.
func (f *machineCopy) fits(s *snapshot) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if s.info.Bytes+f.replay.base.Bytes+f.replay.claimed <= data.SpaceBytes {
		return nil
	}
	return fullError(fmt.Sprintf("a snapshot of %d MiB does not fit beside the last one and the log, "+
		"in the %d MiB of a space; make the state smaller, or divide it among spaces",
		s.info.Bytes>>20, data.SpaceBytes>>20))
}

// dropPieces returns the write that removes the pieces of invalid snapshots before a position. Only the writer of the
// next snapshot may use it.
func (f *machineCopy) dropPieces(end uint64) data.Write {
	f.mu.RLock()
	defer f.mu.RUnlock()
	from := data.PositionKey(f.replay.base.Position + 1)
	return data.Write{Do: data.WriteTrim, Kind: data.Log, Object: f.name + data.SnapshotSuffix, Key: from, End: data.PositionKey(end)}
}

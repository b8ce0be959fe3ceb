// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/proto/update"
)

// startStoring begins an attempt at a snapshot in the background, unless this program has one under way.
func (f *machineCopy) startStoring(attempt func()) bool {
	begins := f.storing.CompareAndSwap(false, true)
	if begins {
		f.spawn(attempt)
	}
	return begins
}

// claim tries to become the program that writes the next snapshot.
func (f *machineCopy) claim() { f.claimAfter(f.usage().baseVersion) }

// claimAfter is claim, unless another snapshot has replaced the one with this version.
func (f *machineCopy) claimAfter(base uint64) {
	f.hasClaimed.Store(true)
	writer := f.entry(update.WriteEphemeral, update.WriterKey, []byte(f.replay.self))
	_, err := f.space.host.Transact(f.space.ctx, f.isIdleAt(base), []update.Write{writer})
	if errors.Is(err, ErrConflict) {
		_ = f.reach(f.space.ctx) // operations that wait must see the other writer
	}
	if err != nil {
		f.settled(err)
	}
	// run writes the snapshot when it comes to the entry, unless that has ended with a session.
	if err == nil && (f.reach(f.space.ctx) != nil || !f.isWriter()) {
		f.stopStoring() // a failed snapshot ends the entry too, and its error must stay
	}
	if f.why() != nil { // run may never come to the entry
		f.withdrawClaim()
	}
}

// isIdleAt is the condition that the snapshot has a version, and that no program writes the next one.
func (f *machineCopy) isIdleAt(base uint64) []update.Check {
	return append(f.writes(0), update.Check{Kind: update.Log, Object: f.name, Key: update.BaseKey, Version: base})
}

// withdrawClaim resigns for a copy that has stopped. It looks the writer up, because a claim with an unknown outcome
// can have taken effect after the stop.
func (f *machineCopy) withdrawClaim() {
	for {
		f.space.insist(nil, []update.Write{f.removeEntry()}) // it follows all claims
		p, err := f.space.read(f.space.ctx, update.Log, f.name, update.WriterKey)
		if err == nil && string(p.shown[update.WriterKey].value) == f.replay.self {
			f.resign(p.shown[update.WriterKey].version)
		}
		if !errors.Is(err, ErrNoMajority) {
			return
		}
	}
}

// resign removes this program's entry as the writer of a position, and its pieces. Operations wait for a writer, so the
// entry must not stay.
func (f *machineCopy) resign(at uint64) {
	f.space.insist(f.writes(at), []update.Write{f.entry(update.WriteDelete, update.WriterKey, nil),
		f.dropPieces(at, at+1)})
}

func (f *machineCopy) isWriter() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.replay.writer == f.replay.self
}

// settled ends an attempt to write a snapshot.
func (f *machineCopy) settled(err error) {
	f.snapshotError.Store(nil)
	if err != nil && !errors.Is(err, ErrConflict) {
		f.noteFailure(err)
		f.mu.RLock()
		mine, at := f.replay.writer == f.replay.self, f.replay.written
		f.mu.RUnlock()
		if mine {
			f.resign(at)
		}
	}
	f.stopStoring()
}

// noteFailure keeps the reason of a failed snapshot for refused operations. It also reports it, unless it is an outage.
func (f *machineCopy) noteFailure(err error) {
	f.snapshotError.Store(&failedSnapshot{err, time.Now()})
	isOutage := Passes(err) || errors.Is(err, errFrozen) || errors.Is(err, client.ErrAuth)
	if isOutage {
		return
	}
	f.tooSmall.Store(nil)
	if errors.Is(err, ErrFull) {
		f.tooSmall.Store(new(f.replay.budget()))
		f.startWatcher()
	}
	f.report(problemSnapshot, err)
}

// noteBase takes a new snapshot of any program into account, which ends the problem of failed ones. Only run calls it.
func (f *machineCopy) noteBase() {
	f.notedBase = f.replay.baseVersion
	f.replay.isBrief.Store(false)
	f.triedLog.Store(0)
	f.longestLog.Store(int64(f.replay.longestLog()))
	f.snapshotError.Store(nil)
	f.tooSmall.Store(nil)
	f.report(problemSnapshot, nil)
	if f.replay.measured.Load() != nil {
		f.report(problemCapacity, f.replay.budget().warning(sizeOf(&f.replay.base)))
	}
}

// beginSnapshot takes a snapshot, and stores it in the background. Only run calls it, so the state does not change.
func (f *machineCopy) beginSnapshot() {
	s, err := f.takeSnapshot()
	if err == nil && f.replay.states.areLinked {
		err = f.verifyLinked(s)
	}
	// This avoids spawn, because the function from Freeze must also run in a closed space. Close still waits for run.
	f.space.work.Go(func() {
		if err == nil {
			err = f.store(s)
		}
		f.settled(err)
	})
}

// verifyLinked tests a snapshot while nothing uses the state. The copy stops if a faulty Restore has changed its state.
func (f *machineCopy) verifyLinked(s *snapshot) error {
	states := f.replay.states
	f.mu.Lock()
	defer f.mu.Unlock()
	err := states.verify(s)
	isDamaged := err != nil && states.compare(states.current.machine, s) != nil
	if isDamaged {
		f.fail(fmt.Errorf("%w: Restore may have changed memory that all states share: %w", ErrStopped, err))
	}
	return err
}

// takeSnapshot takes a snapshot with the state locked. Freeze may change it, for example to mark its parts as shared.
func (f *machineCopy) takeSnapshot() (*snapshot, error) {
	if f.replay.states.streams {
		defer f.move() // for callers in awaitIdle
		f.mu.Lock()
		defer f.mu.Unlock()
	} else {
		f.mu.RLock()
		defer f.mu.RUnlock()
	}
	return f.replay.snapshot()
}

// checkRecorded refuses a snapshot that would restore another state, because it would replace the log. If only later
// snapshots are at risk, it logs that.
func (f *machineCopy) checkRecorded(s *snapshot) error {
	if len(s.side.Unrecorded) == 0 {
		return nil
	}
	reasons := errors.New(strings.Join(s.side.Unrecorded, "; "))
	if s.side.IsLossy {
		return fmt.Errorf("a snapshot would change the state: %w; or write the methods Snapshot and Restore", reasons)
	}
	f.report(problemSharing, reasons)
	return nil
}

func (f *machineCopy) stopStoring() {
	f.storing.Store(false)
	f.move()
}

// writes is the condition that this program writes the snapshot of a position; 0: that no program writes one.
func (f *machineCopy) writes(at uint64) []update.Check {
	return append(f.same(), update.Check{Kind: update.Log, Object: f.name, Key: update.WriterKey, Version: at})
}

// maxAgree is how often a program reports its results for one position. Once is usually enough.
const maxAgree = 100

// agree waits until the copies agree on all results up to a position.
func (f *machineCopy) agree(ctx context.Context, at uint64) error {
	for range maxAgree {
		var agreed uint64
		err := f.within(ctx, func() { agreed = f.replay.agreed })
		if err != nil || agreed >= at {
			return err
		}
		if err := f.append(ctx, 0, proposal{}); err != nil {
			return err
		}
		if err := f.await(ctx, f.pass()); err != nil {
			return err
		}
	}
	return errors.New("the programs have not agreed on the results of the operations before a snapshot")
}

// store writes a snapshot into the space, while this program is the writer.
func (f *machineCopy) store(s *snapshot) error {
	ctx, p := f.space.ctx, s.info.Position
	mine := f.writes(p)
	if err := f.checkRecorded(s); err != nil {
		return err
	}
	if err := f.checkDrops(ctx); err != nil {
		return err
	}
	if err := f.upload(s); err != nil {
		return err
	}
	// If this copy differs from the others, it stops here, and its snapshot does not become valid.
	if err := f.agree(ctx, p); err != nil {
		return err
	}
	old := f.dropPieces(0, p)
	trim := f.entry(update.WriteTrim, update.PositionKey(0), nil)
	trim.End = update.PositionKey(p + 1)
	valid := append(f.valid(s), old)
	for _, key := range []string{update.WriterKey, update.WantedKey, update.RequestKey, update.ReportKey} {
		valid = append(valid, f.entry(update.WriteDelete, key, nil))
	}
	_, err := f.space.host.Transact(ctx, mine, append(valid, trim))
	return err
}

// piece returns the write of a piece of the snapshot at a position.
func (f *machineCopy) piece(at uint64, i int, value []byte) update.Write {
	object := f.name + update.SnapshotSuffix
	return update.Write{Do: update.WritePut, Kind: update.Log, Object: object, Key: update.PieceKey(at, i),
		Value: value}
}

// valid returns the writes that make a snapshot valid.
func (f *machineCopy) valid(s *snapshot) []update.Write {
	info, _ := json.Marshal(&s.info) // it has only strings and numbers
	head := update.Write{Do: update.WritePut, Kind: update.Log, Object: f.name + update.SnapshotSuffix, Key: update.HeadKey, Value: info}
	return []update.Write{head, f.entry(update.WritePut, update.BaseKey, info)}
}

// maxFirst is the size of a first snapshot that fits into one transaction with its description.
const maxFirst = 3 * pieceBytes

// first returns the writes that store the state before the first operation. So the next program begins with this state,
// and not with its own new state. That can be another one in a later release. A larger snapshot follows the
// transaction.
func (f *machineCopy) first() (writes []update.Write, err error) {
	s, err := f.takeSnapshot()
	if err == nil && s.write != nil {
		err = s.write(s)
		s.seal()
	}
	if err == nil {
		err = f.checkRecorded(s)
	}
	if err != nil {
		return nil, err
	}
	outlines := 2 * (len(f.replay.fields.operationText) + 3*len(s.info.Fields)) // at most, with their escapes
	if sizeOf(&s.info)+outlines > maxFirst {
		return []update.Write{f.want()}, nil
	}
	s.info.Position = update.FirstPosition
	for i, piece := range s.allPieces() {
		writes = append(writes, f.piece(s.info.Position, i, piece))
	}
	return append(writes, f.valid(s)...), nil
}

// fetch reads the newest snapshot.
func (f *machineCopy) fetch(ctx context.Context) (*snapshot, error) {
	p, err := f.space.read(ctx, update.Log, f.name+update.SnapshotSuffix, "")
	if err != nil {
		return nil, err
	}
	return p.whole()
}

// read returns at least those entries of an object whose keys have a prefix.
func (s *Space) read(ctx context.Context, kind update.Kind, name, prefix string) (*pieces, error) {
	p := &pieces{}
	o := s.host.Follow(kind, name, prefix, p)
	defer o.Stop(client.ErrClosed)
	return p, o.Open(ctx)
}

// catchUp continues with the newest snapshot.
func (f *machineCopy) catchUp() error {
	for {
		s, err := f.fetch(f.space.ctx)
		if err == nil {
			return f.restore(s)
		}
		if f.why() != nil {
			return f.why()
		}
		if errors.Is(err, errDamaged) && f.isReplaced() {
			return fmt.Errorf("%w: %w", ErrStopped, errRestored)
		}
		if !f.opened.Load() {
			return err
		}
		if errors.Is(err, client.ErrAuth) {
			f.maintainEntry()
			f.awaitRetry()
			continue
		}
		if !errors.Is(err, ErrNoMajority) {
			return fmt.Errorf("%w: %w; open the state machine again", ErrStopped, err)
		}
	}
}

// restore replaces the state by a snapshot. Only run calls it.
func (f *machineCopy) restore(s *snapshot) error {
	f.mu.Lock()
	f.replay.inspect(s)
	err := f.replay.restore(s)
	f.mu.Unlock()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStopped, err)
	}
	f.reportNilMaps()
	return nil
}

// isReplaced reports whether the state machine was deleted or imported. The copy must be about to stop.
func (f *machineCopy) isReplaced() bool {
	_, err := f.space.host.Transact(f.space.ctx, f.same(), []update.Write{f.removeEntry()})
	return errors.Is(err, ErrConflict)
}

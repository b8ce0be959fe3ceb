// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/shared/backupfile"
	"evensong/internal/shared/jitter"
	"evensong/internal/shared/snapstream"
	"evensong/internal/shared/storedir"
)

// maxRestorePause bounds the pause after a failed Restore. It doubles from diskPause, because each attempt costs the
// donor a snapshot.
const maxRestorePause = time.Minute

// Knows implements [snapstream.Donor].
func (f *diskCopy) Knows(key snapstream.Key) (isKnown bool) {
	f.view(func() {
		isKnown = slices.ContainsFunc(f.log.Stores, func(s disklog.Store) bool { return s.Key == key })
	})
	return isKnown
}

// Donate implements [snapstream.Donor].
func (f *diskCopy) Donate(least uint64, send func(string, func(io.Writer) error) error) error {
	select {
	case f.freezing <- struct{}{}:
		defer f.freezing.unlock()
	default:
		return errors.New("it is busy with another transfer")
	}
	mark, write, err := f.freeze(f.ctx, least)
	if err != nil {
		return err
	}
	err = send(mark.String(), func(w io.Writer) error {
		return guarded("write the snapshot", func() error { return write(w) })
	})
	if f.why() == nil {
		f.warn("a snapshot has not reached another member", err)
	}
	return err
}

// freeze calls Freeze between two transactions, unless the store cannot serve as a donor.
func (f *diskCopy) freeze(ctx context.Context, least uint64) (mark disklog.Mark, write func(io.Writer) error,
	err error,
) {
	err = f.acquire(ctx, f.applying)
	if err != nil {
		return mark, nil, err
	}
	defer f.applying.unlock()
	isDonor := false
	f.view(func() {
		mark = f.own.Mark
		donors := disklog.Donors(&f.log.Base, f.log.StoresWith(f.own), least)
		isDonor = slices.ContainsFunc(donors, func(s disklog.Store) bool { return s.ID == f.own.ID })
	})
	if !isDonor || f.unusable() != nil {
		return mark, nil, errors.New("its store is behind, has stopped, or has other results than another one")
	}
	err = f.required("Freeze", func() error {
		write = f.run.store.Freeze()
		return nil
	})
	if err != nil {
		f.fail(stopped(err))
		return mark, nil, errors.New("its store has failed")
	}
	return mark, write, nil
}

// A failedTransfer is an attempt that has left the store as it was.
type failedTransfer struct {
	error
	hasRestored bool // it has called Restore
}

// transfer replaces the store by one with at least so many operations. It tries the running stores in turn until the
// copy stops. Meanwhile follow fills the backlog, so trims cannot overtake the transfer.
func (a *applier) transfer(least uint64) error {
	mayReplace := false
	a.change(func() {
		mayReplace = a.log.MayReplace(a.stored) || a.stored == disklog.Content{}
		a.own.State = disklog.NeedsDonor
	})
	if !mayReplace {
		return a.refuse(disklog.Forked(), a.stored.Mark)
	}
	a.isChecked = false
	a.wait(usualWait("it needs a transfer"))
	began := time.Now()
	for pause := diskPause; ; {
		failure, err := a.tryDonors(least)
		if failure == nil || err != nil {
			return err
		}
		a.change(func() { a.own.State = disklog.NeedsDonor })
		if time.Since(began) < diskPause && !failure.hasRestored { // members that start together need a moment
			failure.error = usualWait(failure.Error())
		}
		a.wait(failure.error)
		moved := a.moves()
		if failure.hasRestored {
			jitter.Sleep(a.ctx, pause)
			pause = min(2*pause, maxRestorePause)
		}
		jitter.Sleep(a.ctx, diskPause/10) // a busy log changes all the time
		err = a.pause(moved)
		if err != nil {
			return err
		}
	}
}

// tryDonors asks the donors in random order, until one has sent a snapshot. An error stops the copy.
func (a *applier) tryDonors(least uint64) (failure *failedTransfer, err error) {
	err = a.acquire(a.ctx, a.freezing, a.syncing)
	if err != nil {
		return nil, cmp.Or(a.why(), err)
	}
	defer a.freezing.unlock()
	defer a.syncing.unlock()
	var donors []disklog.Store
	failure = &failedTransfer{error: fmt.Errorf("it needs a transfer, but no running store with undisputed results "+
		"has %d operations; start a member whose store is newer", least)}
	a.view(func() {
		donors = disklog.Donors(&a.log.Base, a.log.StoresWith(a.own), least)
		if a.log.HasLostHost() {
			failure.error = a.log.LostHostError()
		}
	})
	if len(donors) > 0 {
		err = a.spare()
		if err != nil {
			return nil, err
		}
	}
	for _, i := range rand.Perm(len(donors)) {
		d := &donors[i]
		failure, err = a.receive(d, least)
		if failure == nil || err != nil {
			return nil, err
		}
		failure.error = fmt.Errorf("the transfer from %q at %q has failed: %w", d.Name, d.Address, failure.error)
		if failure.hasRestored {
			break
		}
	}
	return failure, nil
}

// spare saves the store as a backup, unless the log proves that it includes the store's operations.
func (a *applier) spare() error {
	var isProven bool
	a.view(func() { isProven = a.log.Proves(a.own.ID, a.stored.Mark, a.noted) })
	if isProven || a.spared == a.stored.Mark {
		return nil
	}
	a.applying.lock()
	defer a.applying.unlock()
	a.wait(usualWait("it is being saved before a transfer"))
	names := storedir.Notes{Space: a.space.config.Name, Machine: a.name}
	path, err := names.SaveStore(a.run.config.Dir, a.stored.Index, a.stored.Chain, func(w io.Writer) error {
		return a.required("Freeze", func() error {
			return backupfile.Write(stoppableWriter{a.ctx, w}, a.stored.Mark.String(), a.run.store.Freeze())
		})
	})
	if err != nil {
		return cmp.Or(a.why(), fmt.Errorf("%w: it needs a transfer, the log cannot prove that it includes the store, "+
			"and saving the store as %s has failed; free space there, or move the store aside: %w",
			disklog.ErrRefused, path, err))
	}
	a.spared = a.stored.Mark
	a.change(func() { a.own.Saved = filepath.Base(path) })
	a.warn("a store is saved before a transfer", fmt.Errorf("the log cannot prove that it includes its %d operations, "+
		"so %s may have the only copy of acknowledged writes; %s", a.stored.Index, path, disklog.SavedAdvice))
	return nil
}

// A stoppableWriter fails once its context has ended.
type stoppableWriter struct {
	ctx context.Context
	w   io.Writer
}

func (w stoppableWriter) Write(b []byte) (int, error) {
	if w.ctx.Err() != nil {
		return 0, w.ctx.Err()
	}
	return w.w.Write(b)
}

// receive makes one attempt at a transfer.
func (a *applier) receive(donor *disklog.Store, least uint64) (*failedTransfer, error) {
	peer := snapstream.Peer{Address: donor.Address, Key: donor.Key, Secret: donor.Secret}
	s, err := a.run.endpoint.Fetch(a.ctx, peer, least, func() bool { return a.Knows(peer.Key) })
	if err != nil {
		return &failedTransfer{error: err}, nil
	}
	defer s.Close()
	announced := disklog.ContentOf(s.Mark)
	if announced.ID != a.base.ID || announced.Epoch != a.base.Epoch || announced.Index < least {
		return &failedTransfer{error: fmt.Errorf("that store %v", announced)}, nil
	}
	err = a.programs.knows(announced.Version)
	if err == nil {
		err = a.editNotes(func(n *storedir.Notes) {
			restore := n.Restore // the store keeps its backup if the transfer fails
			*n = n.Renewed(a.base.ID)
			n.SetRestore(restore)
		})
	}
	if err != nil {
		return nil, err
	}
	a.snapshot.Store(s)
	defer a.snapshot.Store(nil)
	a.change(func() { a.own.State = disklog.Receiving })
	a.wait(usualWait(fmt.Sprintf("it receives a snapshot from %q", donor.Name)))
	a.inform("a store begins to receive a snapshot", "it lacks trimmed operations; the donor is %q", donor.Name)
	failure, err := a.restore(s, announced)
	if failure == nil && err == nil {
		a.inform("a store has received a snapshot", "%d bytes from %q", s.Bytes(), donor.Name)
	}
	return failure, err
}

// These faults of Restore leave a damaged store.
const (
	wrongMark = "Restore has left another mark than that of the frozen store; check Freeze and Restore with " +
		"evensongtest.CheckDiskMachine"
	replacedEarly = "Restore has replaced the store before the end of a snapshot that then broke off; let it read " +
		"until io.EOF first"
)

// restore passes a snapshot to the store, and believes only the mark that the store has afterwards.
func (a *applier) restore(s *snapstream.Snapshot, announced disklog.Content) (*failedTransfer, error) {
	a.applying.lock()
	defer a.applying.unlock()
	before, err := a.resumeStore()
	if err != nil {
		return nil, err
	}
	failure := guarded("Restore", func() error { return a.run.store.Restore(s) })
	content, err := a.resumeStore()
	if err != nil || panicStack(failure) != "" {
		return nil, cmp.Or(err, failure)
	}
	if failure != nil && content == before {
		return &failedTransfer{failure, true}, nil
	}
	if content != announced {
		return nil, errors.Join(failure, a.noteDamaged(wrongMark))
	}
	_, err = io.Copy(io.Discard, s) // a decoder can return before the end
	if err != nil {
		return nil, a.noteDamaged(replacedEarly)
	}
	s.Close() // so that the donor can serve the next member
	a.stored, a.point = content, content.Point
	err = cmp.Or(failure, a.syncStore())
	if err == nil && a.notes.Restore != nil {
		err = a.editNotes(func(n *storedir.Notes) { n.SetRestore(nil) })
	}
	return nil, err
}

// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"

	"evensong/internal/proto/disklog"
	"evensong/internal/shared/backupfile"
	"evensong/internal/shared/storedir"
)

// errRestoring stops a copy at each step of a restore. Its run continues with a new copy.
var errRestoring = errors.New("a restore is replacing the state")

// A restorer passes a backup to the store of its host, up to the record. The next copy then finishes or undoes the
// restore, as it would after a crash.
type restorer struct {
	*diskCopy
	token  uint64
	backup disklog.Mark
	from   *bufio.Reader

	atEnd         func() error // nil after its call
	err           error        // Read returns it in place of the last bytes
	mayBeRecorded bool
}

func (o *DiskObject[Op, R]) Restore(ctx context.Context, r io.Reader) error {
	return o.failed("restore", o.run.restore(ctx, r))
}

// Restore implements replicated.Space.Restore.
func (s *Space) Restore(ctx context.Context, machine string, from io.Reader) error {
	for _, user := range s.storeUsers.Range {
		if r, ok := user.(*diskRun); ok && r.name == machine && r.why() == nil {
			return r.restore(ctx, from)
		}
	}
	return errors.New("this space has no copy of it; call OpenDiskMachine or KeepDiskMachine in another goroutine")
}

func (r *diskRun) restore(ctx context.Context, from io.Reader) error {
	file, err := backupfile.NewReader(from)
	if err != nil {
		return err
	}
	u := &restorer{token: rand.Uint64() | 1, backup: disklog.ParseMark(file.Mark)}
	if u.backup.ID == 0 {
		return errors.New("a later release of Evensong has written the backup; update this program")
	}
	u.diskCopy, err = r.await(ctx, func(f *diskCopy) <-chan struct{} { return f.joined })
	if err == nil {
		err = u.viewLatest(ctx, func() {})
	}
	if err == nil {
		err = u.mayRestore()
	}
	if err == nil {
		err = u.perform(ctx, file)
	}
	if !u.mayBeRecorded && errors.Is(err, errRestoring) && !errors.Is(err, ErrStopped) {
		return errors.New("another restore has come first, and this one has changed nothing")
	}
	if !u.mayBeRecorded {
		return err
	}
	return r.awaitRestore(ctx, u.token, err)
}

func (u *restorer) mayRestore() (err error) {
	u.view(func() { err = cmp.Or(u.log.MayRestore(u.backup.Version), u.programs.knows(u.backup.Version)) })
	return cmp.Or(u.unusable(), err)
}

// perform returns nil if the store has the backup, and the log has the record.
func (u *restorer) perform(ctx context.Context, file io.Reader) error {
	err := u.acquire(ctx, u.freezing, u.syncing, u.applying)
	if err != nil {
		return err
	}
	from, to := io.Pipe()
	u.from, u.atEnd = bufio.NewReaderSize(from, 8*withheldBytes), func() error { return u.record(ctx) }
	u.change(func() { u.isUploading = true })
	replaced := make(chan error, 1)
	go func() {
		err := u.replaceStore()
		if u.mayBeRecorded {
			u.fail(errRestoring)
		}
		u.change(func() { u.isUploading = false })
		u.applying.unlock()
		u.syncing.unlock()
		u.freezing.unlock()
		_ = from.Close()
		replaced <- err
	}()
	broken := u.relay(ctx, to, file, to)
	err = <-replaced
	if errors.Is(broken, io.ErrClosedPipe) { // the store has stopped reading
		return err
	}
	return cmp.Or(broken, err)
}

// replaceStore passes the backup to the store. If the store's content is in doubt afterwards, it stops the copy.
func (u *restorer) replaceStore() error {
	before, err := u.resumeText()
	if err != nil {
		return u.stopFor(err)
	}
	if before == "" || u.notes.Restore != nil {
		return errors.New("the store of this member needs a transfer; restore the backup at another one")
	}
	sealed := before + disklog.Seal
	err = u.commitText(sealed)
	if err == nil {
		err = u.syncStore()
	}
	if err == nil {
		note := &storedir.Restore{Token: u.token, Mark: u.backup.String(), Replaced: before}
		err = u.editNotes(func(n *storedir.Notes) { n.SetRestore(note) })
	}
	if err != nil {
		return u.stopFor(err)
	}
	u.inform("a store begins to receive a backup", "it has %d operations", u.backup.Index)
	failure := guarded("the store's Restore", func() error { return u.run.store.Restore(u) })
	after, err := u.resumeText()
	switch {
	case err != nil || panicStack(failure) != "":
		return u.stopFor(cmp.Or(err, failure))
	case after == sealed && failure != nil:
		return cmp.Or(u.stopFor(u.settleRestore()), u.err, failure)
	case after != u.backup.String():
		return u.stopFor(errors.Join(failure, u.noteDamaged(wrongMark)))
	}
	_, err = io.Copy(io.Discard, u) // a decoder can return before the end
	if err != nil {
		return u.stopFor(errors.Join(err, u.noteDamaged(replacedEarly)))
	}
	return u.stopFor(failure)
}

// stopFor stops the copy and its run unless err is nil.
func (u *restorer) stopFor(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, errRestoring) { // the run must not continue with another copy
		err = errors.New(err.Error())
	}
	err = stopped(err)
	u.run.giveUp(err) // a record may have stopped the copy already
	u.fail(err)
	return err
}

// withheldBytes exceeds the padding that a decoder may ignore, such as that of a tar file.
const withheldBytes = 16 << 10

// Read withholds the last bytes until the whole backup is checked, and the log has the record.
func (u *restorer) Read(b []byte) (int, error) {
	if u.atEnd != nil {
		_, u.err = u.from.Peek(withheldBytes + 1)
		if u.err == nil {
			return u.from.Read(b[:min(len(b), u.from.Buffered()-withheldBytes)])
		}
		if u.err == io.EOF { //nolint:errorlint // the caller's stream can fail with an error that wraps it
			u.err = u.atEnd()
		}
		u.atEnd = nil
	}
	if u.err != nil {
		return 0, u.err
	}
	return u.from.Read(b)
}

func (u *restorer) record(ctx context.Context) error {
	return repeat(ctx, diskPause/100, func() error {
		u.awaitFollow()
		err := u.mayRestore()
		if err != nil {
			return err
		}
		var t disklog.Transaction
		u.view(func() { t = u.log.RecordRestore(u.name, u.token, &u.own) })
		_, err = u.space.host.Transact(ctx, t.Checks, t.Writes) // not through the feed, which the record stops
		u.mayBeRecorded = err == nil || errors.Is(err, ErrUnknown)
		return err
	})
}

// awaitRestore waits for the outcome of a restore that the log may have recorded. failure says why the store lacks the
// backup. The wait then lasts until the record is gone, because the program may exit afterwards.
func (r *diskRun) awaitRestore(ctx context.Context, token uint64, failure error) error {
	var progress error
	for {
		f, err := r.await(ctx, func(f *diskCopy) <-chan struct{} { return f.joined })
		if err == nil {
			err = f.waitUntil(ctx, func() bool {
				progress = f.log.RestoreProgress(token)
				_, isPending := errors.AsType[disklog.Pending](progress)
				return !isPending
			})
		}
		switch {
		case errors.Is(err, errRestoring):
		case failure != nil && err == nil:
			return failure
		case err != nil || progress != nil:
			return fmt.Errorf("%w: %w", ErrUnknown, errors.Join(cmp.Or(failure, err), progress))
		default:
			return nil
		}
	}
}

// hasBackup reports whether the store holds a backup that still has its original mark. The caller holds mu.
func (f *diskCopy) hasBackup() bool {
	return f.notes.Restore != nil && f.own.Content == disklog.Content{}
}

// settleRestore removes the note and the seal of a restore, unless the store still has the mark of the backup.
func (f *diskCopy) settleRestore() error {
	text, err := f.resumeText()
	if err != nil || f.notes.IsBackup(text) {
		return err
	}
	if f.notes.Restore != nil {
		err = f.syncStore() // or a power failure could bring the mark of the backup back
		if err == nil {
			err = f.editNotes(func(n *storedir.Notes) { n.SetRestore(nil) })
		}
	}
	mark, isSealed := strings.CutSuffix(text, disklog.Seal)
	if err == nil && isSealed {
		err = f.commitText(mark)
	}
	return err
}

// continueRestore finishes or undoes the recorded restore at its host. Other members wait.
func (f *diskCopy) continueRestore() error {
	var t disklog.Transaction
	var obstacle error
	var hasBackup bool
	f.view(func() {
		l := &f.log
		hasBackup = f.hasBackup()
		switch {
		case l.Restore.Token == 0:
			obstacle = usualWait("it is opening")
		case hasBackup && f.notes.Restore.Token == l.Restore.Token:
			t = l.FinishRestore(f.name, disklog.ParseMark(f.notes.Restore.Mark))
		case l.Restore.Host == f.own.ID && f.own.Mark.ID == l.Base.ID:
			t = l.UndoRestore(f.name)
		case l.HasLostHost():
			obstacle = l.LostHostError()
		default:
			obstacle = usualWait(fmt.Sprintf("a restore is under way at %q", l.Restore.Name))
		}
	})
	if obstacle != nil {
		f.wait(obstacle)
		return nil
	}
	if hasBackup {
		err := f.syncStore()
		if err != nil {
			return err
		}
	}
	err := f.transact(f.ctx, t.Checks, t.Writes)
	if err != nil && !errors.Is(err, ErrConflict) {
		f.wait(fmt.Errorf("its restore cannot continue: %w", err))
	}
	return nil
}

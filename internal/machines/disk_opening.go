// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/backlog"
	"evensong/internal/shared/inbox"
	"evensong/internal/shared/snapstream"
	"evensong/internal/shared/storedir"
)

var (
	errNotOnDisk = errors.New("the voters keep their data only in memory, so one restart would lose the operations " +
		"that the stores have not synced; set StateDir on all voters")
	errTwin = errors.New("another running program has the identity of this store")
)

// attach returns when the store may follow the log. It returns the base of that moment.
func (f *diskCopy) attach() (base disklog.Base, err error) {
	for _, step := range []func() error{f.readStore, f.readLog, f.checkReleases, f.claimEntry, f.settleRestore} {
		err = step()
		if err != nil {
			return base, err
		}
	}
	close(f.joined)
	f.start(f.maintain)
	if f.run.config.ListMembers != nil {
		f.start(f.followMembers)
	}
	for {
		moved := f.moves()
		hasBegun, err := f.join()
		if err != nil {
			return base, err
		}
		if hasBegun {
			break
		}
		err = f.pause(moved)
		if err != nil {
			return base, err
		}
	}
	var chosen int
	f.view(func() { base, chosen = f.log.Base, f.log.Chosen() })
	f.isAccepted = true
	if f.run.config.Copies != 0 && chosen != f.run.config.Copies {
		f.warn("a state machine keeps its number of copies", fmt.Errorf("it has %d, and DiskConfig asks for %d; "+
			"call SetCopies to change it", base.Copies, f.run.config.Copies))
	}
	return base, nil
}

// pause waits for a change, or for the time of the next attempt.
func (f *diskCopy) pause(moved <-chan struct{}) error {
	select {
	case <-moved:
	case <-time.After(diskPause):
	case <-f.ended:
	}
	return f.why()
}

// readStore reads the store's mark, and the notes in Dir.
func (f *diskCopy) readStore() (err error) {
	dir := f.run.config.Dir
	f.notes, err = storedir.Load(dir, f.space.config.Name, f.name)
	if err == nil {
		f.backlog, err = backlog.New(dir)
	}
	if err != nil {
		return fmt.Errorf("DiskConfig.Dir: %w", err)
	}
	text, err := f.resumeText()
	if err == nil && text != "" && f.notes.Damaged != "" && f.notes.Restore == nil {
		return f.damagedError(f.notes.Damaged)
	}
	content := disklog.ContentOf(text)
	watched := content.Index
	if f.notes.IsBackup(text) { // its mark says nothing about this log
		content, watched = disklog.Content{}, disklog.ParseMark(f.notes.Restore.Replaced).Index
	}
	saved := f.savedStore()
	f.change(func() {
		f.own.ID, f.own.Content = f.notes.ID, content
		f.own.Saved = saved
		f.own.Generation, f.own.Differs = f.notes.Generation, f.notes.Differs
		f.isUnconfirmed = f.notes.Unconfirmed
		f.log.Watched = watched
	})
	return err
}

func (f *diskCopy) savedStore() string {
	return storedir.SavedStore(f.run.config.Dir, f.space.config.Name, f.name)
}

// readLog follows the log up to its newest entry, because the program's daemon can be behind the store.
func (f *diskCopy) readLog() error {
	err := f.retryDuringOutage(func() error { return f.object.Open(f.ctx) })
	if err != nil {
		return err
	}
	epoch := f.space.host.Status().Epoch // another epoch stops the copy
	f.change(func() { f.log.DataEpoch = epoch })
	f.start(f.follow)
	f.work.Go(func() { f.run.endpoint.Serve(f.ctx, f) })
	err = f.retryDuringOutage(func() error {
		err := f.object.AwaitLatest(f.ctx, "")
		status := f.space.host.Status()
		switch {
		case err != nil:
			return err
		case !status.Majority:
			return ErrNoMajority
		case !status.Flushed:
			return errNotOnDisk
		}
		f.change(func() { f.log.IsAfterConflict = status.IsAfterConflict })
		return nil
	})
	if err != nil {
		return err
	}
	f.awaitFollow()
	_, err = f.check()
	return err
}

// checkReleases refuses to open beside an older program.
func (f *diskCopy) checkReleases() error {
	return f.retryDuringOutage(func() error { return f.refuseOlder(f.ctx) })
}

// retryDuringOutage repeats a call while the daemons have no quorum.
func (f *diskCopy) retryDuringOutage(call func() error) error {
	for {
		err := call()
		if !isOutage(err) {
			return cmp.Or(f.why(), err)
		}
		f.wait(err)
		err = f.pause(nil)
		if err != nil {
			return err
		}
	}
}

func isOutage(err error) bool { return errors.Is(err, ErrNoMajority) || errors.Is(err, ErrUnknown) }

// check returns the refusal of a store that contradicts the log. isAdopted says that the log begins with this store.
// After a success, the program's entry says so.
func (f *diskCopy) check() (isAdopted bool, err error) {
	var refusal *disklog.Refusal
	f.mu.Lock()
	l, content := &f.log, f.own.Content
	err = cmp.Or(f.why(), f.programs.knows(l.Head.Version))
	exists := l.Born != 0 && !f.importing
	isAdopted = exists && l.Base.Adopter == f.own.Run()
	if f.hasBackup() { // the log must still include the operations that the backup has replaced
		content = disklog.ContentOf(f.notes.Restore.Replaced)
		isAdopted = isAdopted || (exists && l.Base.IsBackup(f.notes.Restore.Token))
	}
	epoch := uint64(l.DataEpoch)
	isInDoubt := f.notes.Unconfirmed || (l.HasForked() && f.notes.Conflict != epoch)
	if exists && !isAdopted && err == nil {
		refusal = l.Check(content, disklog.ParseMark(f.notes.Forked))
		if refusal == nil && isInDoubt {
			refusal = l.CheckAfterFork(content)
		}
		if !content.IsEmpty && content.ID == f.notes.History && f.notes.Diverged != "" {
			err = f.divergedError(f.notes.Diverged)
		}
	}
	if err == nil && refusal == nil && !f.importing {
		f.own.Checked = l.Incarnation()
	}
	f.mu.Unlock()
	if err == nil && refusal != nil {
		err = f.refuse(refusal, content.Mark)
	}
	if isInDoubt && (err == nil || refusal != nil) {
		err = errors.Join(err, f.noteConflict(epoch, content.IsEmpty || (exists && refusal == nil)))
	}
	return isAdopted, err
}

// noteConflict remembers whether a log has confirmed the store after a fork, because an operator may delete that log.
func (f *diskCopy) noteConflict(epoch uint64, isConfirmed bool) error {
	if f.notes.Conflict == epoch && f.notes.Unconfirmed != isConfirmed {
		return nil
	}
	return f.editNotes(func(n *storedir.Notes) { n.Conflict, n.Unconfirmed = epoch, !isConfirmed })
}

// refuse returns a refusal as an error, and makes it last if a trim could remove its proof.
func (f *diskCopy) refuse(refusal *disklog.Refusal, m disklog.Mark) error {
	if !refusal.IsFork {
		return refusal
	}
	return errors.Join(refusal, f.editNotes(func(n *storedir.Notes) {
		if n.History != m.ID {
			*n = n.Renewed(m.ID)
		}
		n.Forked = m.String()
	}))
}

// noteDiverged makes the refusal of a diverged store last, and returns it. An operator may still adopt that store.
func (f *diskCopy) noteDiverged(reason string) error {
	return errors.Join(f.divergedError(reason), f.editNotes(func(n *storedir.Notes) { n.Diverged = reason }))
}

func (f *diskCopy) divergedError(reason string) error {
	return fmt.Errorf("%w. %s", &disklog.Refusal{Reason: reason}, f.seedAdvice())
}

// noteDamaged is noteDiverged for a store that a faulty Restore has left, and that no log may begin with.
func (f *diskCopy) noteDamaged(reason string) error {
	return errors.Join(f.damagedError(reason), f.editNotes(func(n *storedir.Notes) { n.Damaged, n.Restore = reason, nil }))
}

func (f *diskCopy) damagedError(reason string) error {
	return fmt.Errorf("%w: %s; then move this store aside and start again. %s", disklog.ErrRefused, reason, f.seedAdvice())
}

func (f *diskCopy) seedAdvice() string {
	return fmt.Sprintf("If you replace the store by a copy of a healthy one, also move %s aside", f.run.key())
}

// claimEntry writes the program's entry, once no other run has the store's ID. So no store counts twice.
func (f *diskCopy) claimEntry() error {
	for {
		moved := f.moves()
		var other disklog.Store
		f.view(func() { other = f.log.Store(f.own.ID) })
		e := f.run.endpoint
		isOther := other.Written != 0 && other.Key != e.Key
		if isOther && e.Answers(f.ctx, snapstream.Peer{Address: other.Address, Key: other.Key}) {
			return f.twinError(&other)
		}
		var err error
		if isOther && other.Address != e.Address { // at the same address, this run has replaced the other one
			f.wait(fmt.Errorf("it waits for the lease of its earlier run at %q", other.Address))
		} else {
			err = f.announce(other.Written)
			if !isOutage(err) && !errors.Is(err, ErrConflict) {
				return err
			}
		}
		if isOutage(err) {
			f.wait(err)
		}
		err = f.pause(moved)
		if err != nil {
			return err
		}
	}
}

func (f *diskCopy) twinError(other *disklog.Store) error {
	return fmt.Errorf("%w: %q at %q. Stop one of the two. If you have copied the directory from that member, move %s "+
		"aside", errTwin, other.Name, other.Address, f.run.key())
}

// join checks the store against the log, and tries to begin the log or its epoch if that is due.
func (f *diskCopy) join() (hasBegun bool, err error) {
	f.applying.lock()
	defer f.applying.unlock()
	var incarnation uint64
	f.view(func() { incarnation = f.log.Incarnation() })
	isAdopted, err := f.check()
	if err != nil {
		return false, err
	}
	inbox.Wake(f.nudge)
	var checks []update.Check
	var writes []update.Write
	var obstacle error
	var isRestoring bool
	f.view(func() {
		l := &f.log
		switch {
		case f.importing:
			obstacle = errors.New("an import is restoring the log; wait for its end, or repeat it")
		case l.Incarnation() != incarnation:
			obstacle = usualWait("it is opening") // the check was for the previous log
		case l.HasBegun():
			hasBegun, isRestoring = true, l.Restore.Token != 0
		case l.Store(f.own.ID).Copies != f.own.Copies:
			obstacle = usualWait("it is opening") // its entry lacks the present list
		default:
			var base disklog.Base
			base, obstacle = l.Begin(f.own.Members, rand.Uint64())
			if obstacle != nil && f.run.config.ListMembers != nil && f.own.Members == nil { // followMembers logs errors
				obstacle = usualWait("it waits for the first result of DiskConfig.ListMembers")
			}
			checks, writes = unchanged(f.name, l), beginWrites(f.name, l, &base, f.own.Members, leastVersion(l.Stores))
		}
	})
	switch {
	case isRestoring:
		return false, f.continueRestore()
	case hasBegun:
		return true, f.acceptStore(isAdopted)
	case obstacle != nil:
		f.wait(obstacle)
		return false, f.syncWhileWaiting()
	}
	err = f.transact(f.ctx, checks, writes)
	if err != nil && !errors.Is(err, ErrConflict) {
		f.wait(fmt.Errorf("its log cannot begin: %w", err))
	}
	return false, nil
}

// syncWhileWaiting lets a store that waits after a recovery count as a copy, so that absent names can leave the roster.
func (f *diskCopy) syncWhileWaiting() error {
	var index uint64
	var isDue bool
	f.view(func() {
		index = f.own.Index
		isDue = f.own.Checked == f.log.Incarnation() && f.log.Born != 0 && f.own.Synced < index
	})
	if !isDue {
		return nil
	}
	err := f.syncStore()
	if err == nil {
		f.change(func() { f.own.Synced = index })
	}
	return err
}

// leastVersion returns the version of the rules that all running programs support.
func leastVersion(stores []disklog.Store) (version int) {
	for i, s := range stores {
		supported := max(s.Rules, s.Held)
		if i == 0 || supported < version {
			version = supported
		}
	}
	return version
}

// acceptStore gives an adopted store its mark, and renews the notes if they are about other content.
func (f *diskCopy) acceptStore(isAdopted bool) error {
	var base disklog.Base
	var content disklog.Content
	f.view(func() { base, content = f.log.Base, f.own.Content })
	if isAdopted && content.ID != base.ID {
		err := f.commitStore(base.Mark)
		if err == nil {
			err = f.settleRestore()
		}
		if err != nil {
			return err
		}
		f.change(func() { f.own.Content = disklog.Content{Mark: base.Mark} })
		f.inform("a state machine begins with this store", "it %v", content)
	}
	switch {
	case content.IsEmpty || (isAdopted && content.ID != base.ID) || f.notes.History != base.ID:
		return f.editNotes(func(n *storedir.Notes) { *n = n.Renewed(base.ID) })
	case f.notes.Forked != "": // an import has brought the operations back, or an operator has replaced the store
		return f.editNotes(func(n *storedir.Notes) { n.Forked = "" })
	}
	return nil
}

// unchanged is Log.SameBase, and also demands the same entries of the stores.
func unchanged(machine string, l *disklog.Log) []update.Check {
	return append(l.SameBase(machine), sameEntries(machine, l.Stores)...)
}

func sameEntries(machine string, stores []disklog.Store) (checks []update.Check) {
	for i := range stores {
		checks = append(checks, disklog.HasVersion(machine, stores[i].EntryKey(), stores[i].Written))
	}
	return checks
}

// beginWrites returns the writes that begin an epoch. A new log also gets its roster, its choice of copies, and the
// permitted version of the rules. own is the list of the program.
func beginWrites(machine string, l *disklog.Log, base *disklog.Base, own []string, version int) []update.Write {
	writes := base.Writes(machine, max(l.BasePosition, update.FirstPosition))
	writes = append(writes, disklog.Put(machine, disklog.OriginKey, l.Origin()))
	if l.Born != 0 {
		return writes
	}
	if roster := l.FirstRoster(own); len(roster.Names) > 0 {
		writes = append(writes, disklog.Put(machine, disklog.RosterKey, roster.Encode()))
	}
	permitted := disklog.Put(machine, update.VersionKey, []byte(strconv.Itoa(version)))
	return append(writes, disklog.Put(machine, update.BornKey, nil), permitted, l.FirstChoice(machine, base))
}

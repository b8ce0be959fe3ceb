// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/backlog"
	"evensong/internal/shared/inbox"
	"evensong/internal/shared/snapstream"
	"evensong/internal/shared/statecodec"
	"evensong/internal/shared/storedir"
)

// A diskCopy keeps a store up to date. Package disklog makes its decisions, and docs/protocol/disk-machines.md has the
// rules. It has these goroutines:
//
//	follow         reads the log into the backlog, and never waits for the store
//	applyAll       passes the backlog to the store, or replaces the store by a snapshot. It first does the opening
//	keepSynced     calls Sync
//	maintain       reports the progress and the problems, compares results, keeps the roster, and trims the log
//	followMembers  calls DiskConfig.ListMembers
//	Serve          sends snapshots
//
// No goroutine holds mu during a call of the store, or a write to a file.
type diskCopy struct {
	logCopy
	run *diskRun

	ctx     context.Context // ends with the copy
	cancel  context.CancelFunc
	work    sync.WaitGroup
	backlog *backlog.Backlog
	nudge   chan struct{} // wakes maintain
	syncDue chan struct{} // wakes keepSynced

	joined   chan struct{} // closed when the store is checked, and the copy has its entry
	serving  chan struct{} // closed when the store has first become ready
	replaced chan struct{} // closed when the run has its next copy, or has ended

	// A snapshot holds freezing, Sync holds syncing, and a transaction holds applying. Restore takes all three, in this
	// order, and so does the end of the copy. saving guards notes. A holder of applying may read notes.Restore.
	freezing, syncing, applying, saving semaphore
	notes                               storedir.Notes

	// mu guards these fields.
	log           disklog.Log
	own           disklog.Store // the next report
	results       disklog.Results
	importing     bool // an import writes the log
	hasHung       bool // own.Stuck has been set during the open transaction
	hangsInCommit bool
	isUploading   bool    // the store reads a backup
	isUnconfirmed bool    // see storedir.Notes
	termStart     *uint64 // the program must begin a term after so many operations; nil: it need not

	waiting    atomic.Pointer[error]               // why the store is not ready
	inApply    atomic.Uint64                       // index of the operation in Apply; zero: none
	commits    atomic.Uint64                       // rises before and after Commit, so it is odd during one
	snapshot   atomic.Pointer[snapstream.Snapshot] // that the store receives
	wasRefused atomic.Bool                         // the daemons have refused an operation for lack of capacity
	logged     map[problemKind]loggedProblem       // the last lines. The lock of the space guards it

	hasEntry  atomic.Bool // the copy may have written its entry
	isServing atomic.Bool // serving is closed

	// Other goroutines read these fields only after the end of work.
	isAccepted bool // the store may follow the log
	closeError error
}

type loggedProblem struct {
	text string
	at   time.Time
}

func newDiskCopy(r *diskRun) *diskCopy {
	s, c := r.space, &r.config
	f := &diskCopy{run: r, logged: map[problemKind]loggedProblem{}}
	p := &programs{self: programName(), supported: r.version, holds: s.config.HoldsVersions}
	p.fields = newFields(r.outline, nil, nil)
	p.mayBatch.Store(true) // disk machines have no option for it
	f.init(s, r.name, f, p)
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.nudge, f.syncDue = make(chan struct{}, 1), make(chan struct{}, 1)
	for _, event := range []*chan struct{}{&f.joined, &f.serving, &f.replaced} {
		*event = make(chan struct{})
	}
	for _, sem := range []*semaphore{&f.freezing, &f.syncing, &f.applying, &f.saving} {
		*sem = make(semaphore, 1)
	}
	e := r.endpoint
	f.own = disklog.Store{Name: c.Name, Address: e.Address, Key: e.Key, Secret: e.Secret, Shape: r.shape}
	f.setMembers(c.Members)
	f.own.LogBytes, f.own.IsRecent = uint64(c.LogBytes), true
	f.own.ChoosesCopies = c.Copies != 0
	f.own.Daemon, f.own.DaemonRun = s.config.Daemon, s.config.DaemonRun
	f.waiting.Store(new(error(usualWait("it is opening"))))
	return f
}

// live runs the copy, and returns when it has stopped, and no method of the store runs.
func (f *diskCopy) live() {
	defer context.AfterFunc(f.run.ctx, func() { f.fail(f.whyRunEnded()) })()
	f.publishWaiting()
	f.space.ReportStop(f.name, nil)
	if f.run.ctx.Err() == nil {
		f.start(f.applyAll)
	}
	<-f.ended
	f.run.bridgeSession(errors.Is(f.why(), errRestoring))
	if f.hasEntry.Load() && !errors.Is(f.why(), errTwin) && !errors.Is(f.why(), errRestoring) {
		f.spawn(f.removeEntry)
	}
	f.work.Wait()
	for _, sem := range []semaphore{f.freezing, f.syncing, f.applying} { // a backup or a restore may hold them
		sem.lock()
	}
	if errors.Is(f.why(), disklog.ErrRefused) {
		f.noteRefusal()
	}
	if f.termStart != nil { // the program may end right after its first operation
		f.leaveNote(f.log.BeginTerm(f.name, rand.Uint64()|1, *f.termStart))
	}
	if f.backlog != nil {
		f.backlog.Close()
	}
	if f.isAccepted && !f.run.isAbandoned.Load() {
		_, err := f.resumeStore() // a failed Apply leaves its transaction open
		if err == nil {
			err = f.syncStore()
		}
		f.closeError = err
		f.warn("the store of a state machine is not synced", f.closeError)
	}
}

func (f *diskCopy) whyRunEnded() error {
	f.space.mu.Lock()
	defer f.space.mu.Unlock()
	return cmp.Or(f.space.closedBy, context.Cause(f.run.ctx))
}

// start runs a task. Its error stops the copy.
func (f *diskCopy) start(task func() error) {
	f.work.Go(func() {
		err := task()
		if err != nil {
			f.fail(stopped(err))
		}
	})
}

// Stop implements Contents.
func (f *diskCopy) Stop(why error) {
	f.logCopy.Stop(why)
	f.cancel()
}

// guarded calls a method of the store, and turns a panic into an error.
func guarded(method string, call func() error) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", method, err)
		}
	}()
	defer statecodec.Catch(&err)
	return call()
}

const reopenAdvice = "remove the cause, and open the state machine again"

// required is guarded for a method whose error stops the copy.
func (f *diskCopy) required(method string, call func() error) error {
	if f.run.isAbandoned.Load() {
		return f.why()
	}
	err := guarded(method, call)
	if err != nil {
		return fmt.Errorf("%w; %s", err, reopenAdvice)
	}
	return nil
}

func (f *diskCopy) resumeStore() (disklog.Content, error) {
	text, err := f.resumeText()
	return disklog.ContentOf(text), err
}

func (f *diskCopy) resumeText() (text string, err error) {
	err = f.required("Resume", func() (err error) {
		text, err = f.run.store.Resume()
		return err
	})
	return text, err
}

func (f *diskCopy) commitStore(m disklog.Mark) error { return f.commitText(m.String()) }

func (f *diskCopy) commitText(mark string) error {
	f.commits.Add(1)
	defer f.commits.Add(1)
	return f.required("Commit", func() error { return f.run.store.Commit(mark) })
}

func (f *diskCopy) syncStore() error { return f.required("Sync", f.run.store.Sync) }

// change calls edit with mu locked, and wakes the callers that wait for a change.
func (f *diskCopy) change(edit func()) {
	f.mu.Lock()
	edit()
	f.mu.Unlock()
	f.move()
	inbox.Wake(f.nudge)
}

// editNotes changes the notes in Dir, and the part of them that the entry has.
func (f *diskCopy) editNotes(edit func(*storedir.Notes)) error {
	f.saving.lock()
	defer f.saving.unlock()
	edit(&f.notes)
	f.change(func() {
		if f.own.Generation != f.notes.Generation {
			f.own.Results = disklog.Interval{}
		}
		f.own.Generation, f.own.Differs = f.notes.Generation, f.notes.Differs
		f.isUnconfirmed = f.notes.Unconfirmed
	})
	err := f.notes.Save(f.run.config.Dir)
	if err != nil {
		return fmt.Errorf("write to DiskConfig.Dir: %w", err)
	}
	return nil
}

// transact performs a transaction unless the copy has stopped, and waits until f.log shows its outcome.
func (f *diskCopy) transact(ctx context.Context, checks []update.Check, writes []update.Write) error {
	err := f.object.Transact(ctx, checks, writes)
	f.awaitFollow()
	return err
}

// awaitFollow waits until f.log has all entries that are here, or the copy has ended.
func (f *diskCopy) awaitFollow() { _ = f.await(context.Background(), f.queue.pass()) }

// A usualWait is a reason to wait that each start or transfer has. It fails the readiness probe, but is not logged.
type usualWait string

func (w usualWait) Error() string { return string(w) }

const errUploading = usualWait("it receives a backup")

// wait notes why the store is not ready.
func (f *diskCopy) wait(reason error) {
	f.waiting.Store(&reason)
	f.publishWaiting()
}

// whyWaiting returns why the store is not ready, or nil.
func (f *diskCopy) whyWaiting() (reason error) {
	f.view(func() {
		switch {
		case f.own.Stuck != 0:
			reason = fmt.Errorf("operation %d hangs in Apply; %s", f.own.Stuck, skipAdvice)
		case f.hangsInCommit:
			reason = errors.New("it hangs in Commit; check its disk, and its locks")
		case f.isUploading:
			reason = errUploading
		case f.own.State == disklog.CatchingUp:
			reason = usualWait("it is catching up")
		case f.own.State != disklog.Ready:
			reason = *f.waiting.Load()
		}
	})
	return reason
}

const skipAdvice = "if the operation stops all members, correct the program or call SkipOperation"

// explain adds the reason to the error of a context that has ended while the store was not ready.
func (f *diskCopy) explain(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		return err
	}
	reason := f.whyWaiting()
	if reason == nil {
		return err
	}
	return fmt.Errorf("%w while the store was not ready: %s", err, reason.Error())
}

func (f *diskCopy) publishWaiting() {
	reason := f.whyWaiting()
	_, isUsual := errors.AsType[usualWait](reason)
	f.publish(problemWaiting, reason, !isUsual)
}

// publish records a problem, or with a nil error its end. It logs a new text only if mayLog is true, and
// replaces an earlier line only after progressInterval.
func (f *diskCopy) publish(kind problemKind, err error, mayLog bool) {
	f.space.mu.Lock()
	isRunning := f.why() == nil
	if isRunning {
		f.record(kind, err)
	}
	last := f.logged[kind]
	isDue := isRunning && mayLog && time.Since(last.at) >= progressInterval
	isNew := isDue && err != nil && last.text != err.Error()
	if isNew {
		f.logged[kind] = loggedProblem{err.Error(), time.Now()}
	}
	if err == nil {
		delete(f.logged, kind)
	}
	f.space.mu.Unlock()
	if isNew {
		f.space.logProblem(f.name, kind, err)
	}
}

// inform logs an event that is no problem.
func (f *diskCopy) inform(message, format string, args ...any) {
	f.space.logLine(slog.LevelInfo, message, f.name, fmt.Errorf(format, args...))
}

// A semaphore is a mutex for calls of the store. Unlike with sync.Mutex, virtual time advances while a goroutine waits.
type semaphore chan struct{}

func (s semaphore) lock()   { s <- struct{}{} }
func (s semaphore) unlock() { <-s }

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"evensong/internal/shared/snapstream"
	"evensong/internal/shared/statecodec"
	"evensong/internal/shared/storedir"
)

// diskStore is the part of a DiskMachine that has no type parameters.
type diskStore interface {
	Resume() (string, error)
	Commit(string) error
	Sync() error
	Freeze() func(io.Writer) error
	Restore(io.Reader) error
}

// An applyFunc applies an encoded operation. isOwn means that this program has sent it.
type applyFunc func(at logMoment, operation []byte, isOwn bool) (result, error)

// A diskRun lasts from a call of OpenDiskMachine until Done. It makes a new copy whenever an operator replaces the log
// during the opening, because that is how a waiting member gets its remedy.
type diskRun struct {
	space   *machineSpace
	name    string
	config  diskSettings
	store   diskStore
	apply   applyFunc
	version int
	shape   uint32
	outline statecodec.Outline

	endpoint *snapstream.Endpoint
	ctx      context.Context // ends if the caller gives up the opening
	giveUp   context.CancelCauseFunc
	current  atomic.Pointer[diskCopy]
	opened   chan *diskCopy
	done     chan struct{}

	isAbandoned atomic.Bool // OpenDiskMachine has failed beside a hung method, so the program may close the store
}

const (
	// diskPause is the time between two attempts of a copy, and between two reports of its progress.
	diskPause = time.Second
	// haltTime is how long OpenDiskMachine waits for the store's methods after its context has ended.
	haltTime = 5 * time.Second
)

// prepare checks the arguments, and takes over the streams. It closes them if it fails.
func (r *diskRun) prepare(typeError error) (err error) {
	err = typeError
	if err == nil && r.version < 0 {
		err = fmt.Errorf("the method Version returns %d; use 0 or more", r.version)
	}
	if err == nil {
		r.endpoint, err = snapstream.New(r.config.Listener, r.config.Dial)
	} else {
		_ = r.config.Listener.Close()
	}
	return err
}

// open starts the run, and waits until a copy is ready.
func (r *diskRun) open(ctx context.Context) (*diskCopy, error) {
	r.opened, r.done = make(chan *diskCopy, 1), make(chan struct{})
	r.current.Store(newDiskCopy(r))
	err := r.start(ctx)
	if err != nil {
		r.endpoint.Close()
		return nil, err
	}
	select {
	case f := <-r.opened:
		return f, nil
	case <-r.done:
		return nil, r.current.Load().why()
	case <-ctx.Done():
	}
	err = r.current.Load().explain(ctx.Err())
	r.giveUp(err)
	if errors.Is(err, context.DeadlineExceeded) { // so that the readiness probe keeps failing
		r.space.ReportStop(r.name, err)
	}
	select {
	case <-r.done:
		return nil, err
	case <-time.After(haltTime):
		r.isAbandoned.Store(true)
		return nil, fmt.Errorf("%w; a method of the store hangs, so restart the program", err)
	}
}

// key identifies the store in machineSpace.storeUsers.
func (r *diskRun) key() string { return storedir.Path(r.config.Dir, r.space.config.Name, r.name) }

// start starts the goroutine of the run, once no earlier run uses the store.
func (r *diskRun) start(ctx context.Context) error {
	s := r.space
	for {
		value, isUsed := s.storeUsers.LoadOrStore(r.key(), r)
		if !isUsed {
			break
		}
		earlier := value.(*diskRun)
		if earlier.current.Load().why() == nil {
			return errors.New("the program has it open with this Dir; share that object, or close it first")
		}
		select {
		case <-earlier.done:
		case <-ctx.Done():
			return fmt.Errorf("%w: a method of the store still runs for the previous copy", ctx.Err())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closedBy != nil {
		s.storeUsers.Delete(r.key())
		close(r.done)
		return s.closedBy
	}
	r.ctx, r.giveUp = context.WithCancelCause(s.ctx)
	s.work.Go(r.run)
	return nil
}

func (r *diskRun) run() {
	defer close(r.done)
	defer r.space.storeUsers.Delete(r.key())
	defer r.endpoint.Close()
	defer r.giveUp(nil)
	for f := r.current.Load(); ; r.current.Store(f) {
		f.live()
		isReplaced := beginsAgain(f.why()) || errors.Is(f.why(), errReplaced)
		if f.isOpen || !isReplaced {
			return
		}
		f = newDiskCopy(r)
	}
}

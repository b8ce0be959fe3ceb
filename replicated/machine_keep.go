// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"evensong/internal/machines"
)

// KeepMachine is [OpenMachine] for a service. It returns at once, and keeps a copy open until the space closes: it
// opens the state machine again after a restore, a recovery or [ErrSlow], and repeats an opening that an outage fails.
//
// The calls of the object wait until it has a copy. Without a quorum, they fail with [ErrNoMajority] after 5 s, except
// for Wait and Peek. A call that is under way when a copy stops fails with [ErrStopped] or [ErrUnknown], but Wait
// continues with the next copy. The probe of an embedded daemon fails while the object has no copy.
//
// A restore or a recovery can roll the state back between two calls. So let Apply check the conditions of an operation.
// To drop caches, pass reopened, which may be nil. It runs for each copy after the first, before any call uses that
// copy. It must not block, and must not call methods of the object.
//
// The object stops permanently if the copy diverges or panics, if OpenMachine refuses it, or if a program deletes the
// state machine. [Object.Done] then closes, and [Object.Err] has the reason. If an opening has failed in this way, Peek
// returns without calling its function.
func KeepMachine[M Machine[Op, R], Op, R any](s *Space, name string, fresh func() M, reopened func(),
) *Object[M, Op, R] {
	k := &keeper[M, Op, R]{space: s, name: name, fresh: fresh, reopened: reopened, done: make(chan struct{})}
	k.enter(&phase[M, Op, R]{err: errOpening})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		k.end(nil, s.closedBy)
	} else {
		s.work.Go(k.run)
	}
	return &Object[M, Op, R]{kept: k, name: name, space: s}
}

var errOpening = errors.New("the program is opening its copy")

// A keeper opens the copies of an object of [KeepMachine], one after the other.
type keeper[M Machine[Op, R], Op, R any] struct {
	space    *Space
	name     string
	fresh    func() M
	reopened func()

	phase atomic.Pointer[phase[M, Op, R]]
	done  chan struct{} // closed when the last phase has begun
}

// A phase is a period in which a keeper has the same copy, or lacks one for the same reason.
type phase[M, Op, R any] struct {
	core   *machines.Object[M, Op, R] // nil: there is no copy
	err    error                      // why there is none, or why the keeper has ended
	isLast bool
	over   chan struct{} // closed when the next phase has begun
}

// enter begins a phase, and tells the probe of an embedded daemon.
func (k *keeper[M, Op, R]) enter(p *phase[M, Op, R]) {
	var lack error
	if p.core == nil && !p.isLast {
		lack = p.err
	}
	k.space.machines.ReportLack(k.name, lack)
	p.over = make(chan struct{})
	if previous := k.phase.Swap(p); previous != nil {
		close(previous.over)
	}
}

// end begins the last phase. core is the copy that has stopped, or nil if an opening has failed with err.
func (k *keeper[M, Op, R]) end(core *machines.Object[M, Op, R], err error) {
	if core == nil {
		k.space.machines.ReportRefusal(k.name, err)
		err = fmt.Errorf("open state machine %q: %w", k.name, err)
	}
	k.enter(&phase[M, Op, R]{core: core, err: err, isLast: true})
	close(k.done)
}

func (k *keeper[M, Op, R]) run() {
	s := k.space
	for hasOpened := false; ; {
		core, err := openCore(s.ctx, s, k.name, k.fresh)
		if err == nil {
			if hasOpened && k.reopened != nil {
				k.reopened()
			}
			hasOpened = true
			k.enter(&phase[M, Op, R]{core: core})
			<-core.Done()
			err = core.Err()
		} else {
			err = cmp.Or(s.closure(), err)
		}
		if !machines.MayReopen(err) {
			k.end(core, err)
			return
		}
		k.enter(&phase[M, Op, R]{err: err})
		if core != nil {
			core.Release()
		}
		// A pause would only delay the calls if the new state is complete, or if the opening has waited by itself.
		if machines.IsReplaced(err) || errors.Is(err, ErrNoMajority) {
			continue
		}
		if err := s.pauseReopening(context.Background(), k.name, err); err != nil {
			k.end(nil, err)
			return
		}
	}
}

// await returns a phase with a copy. That copy is running, unless the phase is the last one. Unless isPatient, await
// gives up without a quorum, as other calls do.
func (k *keeper[M, Op, R]) await(ctx context.Context, isPatient bool) (*phase[M, Op, R], error) {
	var late <-chan time.Time
	for {
		p := k.phase.Load()
		switch {
		case p.core != nil && (p.isLast || p.core.Err() == nil):
			return p, nil
		case p.isLast:
			return nil, p.err
		case late == nil && !isPatient:
			late = time.Tick(timeoutTicks * tickTime)
		}
		select {
		case <-p.over:
		case <-late:
			if !k.space.Status().Majority {
				return nil, fmt.Errorf("open state machine %q: %w", k.name, k.space.noMajority())
			}
		case <-ctx.Done():
			// The reason is only text, because the error of an opening says nothing about the caller's operation.
			reason := cmp.Or(p.err, errOpening).Error()
			return nil, fmt.Errorf("state machine %q has no copy (%s): %w", k.name, reason, k.space.why(ctx))
		}
	}
}

// peek implements [Object.Peek]. It avoids a copy that run releases, because the next one may use the same store.
func (k *keeper[M, Op, R]) peek(f func(M)) {
	for {
		p, err := k.await(context.Background(), true)
		if err != nil {
			return
		}
		if p.isLast {
			p.core.Peek(f)
			return
		}
		if p.core.PeekRunning(f) {
			return
		}
	}
}

// wait implements [Object.Wait].
func (k *keeper[M, Op, R]) wait(ctx context.Context, ready func(M) bool) error {
	for {
		p, err := k.await(ctx, true)
		if err != nil {
			return err
		}
		err = p.core.Wait(ctx, ready)
		if p.isLast || !machines.MayReopen(err) {
			return err
		}
	}
}

// err implements [Object.Err].
func (k *keeper[M, Op, R]) err() error {
	select {
	case <-k.done:
		return k.phase.Load().err
	default:
		return nil
	}
}

// running returns the copy for a call.
func (o *Object[M, Op, R]) running(ctx context.Context) (*machines.Object[M, Op, R], error) {
	if o.kept == nil {
		return o.core, nil
	}
	p, err := o.kept.await(ctx, false)
	if err != nil {
		return nil, err
	}
	return p.core, nil
}

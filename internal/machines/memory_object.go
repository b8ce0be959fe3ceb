// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"strconv"

	"evensong/internal/shared/statecodec"
)

// An Object implements replicated.Object, which describes its methods.
type Object[M, Op, R any] struct {
	*machineCopy
	rules *machineRules[M, Op, R]

	Public any // the result of Type.Wrap
}

// A Type has the user's code, whose signatures have the types of package replicated.
type Type[M, Op, R any] struct {
	Fresh  func() M
	Apply  func(M, Moment, Op) R
	Answer func(machine M, rank, count int, question []byte) ([]byte, error)
	Wrap   func(*Object[M, Op, R]) any
}

// A copyKey finds an open state machine.
type copyKey struct {
	name   string
	object reflect.Type
}

// Open implements replicated.OpenMachine.
func Open[M, Op, R any](ctx context.Context, s *Space, name string, t Type[M, Op, R]) (o *Object[M, Op, R], err error) {
	err = CheckMachineName(name)
	for isDue := err == nil; isDue; isDue = beginsAgain(err) {
		o, err = openMachine(ctx, s, name, t, errors.Is(err, errOutdated))
	}
	return o, err
}

// beginsAgain reports whether another copy can succeed where a new copy has stopped.
func beginsAgain(err error) bool {
	return matchesAny(err, errOutdated, errOvertaken, errDeleted, errRestored)
}

// openMachine makes one attempt. For isFresh, see machineCopy.open.
func openMachine[M, Op, R any](ctx context.Context, s *Space, name string, t Type[M, Op, R], isFresh bool,
) (*Object[M, Op, R], error) {
	o, err := useMachine(ctx, s, name, t)
	if err != nil {
		return nil, err
	}
	err = o.open(ctx, isFresh)
	if isUnused := o.endOpen(err); isUnused {
		o.object.Stop(err)
		o.abandon()
	}
	if err != nil {
		return nil, err
	}
	return o, nil
}

// useMachine adds a user to the program's copy, which it makes if there is none. Only one caller at a time makes it,
// because the checks of the type call Restore, which must not run beside Apply.
func useMachine[M, Op, R any](ctx context.Context, s *Space, name string, t Type[M, Op, R]) (*Object[M, Op, R], error) {
	key := copyKey{name, reflect.TypeFor[*Object[M, Op, R]]()}
	for {
		s.mu.Lock()
		o, isOpen := s.copies[key].(*Object[M, Op, R])
		made, isTaken := s.making[key]
		if isOpen {
			o.users++
		} else if !isTaken {
			s.making[key] = make(chan struct{})
		}
		s.mu.Unlock()
		switch {
		case isOpen:
			return o, nil
		case !isTaken:
			return makeMachine(ctx, s, key, t)
		}
		select {
		case <-made:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// makeMachine checks the type, and starts a copy with one user. It ends the caller's entry in Space.making.
func makeMachine[M, Op, R any](ctx context.Context, s *Space, key copyKey, t Type[M, Op, R],
) (*Object[M, Op, R], error) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		close(s.making[key])
		delete(s.making, key)
	}()
	name := key.name
	previous, sharesStore := s.storeUsers.Load(key)
	if sharesStore { // the Apply of a stopped copy may still run
		select {
		case <-previous.(chan struct{}):
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for Apply in the previous copy, which may use the same store: %w", ctx.Err())
		}
	}
	rules, err := newRules(s.config.Codec, t)
	if panicStack(err) != "" {
		s.ReportStop(name, err)
	}
	if err != nil {
		return nil, err
	}
	err = statecodec.CheckMethods(reflect.TypeOf(rules.machine), reflect.TypeFor[Op]())
	if err != nil {
		rules.states.current.release()
		return nil, err
	}
	version := versionOf(rules.machine)
	shape := shapeOf(version, reflect.TypeFor[M](), reflect.TypeFor[R]())
	hostAdvice := statecodec.HostAdvice(reflect.TypeFor[M](), reflect.TypeFor[Op](), reflect.TypeFor[R]())
	fields := newFields(rules.operations.Outline, rules.states.outline(), s.config.Dropped)
	o := &Object[M, Op, R]{machineCopy: newMachineCopy(s, name, rules, version, shape), rules: rules}
	fields.filled = rules.states.filled(thoroughSearch)
	o.replay.fields = fields
	o.replay.hostAdvice = hostAdvice
	o.key, o.Public = key, t.Wrap(o)
	o.register()
	return o, nil
}

// register makes o the space's copy, with one user, and starts it.
func (o *Object[M, Op, R]) register() {
	s := o.space
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copies[o.key], o.users = o, 1
	if s.closedBy != nil {
		o.abandon() // in place of run
		return
	}
	if o.rules.states.isCustom {
		s.storeUsers.Store(o.key, o.halted)
	}
	s.work.Go(o.run)
}

// endOpen records the outcome of an OpenMachine, and reports whether it has failed for all callers.
func (f *machineCopy) endOpen(err error) (isUnused bool) {
	s := f.space
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		f.users--
		if f.users == 0 {
			f.stopLocked(err) // before a further caller can make a new copy. The feed stops without this lock
		}
		return f.users == 0
	}
	if f.why() == nil {
		s.recordProblem(f.name, problemStopped, nil)
	}
	return false
}

func newMachineCopy(s *Space, name string, r rules, version int, shape uint32) *machineCopy {
	f := &machineCopy{replay: newReplay(r, programName(), version, shape, s.config.Limits)}
	f.init(s, name, f, &f.replay.programs)
	f.replay.holds = s.config.HoldsVersions
	f.replay.batches = s.config.Batches
	f.replay.accepted = s.config.Accepted[name]
	f.opening = make(chan struct{}, 1)
	f.filling = make(chan struct{}, 1)
	f.grown = make(chan struct{}, 1)
	return f
}

// programName returns a different name for each program, which people can read.
func programName() string {
	host, _ := os.Hostname()
	random := strconv.FormatUint(rand.Uint64()|1<<63, 36)
	return fmt.Sprintf("%.100s:%d:%s", host, os.Getpid(), random[len(random)-8:])
}

func (o *Object[M, Op, R]) Do(ctx context.Context, operation Op) (R, error) {
	return doOperation(ctx, &o.logCopy, o.rules.operations, &o.rules.results, operation, o.rules.isKeyed)
}

func (o *Object[M, Op, R]) Read(ctx context.Context, f func(M)) error {
	return o.readAfter(ctx, o.awaitLatest(ctx), f)
}

// readAfter calls f with the state, unless the wait before it has failed with err.
func (o *Object[M, Op, R]) readAfter(ctx context.Context, err error, f func(M)) error {
	err = o.rlockAfter(ctx, err)
	if err != nil {
		return fmt.Errorf("read state machine %q: %w", o.name, err)
	}
	defer o.mu.RUnlock()
	f(o.rules.machine)
	return nil
}

func (o *Object[M, Op, R]) Peek(f func(M)) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	f(o.rules.machine)
}

func (o *Object[M, Op, R]) Wait(ctx context.Context, ready func(M) bool) error {
	return o.failed("wait for", o.waitUntil(ctx, func() bool { return ready(o.rules.machine) }))
}

func (o *Object[M, Op, R]) Done() <-chan struct{} { return o.ended }

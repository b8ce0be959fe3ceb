// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"sync/atomic"
	"time"

	"evensong/client"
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
type applyFunc func(at Moment, operation []byte, isOwn bool) (result, error)

// A diskRun lasts from a call of OpenDiskMachine until Done. It makes a new copy whenever an operator replaces the log
// during the opening, because that is how a waiting member gets its remedy. It also does so at each step of a restore.
type diskRun struct {
	space   *Space
	name    string
	config  DiskConfig
	store   diskStore
	apply   applyFunc
	version int
	shape   uint32
	outline statecodec.Outline

	endpoint *snapstream.Endpoint
	ctx      context.Context // ends if the caller gives up the opening, or closes the object
	giveUp   context.CancelCauseFunc
	current  atomic.Pointer[diskCopy]
	opened   chan struct{}
	done     chan struct{}
	isOpen   bool // opened is closed. Only the maintainer of the current copy writes it

	endBridge atomic.Pointer[func()] // see bridgeSession

	isAbandoned atomic.Bool // OpenDiskMachine has failed beside a hung method, so the program may close the store
}

const (
	// diskPause is the time between two attempts of a copy, and between two reports of its progress.
	diskPause = time.Second
	// haltTime is how long OpenDiskMachine waits for the store's methods after its context has ended.
	haltTime = 5 * time.Second
)

// open starts the run, and waits until a copy is ready.
func (r *diskRun) open(ctx context.Context) error {
	r.opened, r.done = make(chan struct{}), make(chan struct{})
	r.current.Store(newDiskCopy(r))
	err := r.start(ctx)
	if err != nil {
		r.endpoint.Close()
		return err
	}
	select {
	case <-r.opened:
		return nil
	case <-r.done:
		return r.why()
	case <-ctx.Done():
	}
	err = r.current.Load().explain(ctx.Err())
	r.giveUp(err)
	if errors.Is(err, context.DeadlineExceeded) { // so that the readiness probe keeps failing
		r.space.ReportStop(r.name, err)
	}
	select {
	case <-r.done:
		return err
	case <-time.After(haltTime):
		r.isAbandoned.Store(true)
		return fmt.Errorf("%w; a method of the store hangs, so restart the program", err)
	}
}

// key identifies the store in Space.storeUsers.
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
		if earlier.why() == nil {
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
	defer func() { close(r.current.Load().replaced) }()
	defer close(r.done)
	defer r.space.storeUsers.Delete(r.key())
	defer r.endpoint.Close()
	defer r.giveUp(nil)
	for {
		f := r.current.Load()
		f.live()
		isReplaced := beginsAgain(f.why()) || errors.Is(f.why(), ErrReplaced)
		if !errors.Is(f.why(), errRestoring) && (r.isOpen || !isReplaced) {
			return
		}
		next := newDiskCopy(r)
		next.hasEntry.Store(f.hasEntry.Load() && errors.Is(f.why(), errRestoring))
		next.own.ID, next.closeError = f.own.ID, f.closeError
		r.current.Store(next)
		close(f.replaced)
	}
}

// bridgeSession keeps the program's entry between two copies of a restore, or stops keeping it. Otherwise a slow host
// would count as lost. The bridge lasts until the next copy serves or ends.
func (r *diskRun) bridgeSession(isNeeded bool) {
	var next *func()
	if isNeeded {
		next = new(r.space.host.KeepSession())
	}
	if end := r.endBridge.Swap(next); end != nil {
		(*end)()
	}
}

// why returns nil until the run has a copy that stops for good.
func (r *diskRun) why() error {
	err := r.current.Load().why()
	if errors.Is(err, errRestoring) {
		return nil
	}
	return err
}

// await returns the current copy after one of its events. It waits for the next copy if a restore has stopped this one.
func (r *diskRun) await(ctx context.Context, event func(*diskCopy) <-chan struct{}) (*diskCopy, error) {
	for {
		f := r.current.Load()
		select {
		case <-event(f):
		case <-f.ended:
		case <-ctx.Done():
			return nil, f.explain(ctx.Err())
		}
		if !errors.Is(f.why(), errRestoring) {
			return f, f.why()
		}
		select {
		case <-f.replaced:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w while %s", ctx.Err(), errRestoring.Error())
		}
	}
}

// use passes a serving copy to a call. If a restore stops that copy before the call has an effect, it repeats the call.
func (r *diskRun) use(ctx context.Context, call func(*diskCopy) error) (err error) {
	f := r.current.Load()
	for isUsable := f.isServing.Load(); ; isUsable = false {
		if !isUsable {
			f, err = r.await(ctx, func(f *diskCopy) <-chan struct{} { return f.serving })
			if err != nil {
				return err
			}
		}
		err = call(f)
		if err == nil || !errors.Is(err, errRestoring) || errors.Is(err, ErrUnknown) {
			return err
		}
	}
}

// DiskConfig is a valid replicated.DiskConfig, with the default of LogBytes.
type DiskConfig struct {
	Name        string
	Members     []string
	ListMembers func(context.Context) ([]string, error)
	Listener    net.Listener
	Dial        func(ctx context.Context, address string) (net.Conn, error)
	Dir         string
	Copies      int
	LogBytes    int
}

// A DiskObject implements replicated.DiskObject, which describes its methods.
type DiskObject[Op, R any] struct {
	run        *diskRun
	operations *statecodec.Operations[Op]
	isKeyed    bool // see mayBeKeyed
	results    results[R]
}

// OpenDisk implements replicated.OpenDiskMachine. apply is the method Apply of the store.
func OpenDisk[Op, R any](ctx context.Context, s *Space, name string, store diskStore,
	apply func(Moment, Op) (R, error), config DiskConfig,
) (*DiskObject[Op, R], error) {
	codec := s.config.Codec
	o := &DiskObject[Op, R]{operations: statecodec.NewOperations[Op](codec), isKeyed: mayBeKeyed[Op]()}
	o.results = newResults[struct{}, R](codec)
	r := &diskRun{space: s, name: name, config: config, store: store, apply: o.applier(apply)}
	r.version = versionOf(store)
	r.shape = shapeOf(r.version, reflect.TypeFor[R]())
	r.outline = o.operations.Outline
	err := cmp.Or(statecodec.CheckValues(codec, reflect.TypeFor[Op](), reflect.TypeFor[R]()),
		statecodec.CheckStoreMethods(reflect.TypeOf(store), reflect.TypeFor[Op]()))
	if err == nil && r.version < 0 {
		err = fmt.Errorf("the method Version returns %d; use 0 or more", r.version)
	}
	if err != nil {
		_ = config.Listener.Close()
		return o, err
	}
	r.endpoint, err = snapstream.New(config.Listener, config.Dial) // it takes over the listener
	if err == nil {
		o.run, err = r, r.open(ctx)
	}
	return o, err
}

// applier returns Apply for encoded operations and results.
func (o *DiskObject[Op, R]) applier(apply func(Moment, Op) (R, error)) applyFunc {
	var strict statecodec.Strict
	return func(at Moment, operation []byte, isOwn bool) (_ result, err error) {
		defer statecodec.Catch(&err)
		var op Op
		err = o.operations.Decode(&strict, operation, &op)
		if err != nil {
			return result{}, fmt.Errorf("this program does not understand it (%w); update the program", err)
		}
		r, err := apply(at, op)
		if err != nil {
			return result{}, err
		}
		return o.results.encode(r, isOwn), nil
	}
}

func (o *DiskObject[Op, R]) Do(ctx context.Context, operation Op) (r R, err error) {
	var named error
	err = o.run.use(ctx, func(f *diskCopy) error {
		r, named = doOperation(ctx, &f.logCopy, o.operations, &o.results, operation, o.isKeyed)
		return named
	})
	if err != named { //nolint:errorlint // only the errors of doOperation name the state machine
		err = o.failed("operation on", err)
	}
	return r, err
}

func (o *DiskObject[Op, R]) Latest(ctx context.Context) error {
	return o.failed("read", o.run.use(ctx, func(f *diskCopy) error { return f.explain(f.awaitLatest(ctx)) }))
}

func (o *DiskObject[Op, R]) SetCopies(ctx context.Context, copies int) error {
	return o.failed("set the copies of", o.run.use(ctx, func(f *diskCopy) error {
		err := f.unusable()
		if err == nil {
			err = f.space.SetCopies(ctx, f.name, copies)
		}
		return err
	}))
}

func (o *DiskObject[Op, R]) Upgrade(ctx context.Context) error {
	return o.failed("upgrade", o.run.use(ctx, func(f *diskCopy) error { return f.upgrade(ctx) }))
}

func (o *DiskObject[Op, R]) failed(verb string, err error) error {
	return o.run.current.Load().failed(verb, err)
}

// errCopyClosed is the error of all calls after DiskObject.Close.
var errCopyClosed = fmt.Errorf("the program has closed it: %w", client.ErrClosed)

func (o *DiskObject[Op, R]) Close() error {
	o.run.giveUp(errCopyClosed) // for the next copy, if a restore has stopped this one
	o.run.current.Load().fail(errCopyClosed)
	<-o.Done()
	return o.failed("close", o.run.current.Load().closeError)
}

func (o *DiskObject[Op, R]) Done() <-chan struct{} { return o.run.done }

func (o *DiskObject[Op, R]) Err() error {
	err := o.run.why()
	if err != nil {
		return fmt.Errorf("state machine %q: %w", o.run.name, err)
	}
	return nil
}

// stopped returns an error that matches ErrStopped, unless it already says how the copy has ended.
func stopped(err error) error {
	if matchesAny(err, ErrStopped, ErrSlow, client.ErrClosed, errRestoring) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrStopped, err)
}

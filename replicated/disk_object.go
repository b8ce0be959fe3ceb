// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"

	"evensong/client"
	"evensong/internal/shared/statecodec"
)

// diskSettings is a valid replicated.DiskConfig, with its defaults.
type diskSettings struct {
	Name     string
	Members  []string
	Listener net.Listener
	Dial     func(ctx context.Context, address string) (net.Conn, error)
	Dir      string
	Copies   int
	LogBytes int
}

// A diskObject implements replicated.DiskObject.
type diskObject[Op, R any] struct {
	copy       *diskCopy
	operations *statecodec.Operations[Op]
	isKeyed    bool // see mayBeKeyed
	results    results[R]
}

// openDiskObject implements replicated.OpenDiskMachine. apply is the method Apply of the store.
func openDiskObject[Op, R any](ctx context.Context, s *machineSpace, name string, store diskStore,
	apply func(logMoment, Op) (R, error), config diskSettings,
) (*diskObject[Op, R], error) {
	codec := s.config.Codec
	o := &diskObject[Op, R]{operations: statecodec.NewOperations[Op](codec), isKeyed: mayBeKeyed[Op]()}
	o.results = newResults[struct{}, R](codec)
	r := &diskRun{space: s, name: name, config: config, store: store, apply: o.applier(apply)}
	r.version = versionOf(store)
	r.shape = shapeOf(r.version, reflect.TypeFor[R]())
	r.outline = o.operations.Outline
	err := r.prepare(statecodec.CheckValues(codec, reflect.TypeFor[Op](), reflect.TypeFor[R]()))
	if err == nil {
		s.warnOnce(name, ignoredMethod, statecodec.CheckStoreMethods(reflect.TypeOf(store), reflect.TypeFor[Op]()))
		o.copy, err = r.open(ctx)
	}
	return o, err
}

// applier returns Apply for encoded operations and results.
func (o *diskObject[Op, R]) applier(apply func(logMoment, Op) (R, error)) applyFunc {
	var strict statecodec.Strict
	return func(at logMoment, operation []byte, isOwn bool) (_ result, err error) {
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

// Do implements that of replicated.DiskObject.
func (o *diskObject[Op, R]) Do(ctx context.Context, operation Op) (R, error) {
	return doOperation(ctx, &o.copy.logCopy, o.operations, &o.results, operation, o.isKeyed)
}

// Latest implements that of replicated.DiskObject.
func (o *diskObject[Op, R]) Latest(ctx context.Context) error {
	return o.failure("read", o.copy.explain(o.copy.awaitLatest(ctx)))
}

// SetCopies implements that of replicated.DiskObject.
func (o *diskObject[Op, R]) SetCopies(ctx context.Context, copies int) error {
	return o.failure("set the copies of", o.copy.setCopies(ctx, copies))
}

// Upgrade implements that of replicated.DiskObject.
func (o *diskObject[Op, R]) Upgrade(ctx context.Context) error {
	return o.failure("upgrade", o.copy.upgrade(ctx))
}

func (o *diskObject[Op, R]) failure(verb string, err error) error {
	if err != nil {
		return fmt.Errorf("%s state machine %q: %w", verb, o.copy.name, err)
	}
	return nil
}

// errCopyClosed is the error of all calls after DiskObject.Close.
var errCopyClosed = fmt.Errorf("the program has closed it: %w", client.ErrClosed)

// Close implements that of replicated.DiskObject.
func (o *diskObject[Op, R]) Close() error {
	o.copy.fail(errCopyClosed)
	<-o.Done()
	return o.failure("close", o.copy.closeError)
}

// Done implements that of replicated.DiskObject.
func (o *diskObject[Op, R]) Done() <-chan struct{} { return o.copy.run.done }

// Err implements that of replicated.DiskObject.
func (o *diskObject[Op, R]) Err() error {
	err := o.copy.why()
	if err != nil {
		return fmt.Errorf("state machine %q: %w", o.copy.name, err)
	}
	return nil
}

// stopped returns an error that matches ErrStopped, unless it already says how the copy has ended.
func stopped(err error) error {
	if errors.Is(err, ErrStopped) || errors.Is(err, ErrSlow) || errors.Is(err, client.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrStopped, err)
}

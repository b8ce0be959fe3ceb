// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/proto/update"
)

// The tests of state machines here use the public interface, a real space and the fake daemons. Some must look into a
// copy, or hold it at one step. Only this file reaches into its private fields.

// field returns a settable field of a struct. The path has the names, separated by dots.
func field(pointer any, path string) reflect.Value {
	v := reflect.ValueOf(pointer)
	for name := range strings.SplitSeq(path, ".") {
		v = reflect.Indirect(v).FieldByName(name)
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

func inside[T any](pointer any, path string) *T { return field(pointer, path).Addr().Interface().(*T) }

// These values repeat those of package machines.
const (
	budgetInterval    = 5 * time.Second
	snapshotPause     = time.Second
	snapshotPeriod    = 10 * time.Second
	awaitTime         = 15 * time.Second
	pieceBytes        = 256 << 10
	uploadWindow      = 4
	questionKey       = "!ask/"
	uncomparedMessage = "a state machine opens with a replay that no running copy has confirmed"
	waitAdvice        = "this program cannot reproduce the state of the running copies, so check their logs, or stop them"
)

var minLog = machines.DefaultLimits().MinLog

// WithLimits changes the limits of the machines' logs.
func WithLimits(limits machines.Limits) Option {
	return func(o *options) { o.machines.Limits = limits }
}

// EagerLimits lets each minLog bytes begin a snapshot.
func EagerLimits() machines.Limits {
	limits := machines.DefaultLimits()
	limits.YoungLog = 0
	return limits
}

func configOf(s *Space) *machines.Config { return inside[machines.Config](s.machines, "config") }

func (o *Object[M, Op, R]) state() (m M) {
	o.Peek(func(state M) { m = state })
	return m
}

func (o *Object[M, Op, R]) self() string { return *inside[string](o.core, "replay.self") }
func (o *Object[M, Op, R]) base() update.SnapshotInfo {
	return *inside[update.SnapshotInfo](o.core, "replay.base")
}
func (o *Object[M, Op, R]) writer() string                { return *inside[string](o.core, "replay.writer") }
func (o *Object[M, Op, R]) members() int                  { return field(o.core, "replay.members").Len() }
func (o *Object[M, Op, R]) flag(name string) *atomic.Bool { return inside[atomic.Bool](o.core, name) }

func (o *Object[M, Op, R]) hasSnapshotError() bool {
	return !field(o.core, "snapshotError").Addr().MethodByName("Load").Call(nil)[0].IsNil()
}

// entry returns the program's entry as its copy has it. Call it inside Peek.
func (o *Object[M, Op, R]) entry() any {
	return field(o.core, "replay.members").MapIndex(reflect.ValueOf(o.self())).Interface()
}

// logUsage is the size of a state machine in the data.
type logUsage struct {
	snapshot, log int
	base          uint64
	isWriting     bool
}

func (o *Object[M, Op, R]) usage() (u logUsage) {
	o.Peek(func(M) {
		base := o.base()
		u = logUsage{base.Bytes + base.SideBytes, *inside[int](o.core, "replay.bytes"), base.Position, o.writer() != ""}
	})
	return u
}

// fail stops the copy, as the space does.
func (o *Object[M, Op, R]) fail(why error) { (*inside[machines.Feed](o.core, "object")).Stop(why) }

// enqueue lets the goroutine of the copy call a function, after the entries that are here.
func (o *Object[M, Op, R]) enqueue(reached func()) {
	lock, waiting := inside[sync.Mutex](o.core, "queue.lock"), field(o.core, "queue.waiting")
	lock.Lock()
	defer lock.Unlock()
	e := reflect.New(waiting.Type().Elem())
	*inside[func()](e.Interface(), "reached") = reached
	waiting.Set(reflect.Append(waiting, e.Elem()))
	wake(*inside[chan struct{}](o.core, "queue.ready"))
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// pause keeps a copy from applying entries, while its session lasts.
func (o *Object[M, Op, R]) pause() (resume func()) {
	paused, resume := context.WithCancel(o.space.ctx)
	o.enqueue(func() { <-paused.Done() })
	return resume
}

// withBatch calls f while the open batch of the copy cannot change. It does nothing if there is none.
func (o *Object[M, Op, R]) withBatch(f func(batch any)) {
	lock := inside[sync.Mutex](o.core, "batcher.mu")
	lock.Lock()
	defer lock.Unlock()
	if open := field(o.core, "batcher.open"); !open.IsNil() {
		f(open.Interface())
	}
}

// together starts calls of Do, one after the other and 1 µs apart, so that they share a batch if they may. The result
// waits for their end.
func together[M Machine[Op, R], Op, R any](o *Object[M, Op, R], n int, call func(i int)) (wait func()) {
	var calls sync.WaitGroup
	callers, woken := inside[atomic.Int32](o.core, "batcher.callers"), inside[atomic.Int32](o.core, "batcher.woken")
	synctest.Wait()
	callers.Add(1)
	woken.Add(1)
	for i := range n {
		calls.Go(func() { call(i) })
		time.Sleep(time.Microsecond)
	}
	callers.Add(-1)
	woken.Add(-1)
	o.withBatch(func(b any) { wake(*inside[chan struct{}](b, "ready")) })
	synctest.Wait()
	return calls.Wait
}

// DoTogether performs operations in one batch, if the copy may send batches. It also works with a real clock.
func DoTogether[M Machine[Op, R], Op, R any](t *testing.T, o *Object[M, Op, R], operations ...Op) {
	t.Helper()
	if !o.flag("replay.mayBatch").Load() {
		perform(t, o, operations...)
		return
	}
	callers := inside[atomic.Int32](o.core, "batcher.callers")
	callers.Add(1)
	defer callers.Add(-1)
	var calls sync.WaitGroup
	defer calls.Wait()
	o.space.mu.Lock() // the batch stays open, because its goroutine needs the status
	defer o.space.mu.Unlock()
	for i, operation := range operations {
		calls.Go(func() {
			if _, err := o.Do(t.Context(), operation); err != nil {
				t.Error(err)
			}
		})
		for joined := 0; joined <= i; runtime.Gosched() {
			o.withBatch(func(b any) { joined = field(b, "calls").Len() })
		}
	}
}

// piece returns the write of a piece of the snapshot at a position.
func (o *Object[M, Op, R]) piece(at uint64, i int, value []byte) update.Write {
	object := o.name + update.SnapshotSuffix
	return update.Write{Do: update.WritePut, Kind: update.Log, Object: object, Key: update.PieceKey(at, i), Value: value}
}

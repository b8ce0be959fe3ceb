// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"reflect"
	"sync"
	"testing/synctest"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/inbox"
)

// The tests of package machines_test use the public interface. Some must look into a copy, or hold it at one step.

const (
	BudgetInterval    = budgetInterval
	SnapshotPause     = snapshotPause
	SnapshotPeriod    = snapshotPeriod
	AwaitTime         = awaitTime
	PieceBytes        = pieceBytes
	UploadWindow      = uploadWindow
	QuestionKey       = questionKey
	UncomparedMessage = uncomparedMessage
	WaitAdvice        = waitAdvice
)

// Option returns an option that changes the settings. O is replicated.Option, which this package cannot import.
func Option[O ~func(P), P interface{ EditMachines(func(*Config)) }](edit func(*Config)) O {
	return func(o P) { o.EditMachines(edit) }
}

func (s *Space) Host() Host { return s.host }

// SetHost replaces the host. Call it while all goroutines wait.
func (s *Space) SetHost(h Host) { s.host = h }

func (c capacity) Bytes() (free, limit int) { return c.free, c.limit }

// A Probe looks into a copy. Base, Writer, Members and Entry need a copy that is idle, or locked by Peek or Wait.
type Probe struct{ f *machineCopy }

// ProbeOf returns the probe of a running copy.
func ProbeOf[M, Op, R any](s *Space, name string) (p Probe) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o, isOpen := s.copies[copyKey{name, reflect.TypeFor[*Object[M, Op, R]]()}].(*Object[M, Op, R]); isOpen {
		p.f = o.machineCopy
	}
	return p
}

func (p Probe) Self() string              { return p.f.replay.self }
func (p Probe) Base() update.SnapshotInfo { return p.f.replay.base }
func (p Probe) Writer() string            { return p.f.replay.writer }
func (p Probe) Members() int              { return len(p.f.replay.members) }
func (p Probe) Entry() any                { return p.f.replay.members[p.Self()] }
func (p Probe) IsStoring() bool           { return p.f.storing.Load() }
func (p Probe) IsBrief() bool             { return p.f.replay.isBrief.Load() }
func (p Probe) HasSnapshotError() bool    { return p.f.snapshotError.Load() != nil }
func (p Probe) SetAnnouncing(yes bool)    { p.f.announcing.Store(yes) }

// Fail stops the copy, as the space does.
func (p Probe) Fail(why error) { p.f.object.Stop(why) }

// Usage is the size of a state machine in the data.
type Usage struct {
	Snapshot, Log int
	Base          uint64
	IsWriting     bool
}

func (p Probe) Usage() Usage {
	u := p.f.usage()
	return Usage{u.snapshot, u.log, u.base, u.isWriting}
}

// Enqueue lets the goroutine of the copy call a function, after the entries that are here.
func (p Probe) Enqueue(reached func()) {
	q := &p.f.queue
	q.lock.Lock()
	defer q.lock.Unlock()
	q.waiting = append(q.waiting, logEntry{reached: reached})
	inbox.Wake(q.ready)
}

// Pause keeps a copy from applying entries, while its session lasts.
func (p Probe) Pause() (resume func()) {
	paused, resume := context.WithCancel(p.f.space.ctx)
	p.Enqueue(func() { <-paused.Done() })
	return resume
}

// Together starts calls of Do, one after the other and 1 µs apart, so that they share a batch if they may. The result
// waits for their end.
func (p Probe) Together(n int, call func(i int)) (wait func()) {
	var calls sync.WaitGroup
	q := &p.f.batcher
	synctest.Wait()
	q.callers.Add(1)
	q.woken.Add(1)
	for i := range n {
		calls.Go(func() { call(i) })
		time.Sleep(time.Microsecond)
	}
	q.callers.Add(-1)
	q.resume()
	synctest.Wait()
	return calls.Wait
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"sync/atomic"

	"evensong/replicated"
)

// Queue is the replicated state.
type Queue struct {
	Done    int      // number of finished jobs; the first waiting job has the number Done+1
	Waiting []string // the oldest first
}

// Op adds a job, or finishes the job with a number.
type Op struct {
	Add    string
	Finish int
}

// Apply runs in each member, in the same order. It returns the number of the newest job.
func (q *Queue) Apply(_ replicated.Moment, op Op) int {
	if op.Add != "" {
		q.Waiting = append(q.Waiting, op.Add)
	}
	if op.Finish == q.Done+1 && len(q.Waiting) > 0 {
		q.Done++
		q.Waiting = q.Waiting[1:]
	}
	return q.Done + len(q.Waiting)
}

func newQueue() *Queue { return &Queue{} }

type machine = replicated.Object[*Queue, Op, int]

// A worker is one member's part of the service.
type worker struct {
	queue atomic.Pointer[machine] // nil until the member has a copy
	run   func(number int, job string, term replicated.Token)
}

// serve keeps a copy of the queue, and runs its jobs while this member leads.
func (w *worker) serve(ctx context.Context, s *replicated.Space) error {
	for {
		q, err := replicated.OpenMachine(ctx, s, "queue", newQueue)
		if err != nil {
			return err
		}
		w.queue.Store(q)
		open, cancel := context.WithCancel(ctx)
		go func() {
			<-q.Done() // for example after a restore
			cancel()
		}()
		err = s.Lead(open, "worker", func(ctx context.Context, term replicated.Token) error { return w.lead(ctx, q, term) })
		if ctx.Err() != nil || !errors.Is(q.Err(), replicated.ErrStopped) {
			return err
		}
	}
}

// lead runs jobs until ctx ends. If a leader fails before it has finished a job, the next one runs that job again.
func (w *worker) lead(ctx context.Context, q *machine, term replicated.Token) error {
	for {
		var number int
		var job string
		err := q.Wait(ctx, func(q *Queue) bool { return len(q.Waiting) > 0 })
		if err == nil { // unlike Wait, Read sees all jobs that the previous leader has finished
			err = q.Read(ctx, func(q *Queue) {
				if len(q.Waiting) > 0 {
					number, job = q.Done+1, q.Waiting[0]
				}
			})
		}
		if number != 0 {
			w.run(number, job, term)
			_, err = q.Do(context.WithoutCancel(ctx), Op{Finish: number})
		}
		isOutage := errors.Is(err, replicated.ErrNoMajority) || errors.Is(err, replicated.ErrUnknown)
		if err != nil && !isOutage {
			return err
		}
	}
}

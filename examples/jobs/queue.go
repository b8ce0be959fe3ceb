// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"

	"evensong/replicated"
)

// Queue is the replicated state.
type Queue struct {
	Done    int      // number of finished jobs; the first waiting job has the number Done+1
	Waiting []string // the oldest first
}

// Op adds a job, or finishes the job with a number and a text. After a restore, the number can belong to another job.
type Op struct {
	Add    string
	Finish int
	Job    string
}

// Apply runs in each member, in the same order. It returns the number of the newest job.
func (q *Queue) Apply(_ replicated.Moment, op Op) int {
	if op.Add != "" {
		q.Waiting = append(q.Waiting, op.Add)
	}
	if op.Finish == q.Done+1 && len(q.Waiting) > 0 && q.Waiting[0] == op.Job {
		q.Done++
		q.Waiting = q.Waiting[1:]
	}
	return q.Done + len(q.Waiting)
}

func newQueue() *Queue { return &Queue{} }

// A worker is one member's part of the service.
type worker struct {
	queue *replicated.Object[*Queue, Op, int]
	run   func(number int, job string, term replicated.Token)
}

// open opens the queue in the background, and again after a restore.
func (w *worker) open(s *replicated.Space) {
	w.queue = replicated.KeepMachine(s, "queue", newQueue, nil)
}

// serve runs jobs while this member leads, until ctx or the queue ends.
func (w *worker) serve(ctx context.Context, s *replicated.Space) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		<-w.queue.Done()
		cancel()
	}()
	return errors.Join(s.Lead(ctx, "worker", w.lead), w.queue.Err())
}

// lead runs jobs until ctx ends. If a leader fails before it has finished a job, the next one runs that job again.
func (w *worker) lead(ctx context.Context, term replicated.Token) error {
	for {
		var number int
		var job string
		err := w.queue.Wait(ctx, func(q *Queue) bool { return len(q.Waiting) > 0 })
		if err == nil { // unlike Wait, Read sees all jobs that the previous leader has finished
			err = w.queue.Read(ctx, func(q *Queue) {
				if len(q.Waiting) > 0 {
					number, job = q.Done+1, q.Waiting[0]
				}
			})
		}
		if number != 0 {
			w.run(number, job, term)
			_, err = w.queue.Do(context.WithoutCancel(ctx), Op{Finish: number, Job: job})
		}
		isOutage := errors.Is(err, replicated.ErrNoMajority) || errors.Is(err, replicated.ErrUnknown)
		isRestored := errors.Is(err, replicated.ErrStopped) && w.queue.Err() == nil
		if err != nil && !isOutage && !isRestored {
			return err
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/evensongtest"
	"evensong/replicated"
)

func TestCopiesStayEqual(t *testing.T) {
	evensongtest.CheckMachine(t, newQueue, Op{Add: "a"}, Op{Add: "b"},
		Op{Finish: 2, Job: "b"}, Op{Finish: 1, Job: "b"}, Op{Finish: 1, Job: "a"}, Op{Finish: 1, Job: "a"})
}

// journal has the jobs that have run. As a database should, it refuses a leader with an old term.
type journal struct {
	mu     sync.Mutex
	term   replicated.Token
	leader string
	jobs   map[int]string
	runs   int
}

func (j *journal) worker(name string) *worker {
	return &worker{run: func(number int, job string, term replicated.Token) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if term >= j.term {
			j.term = term
			j.leader = name
			j.jobs[number] = job
			j.runs++
		}
	}}
}

// state returns the last leader, a job, and the number of runs that have repeated a job.
func (j *journal) state(number int) (leader, job string, repeats int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.leader, j.jobs[number], j.runs - len(j.jobs)
}

// The leader is cut off again and again, in virtual time. Each job runs, and a failure repeats at most one.
func TestLeaderIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		ctx, cancel := context.WithCancel(t.Context())
		var members sync.WaitGroup
		defer members.Wait()
		defer cancel()
		j := &journal{jobs: map[int]string{}}
		workers := map[string]*worker{}
		for _, name := range []string{"a", "b", "c"} {
			w := j.worker(name)
			workers[name] = w
			s := c.Open(name, "jobs", replicated.WithLease(time.Second))
			w.open(s)
			members.Go(func() {
				if err := w.serve(ctx, s); ctx.Err() == nil {
					t.Errorf("%s has ended: %v", name, err)
				}
			})
		}
		time.Sleep(10 * time.Second)
		add := func(at string) int {
			t.Helper()
			text := fmt.Sprint("job at ", time.Now().UnixNano())
			number, err := workers[at].queue.Do(ctx, Op{Add: text})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			if _, got, _ := j.state(number); got != text {
				t.Fatalf("job %d is %q, want %q", number, got, text)
			}
			return number
		}
		const cuts = 5
		for range cuts {
			leader, _, _ := j.state(add("a"))
			c.Partition(leader)
			add(map[string]string{"a": "b", "b": "c", "c": "a"}[leader])
			c.Heal()
			time.Sleep(time.Second)
		}
		if _, _, repeats := j.state(0); repeats > cuts {
			t.Errorf("%d runs have repeated a job", repeats)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

// Crowd makes updates of all kinds with many callers, with the client of the source tree in which it is built. Each
// caller checks that its updates take effect once, and in order.
//
//	crowd ADDRESSES NAME
//
// For each line of input, the program prints a line when each caller has made further updates.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	"evensong/replicated"
)

// tally counts the operations of each caller.
type tally struct{ Of map[string]int }

func (t *tally) Apply(_ replicated.Moment, caller string) int {
	t.Of[caller]++
	return t.Of[caller]
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(os.Args[2], ": ", err)
	}
	return v
}

func main() {
	ctx := context.Background()
	s := must(replicated.Open(ctx, os.Args[1], "crowd"))
	m := must(replicated.OpenMap[int](ctx, s, "m"))
	machine := must(replicated.OpenMachine(ctx, s, "tally", func() *tally { return &tally{map[string]int{}} }))
	// Each call takes the n-th step of a caller, and returns the number of steps that the data has.
	calls := []func(key string, n int) (int, error){
		func(key string, _ int) (int, error) {
			sum, err := s.Counter(key).Add(ctx, 1)
			return int(sum), err
		},
		func(key string, n int) (int, error) {
			must(0, m.Put(ctx, key, n))
			return m.Get(ctx, key)
		},
		func(key string, n int) (int, error) {
			must(0, m.PutAsync(ctx, key, -1))
			must(0, m.DeleteAsync(ctx, key))
			must(0, m.Put(ctx, key, n))
			return m.Peek(key)
		},
		func(key string, _ int) (int, error) {
			return m.Update(ctx, key, func(old int) (int, error) { return old + 1, nil })
		},
		func(key string, _ int) (n int, err error) {
			err = s.Transact(ctx, func(tx *replicated.Tx) error {
				n, _ = m.In(tx).Get(key)
				n++
				m.In(tx).Put(key, n)
				return nil
			})
			return n, err
		},
		func(key string, _ int) (int, error) { return machine.Do(ctx, key) },
	}
	steps := make([]atomic.Int64, 4*len(calls))
	for i := range steps {
		go func() {
			key := fmt.Sprint(os.Args[2], "-", i)
			for n := 1; ; n++ {
				if got := must(calls[i%len(calls)](key, n)); got != n {
					log.Fatalf("step %d of %s returns %d", n, key, got)
				}
				steps[i].Add(1)
				time.Sleep(time.Until(time.Now().Truncate(pause).Add(pause))) // all callers continue together
			}
		}()
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		before := make([]int64, len(steps))
		for i := range steps {
			before[i] = steps[i].Load()
		}
		for i := range steps {
			for steps[i].Load() < before[i]+progress {
				time.Sleep(pause)
			}
		}
		must(0, s.Flush(ctx))
		fmt.Println()
	}
}

const (
	pause    = 5 * time.Millisecond
	progress = 15 // the steps that each caller takes after a line of input
)

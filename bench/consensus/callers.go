// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// A caller does one step of a load, and checks the answers. It returns the number of operations.
type caller func() (int, error)

// localReads is the number of reads in a step that sends no request, so that counting costs nothing.
const localReads = 20

// newCaller returns caller number index of a load.
func (p *program) newCaller(ctx context.Context, s store, l load, index int) caller {
	if p.scene != nil {
		return p.scene.callers[index]
	}
	next := func() []string {
		if len(p.keys) > hotKeys { // at random, so that the processor's caches do not help
			return p.keys[rand.IntN(len(p.keys)):][:1]
		}
		index++
		return p.keys[index%hotKeys:][:1]
	}
	switch l.step {
	case "put":
		return func() (int, error) { return 1, s.put(ctx, next(), value) }
	case "async":
		return func() (int, error) { return 1, s.(library).putAsync(ctx, next()[0], value) }
	}
	return reader(ctx, s, l, next)
}

// reader returns a caller of the step "get".
func reader(ctx context.Context, s store, l load, next func() []string) caller {
	reads := 1
	if l.clocks && l.putPercent == 0 {
		reads = localReads
	}
	return func() (int, error) {
		keys := next()
		if l.putPercent > 0 && rand.IntN(100) < l.putPercent {
			return 1, s.put(ctx, keys, value)
		}
		for range reads {
			size, err := s.get(ctx, keys[0])
			if err != nil || size != valueBytes {
				return 0, checkSize(keys[0], size, err)
			}
		}
		return reads, nil
	}
}

// checkSize returns the error of a call, or an error if its result is not the size of a value.
func checkSize(key string, size int, err error) error {
	if err == nil && size != valueBytes {
		return fmt.Errorf("%s has %d bytes, want %d", key, size, valueBytes)
	}
	return err
}

// readerPeriod is short enough to keep the lease of a daemon.
const readerPeriod = 10 * time.Millisecond

// occasionalReader returns a caller that reads a key once in readerPeriod. Its reads do not count.
func occasionalReader(ctx context.Context, s store, key string) caller {
	return func() (int, error) {
		time.Sleep(readerPeriod)
		size, err := s.get(ctx, key)
		return 0, checkSize(key, size, err)
	}
}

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
	batch := max(1, l.batch)
	next := func() []string {
		if len(p.keys) > hotKeys { // at random, so that the processor's caches do not help
			return p.keys[rand.IntN(len(p.keys)/batch)*batch:][:batch]
		}
		index++
		return p.keys[index%(hotKeys/batch)*batch:][:batch]
	}
	switch l.step {
	case "put":
		return func() (int, error) { return batch, s.put(ctx, next(), value) }
	case "pair":
		return func() (int, error) { return 1, s.(transactor).transact(ctx, randomPair(p.keys)) }
	case "async":
		return func() (int, error) { return 1, s.(library).putAsync(ctx, next()[0], value) }
	case "do", "batched":
		own, isEvensong := s.(*song)
		if isEvensong && l.step == "batched" {
			s = own.batched
		}
		return func() (int, error) {
			key := next()[0]
			size, err := s.(library).do(ctx, operation{key, value})
			return 1, checkSize(key, size, err)
		}
	}
	return reader(ctx, s, l, next)
}

// randomPair returns two different keys.
func randomPair(keys []string) []string {
	first := rand.IntN(len(keys))
	second := (first + 1 + rand.IntN(len(keys)-1)) % len(keys)
	return []string{keys[first], keys[second]}
}

// reader returns a caller of the steps "get" and "peek".
func reader(ctx context.Context, s store, l load, next func() []string) caller {
	read := s.get
	if l.step == "peek" {
		read = s.(library).peek
	}
	reads := 1
	isLocal := l.clocks || l.step == "peek"
	if isLocal && l.putPercent == 0 {
		reads = localReads
	}
	return func() (int, error) {
		keys := next()
		if l.putPercent > 0 && rand.IntN(100) < l.putPercent {
			return 1, s.put(ctx, keys, value)
		}
		for range reads {
			size, err := read(ctx, keys[0])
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

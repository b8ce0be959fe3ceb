// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"time"
)

// A test's first batches are short, so that all tests get a turn. Later ones are longer, to start fewer processes.
const (
	shortBatch = 500 * time.Millisecond
	longBatch  = 10 * time.Second
)

// Fresh seeds lie above those of the lanes, and fit an int on all systems.
const (
	lowSeed  = 1_000_000
	highSeed = 1_000_000_000
)

// A share is a row of the table with its selected tests.
type share struct {
	weight  int
	targets []*target
}

// A schedule divides CPU time among its shares by their weights.
type schedule []share

// newSchedule returns the schedule for those tests of the table that match a pattern.
func newSchedule(table []row, only *regexp.Regexp) (schedule, error) {
	var s schedule
	for _, r := range table {
		targets, err := targetsOf(r, table)
		if err != nil {
			return nil, err
		}
		targets = slices.DeleteFunc(targets, func(t *target) bool { return !only.MatchString(t.String()) })
		// A short search does not reach all tests, so each search begins with different ones.
		rand.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
		if r.weight > 0 && len(targets) > 0 {
			s = append(s, share{r.weight, targets})
		}
	}
	if len(s) == 0 {
		return nil, fmt.Errorf("no seeded test matches %q: name a package or a test, such as membership", only)
	}
	return s, nil
}

// load includes a guess for running batches, so that the workers do not all start the same slow test.
func (t *target) load() time.Duration { return t.spent + time.Duration(t.running)*longBatch }

func (s share) loadPerWeight() (sum time.Duration) {
	for _, t := range s.targets {
		sum += t.load()
	}
	return sum / time.Duration(s.weight)
}

// next begins a batch of the test that is furthest behind its share.
func (s schedule) next() batch {
	behind := slices.MinFunc(s, func(a, b share) int { return cmp.Compare(a.loadPerWeight(), b.loadPerWeight()) })
	t := slices.MinFunc(behind.targets, func(a, b *target) int { return cmp.Compare(a.load(), b.load()) })
	t.running++
	length := min(max(t.spent/4, shortBatch), longBatch)
	count := t.seeds * uint64(length) / uint64(t.spent+1)
	// The cost of a seed varies widely, so a batch exceeds its sample only by a small factor.
	count = max(1, min(count, 4*t.seeds))
	return batch{target: t, first: lowSeed + rand.Uint64N(highSeed-lowSeed), count: count}
}

// end records the result of a batch.
func (b batch) end(r result) {
	b.running--
	b.spent += r.cpu
	if r.failure == nil {
		b.seeds += b.count
	} else if !r.stopped {
		b.failures++
	}
}

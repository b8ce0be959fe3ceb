// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// One stall of the disk can decide a percentile or a pause, so each row on disk also reports the longest fsync or
// fdatasync of its members. The kernel times these calls, in the same way for all systems.

// syncPrefix begins the name of each table with longest syncs. The program picture skips such tables.
const syncPrefix = "longest sync in ms"

// syncTable names the table with the longest syncs for the cells of another table.
func syncTable(of string) string { return syncPrefix + ", for: " + of }

// A syncEvent is the call of a sync, or its return.
type syncEvent struct {
	process, thread int
	at              time.Duration // since the start of the trace
	isReturn        bool
}

// longestSync considers the calls of some processes that have returned after the warm-up. It is zero without any.
func longestSync(events []syncEvent, processes []int, warmUp time.Duration) (longest time.Duration) {
	slices.SortFunc(events, func(a, b syncEvent) int { return cmp.Compare(a.at, b.at) })
	called := map[int]time.Duration{} // by thread
	for _, e := range events {
		if !slices.Contains(processes, e.process) {
			continue
		}
		if !e.isReturn {
			called[e.thread] = e.at
			continue
		}
		begin, isKnown := called[e.thread]
		if isKnown && e.at >= warmUp {
			longest = max(longest, e.at-begin)
		}
		delete(called, e.thread)
	}
	return longest
}

// syncTrace returns the trace for the clusters on disk, or nil if the system offers none.
func (b *bench) syncTrace() *syncTrace {
	trace, err := sharedTrace()
	if err != nil && !b.lacksTrace {
		b.lacksTrace = true
		b.Note("the longest syncs are not reported, because that needs root and Linux with tracepoints: %v", err)
	}
	return trace
}

// timeSyncs runs a measurement, and sets c.longestSync.
func (c *cluster) timeSyncs(warmUp time.Duration, measure func() error) error {
	c.longestSync = 0
	if c.trace == nil {
		return measure()
	}
	var processes []int
	for _, p := range slices.Concat(c.members...) {
		processes = append(processes, p.PID())
	}
	stop := c.trace.start()
	err := measure()
	events, traceErr := stop()
	c.longestSync = longestSync(events, processes, warmUp)
	return errors.Join(err, traceErr)
}

// syncFigures returns the longest sync of the last measurement as an entry, or nothing if it is unknown.
func (c *cluster) syncFigures(table, row, column string) []entry {
	if c.longestSync == 0 {
		return nil
	}
	e := single(table, row, column, milliseconds(c.longestSync))
	e.ShowsMax = true
	return []entry{e}
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"evensong/bench/run"
)

// fault is what happens to a member while others put values.
type fault struct {
	what   string
	leader bool // the leader, if there is one
	dies   bool // else it pauses
	again  bool // it pauses in each pausePeriod, and all waits count
}

// faults has the faults of each cluster, in their order.
var faults = [][]fault{
	{
		{what: "a member pauses for 1 s"},
		{what: "the leader pauses for 1 s", leader: true},
		{what: "the leader dies", leader: true, dies: true},
		{what: "another member dies", dies: true},
	},
	{{what: "a member pauses for 1 s of each 1.5 s; sum of the waits", again: true}},
	{{what: "the first leader pauses for 1 s of each 1.5 s; sum of the waits", leader: true, again: true}},
}

const (
	pauseTime   = time.Second
	pausePeriod = 1500 * time.Millisecond
	shortWait   = 20 * time.Millisecond  // shorter waits do not count in a sum
	calmTime    = 500 * time.Millisecond // before a fault
	faultTime   = 5 * time.Second        // in which waiting is measured
)

// faults measures how long updates wait when a member pauses or dies, and then the elections. Each round has new
// clusters.
func (b *bench) faults(ctx context.Context, s setting) error {
	for round := range b.o.rounds {
		for _, system := range b.o.systems {
			b.Say("%v: round %d of %d, %s", s, round+1, b.o.rounds, system.name)
			for _, list := range faults {
				if err := b.faultsOf(ctx, system, s, list); err != nil {
					return err
				}
			}
			if err := b.electionsOf(ctx, system, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *bench) faultsOf(ctx context.Context, system system, s setting, list []fault) error {
	c, err := b.startCluster(ctx, system, s, nil)
	defer c.stop()
	if err != nil {
		return err
	}
	for _, f := range list {
		if err := c.findLeader(ctx); err != nil {
			return c.explain(err)
		}
		var wait time.Duration
		err := c.timeSyncs(calmTime, func() (err error) {
			wait, err = c.fault(ctx, f)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", f.what, c.explain(err))
		}
		b.r.add(waiting, f.what, s, system.name, float64(wait.Milliseconds()))
		b.r.addSync(f.what, s, c)
	}
	return nil
}

// fault stops a member, for a moment or for ever. It returns how long no update took effect.
func (c *cluster) fault(ctx context.Context, f fault) (time.Duration, error) {
	at := c.first
	if !f.leader {
		at = (at + 1) % len(c.members)
	}
	victim, callers := c.members[at], c.members
	if f.dies {
		callers = slices.Delete(slices.Clone(callers), at, at+1)
	}
	_, err := run.Ask(ctx, programs(callers), fmt.Sprint("try ", calmTime+faultTime))
	if err != nil {
		return 0, err
	}
	if err := run.Pause(ctx, calmTime); err != nil {
		return 0, err
	}
	begin := time.Now().UnixMilli()
	if f.dies {
		victim.signal(syscall.SIGKILL)
		c.members = callers
	} else {
		err := pause(ctx, victim, f.again)
		if err != nil {
			return 0, err
		}
	}
	err = run.Pause(ctx, time.Until(time.UnixMilli(begin).Add(faultTime)))
	if err != nil {
		return 0, err
	}
	acked, err := run.Reports[[]int64](ctx, programs(callers), "acked")
	longest, sum := waits(slices.Concat(acked...), begin)
	if f.again {
		return sum, err
	}
	return longest, err
}

// pause stops a member for pauseTime: once, or in each period that fits faultTime.
func pause(ctx context.Context, victim member, again bool) error {
	for end := pausePeriod; ; end += pausePeriod {
		victim.signal(syscall.SIGSTOP)
		err := run.Pause(ctx, pauseTime)
		victim.signal(syscall.SIGCONT)
		if err != nil || !again || end+pausePeriod > faultTime {
			return err
		}
		err = run.Pause(ctx, pausePeriod-pauseTime)
		if err != nil {
			return err
		}
	}
}

// waits returns the longest time without an update that took effect, from begin until the end of faultTime, and the
// sum of those above shortWait. acked has the times when updates did. All are in Unix milliseconds.
func waits(acked []int64, begin int64) (longest, sum time.Duration) {
	end := begin + faultTime.Milliseconds() - 10 // the programs may end a little earlier
	acked = append(acked, end)
	slices.Sort(acked)
	last := begin
	for _, ms := range acked {
		if ms <= begin || ms > end {
			continue
		}
		wait := time.Duration(ms-last) * time.Millisecond
		last = ms
		longest = max(longest, wait)
		if wait > shortWait {
			sum += wait
		}
	}
	return longest, sum
}

// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"runtime"
	"time"

	"evensong/internal/sim/virtual"
)

// maxTime bounds the virtual time of a test. The daemons always have a next token to send, so testing/synctest does not
// see a deadlock if a call waits for ever. The test would run until "go test" ends it.
const maxTime = 6 * time.Hour

// clock performs events when their time has come. Time in a bubble of testing/synctest advances only when all its
// goroutines wait. So each event finds the programs at rest, and events never run side by side. That makes a run
// repeatable. The mutex of the cluster guards the clock.
type clock struct {
	begin   time.Time
	events  virtual.Queue[func()]
	timer   *time.Timer
	armed   time.Duration // when the timer ends
	eventAt time.Duration // the time of the running events; zero: no event runs
	busy    bool          // an event is under way, or the clock has stopped
	done    chan struct{} // closed when run has ended
}

func (c *clock) init() {
	c.begin, c.armed = time.Now(), virtual.Never
	c.timer, c.done = time.NewTimer(virtual.Never), make(chan struct{})
}

// run calls step whenever events are due, until it returns false. One goroutine does it all, because each new one would
// have to grow its stack.
func (c *clock) run(step func() bool) {
	defer close(c.done)
	for range c.timer.C {
		if !step() {
			return
		}
	}
}

// now is the time since the start of the cluster.
func (c *clock) now() time.Duration {
	if c.eventAt != 0 {
		return c.eventAt // time stands still during an event, and time.Since is slow
	}
	return time.Since(c.begin)
}

// after schedules an event.
func (c *clock) after(d time.Duration, do func()) {
	c.events.Push(c.now()+d, do)
	c.arm()
}

// arm sets the timer to the next event.
func (c *clock) arm() {
	if c.busy || c.events.Next() == c.armed {
		return
	}
	c.armed = c.events.Next()
	c.timer.Reset(c.armed - c.now())
}

// advance performs all events that are due.
func (c *clock) advance() {
	c.armed, c.busy = virtual.Never, true
	c.eventAt = c.now()
	for c.events.Next() <= c.eventAt {
		_, do := c.events.Pop()
		do()
	}
	c.busy = false
	if c.now() > maxTime {
		stacks := make([]byte, 1<<20)
		panic(fmt.Sprintf("evensongtest: the test has run for %v of virtual time; probably a call waits for ever. All goroutines:\n\n%s", maxTime, stacks[:runtime.Stack(stacks, true)]))
	}
	c.arm()
	c.eventAt = 0
}

// stop ends the clock. Scheduled events never happen.
func (c *clock) stop() {
	c.events.Clear()
	c.busy = true
	c.timer.Reset(0)
}

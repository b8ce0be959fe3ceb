// SPDX-License-Identifier: Apache-2.0

package network

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"time"

	"evensong/internal/sim/virtual"
)

// MaxTime bounds the virtual time of a test. The daemons always have a next token to send, so testing/synctest does not
// see a deadlock if a call waits for ever. The test would run until "go test" ends it.
const MaxTime = 6 * time.Hour

// clock performs events when their time has come. Time in a bubble of testing/synctest advances only when all its
// goroutines wait. So each event finds the programs at rest, and events never run side by side. That makes a run
// repeatable.
type clock struct {
	begin    time.Time
	events   virtual.Queue[func()]
	timer    *time.Timer
	armed    time.Duration // when the timer ends
	eventAt  time.Duration // the time of the running events; zero: no event runs
	busy     bool          // an event is under way, or the clock has stopped
	done     chan struct{} // closed when run has ended
	requests []request     // see Soon
}

// A Turn orders the requests of one instant: by two machines, and then by a connection between them.
type Turn struct{ From, To, ID int }

// A request is an action that a goroutine has passed to the clock.
type request struct {
	Turn
	at time.Duration
	do func()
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

// Now is the time since the start of the network.
func (c *clock) Now() time.Duration {
	if c.eventAt != 0 {
		return c.eventAt // time stands still during an event, and time.Since is slow
	}
	return time.Since(c.begin)
}

// After schedules an event.
func (c *clock) After(d time.Duration, do func()) {
	c.events.Push(c.Now()+d, do)
	c.arm()
}

// Soon schedules an action for the next instant, when all goroutines have come to rest. The actions run in the order of
// their turns, so the order in which goroutines have run does not change the random numbers that each action draws.
func (c *clock) Soon(t Turn, do func()) {
	now := c.Now()
	if n := len(c.requests); n == 0 || c.requests[n-1].at < now {
		c.After(1, c.serveRequests)
	}
	c.requests = append(c.requests, request{t, now, do})
}

// serveRequests performs the requests of the previous instant.
func (c *clock) serveRequests() {
	n := slices.IndexFunc(c.requests, func(r request) bool { return r.at == c.Now() })
	if n < 0 {
		n = len(c.requests)
	}
	slices.SortStableFunc(c.requests[:n], func(a, b request) int { return cmp.Or(a.From-b.From, a.To-b.To, a.ID-b.ID) })
	for i := range n {
		c.requests[i].do()
	}
	c.requests = slices.Delete(c.requests, 0, n)
}

// arm sets the timer to the next event.
func (c *clock) arm() {
	if c.busy || c.events.Next() == c.armed {
		return
	}
	c.armed = c.events.Next()
	c.timer.Reset(c.armed - c.Now())
}

// advance performs all events that are due.
func (c *clock) advance() {
	c.armed, c.busy = virtual.Never, true
	c.eventAt = c.Now()
	for c.events.Next() <= c.eventAt {
		_, do := c.events.Pop()
		do()
	}
	c.busy = false
	if c.Now() > MaxTime {
		stacks := make([]byte, 1<<20)
		panic(fmt.Sprintf("evensongtest: the test has run for %v of virtual time; probably a call waits for ever. All goroutines:\n\n%s", MaxTime, stacks[:runtime.Stack(stacks, true)]))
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

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"math"
	"sync"

	"evensong/client"
	"evensong/internal/proto/update"
)

// capacity says how far the state machines of a space can grow. It is zero if the daemon cannot tell.
type capacity struct {
	free     int  // bytes; negative above a lowered limit
	limit    int  // the limit that leaves them the least capacity
	isShared bool // only DataLimit bounds them, and not the limit of a space
}

// capacity asks the program's daemon, which asks no other. The result includes the program's finished writes.
func (s *machineSpace) capacity(ctx context.Context) (capacity, error) {
	c := &capacityCopy{}
	o := s.host.Follow(update.Counter, update.CapacityName, "", sinkOf(c))
	defer o.Stop(client.ErrClosed)
	err := o.Open(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.shown, err
}

// capacityCopy is the contents of [update.CapacityName].
type capacityCopy struct {
	next capacity

	mu    sync.Mutex
	shown capacity
}

func (c *capacityCopy) begin() { c.next = capacity{} }

func (c *capacityCopy) set(key, value []byte, _ uint64, _ bool) {
	const most = math.MaxInt / 2 // so that a 32-bit program can add the size of a machine
	n := int(min(max(number(value), -most), most))
	switch string(key) {
	case update.CapacityExempt:
		c.next.isShared = n != 0
	case update.CapacityFree:
		c.next.free = n
	case update.CapacityLimit:
		c.next.limit = n
	}
}

func (c *capacityCopy) show() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shown = c.next
}

func (c *capacityCopy) stop(error) {}

// SPDX-License-Identifier: Apache-2.0

package password

import (
	"context"
	"net/netip"
	"slices"
	"sync"
)

// slots limits the number of hashes that are computed at once. Addresses take turns. The users of one address take
// turns too, because each lane sends only one call.
type slots struct {
	mu     sync.Mutex
	free   int
	turns  []*source // the addresses with waiting calls; the first gets the next slot
	byAddr map[netip.Addr]*source
}

// A source is an address with calls that wait for a slot.
type source struct {
	addr    netip.Addr
	waiting queue
}

// take waits for a slot. After nil, the caller must call release.
func (s *slots) take(ctx context.Context, addr netip.Addr) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.free > 0 {
		s.free--
		return nil
	}
	from := s.byAddr[addr]
	if from == nil {
		from = &source{addr: addr}
		s.byAddr[addr] = from
		s.turns = append(s.turns, from)
	}
	err := from.waiting.wait(ctx, &s.mu)
	if err != nil && len(from.waiting) == 0 {
		delete(s.byAddr, addr)
		s.turns = slices.DeleteFunc(s.turns, func(other *source) bool { return other == from })
	}
	return err
}

// release passes a slot to the next address.
func (s *slots) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.turns) == 0 {
		s.free++
		return
	}
	next := s.turns[0]
	s.turns = slices.Delete(s.turns, 0, 1)
	next.waiting.wake()
	if len(next.waiting) > 0 {
		s.turns = append(s.turns, next)
	} else {
		delete(s.byAddr, next.addr)
	}
}

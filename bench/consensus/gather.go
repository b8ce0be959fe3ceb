// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"runtime"
	"sync"

	"github.com/hashicorp/raft"
)

// gatherer lets concurrent callers share one call of Raft, as Evensong's library lets them share one message.
type gatherer struct {
	wake chan struct{}
	mu   sync.Mutex
	open *pack // nil if no caller waits for the next call
}

// pack is the proposal that some callers share.
type pack struct {
	bytes []byte
	done  chan struct{} // closed when err is set
	err   error
}

// Error waits for the end of the call, like the method of [raft.Future].
func (p *pack) Error() error {
	<-p.done
	return p.err
}

// newGatherer calls send for at most depth packs at a time. Meanwhile callers gather the next one.
func newGatherer(depth int, send func(*pack)) *gatherer {
	g := &gatherer{wake: make(chan struct{}, 1)}
	for range depth {
		go g.sendPacks(send)
	}
	return g
}

func (g *gatherer) sendPacks(send func(*pack)) {
	for range g.wake {
		runtime.Gosched() // callers that are ready to run join the pack
		g.mu.Lock()
		p := g.open
		g.open = nil
		g.mu.Unlock()
		send(p)
		close(p.done)
	}
}

// share waits for the next call, and adds nothing to it.
func (g *gatherer) share() error { return g.join(func(*pack) {}).Error() }

// join lets add append to the pack that is sent next.
func (g *gatherer) join(add func(*pack)) *pack {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil {
		g.open = &pack{done: make(chan struct{})}
		g.wake <- struct{}{}
	}
	add(g.open)
	return g.open
}

// gatherMember is a member of Raft whose concurrent callers share a log entry, or the confirmation of a read.
type gatherMember struct {
	*raftMember
	updates, reads, leaseReads *gatherer
}

// packBytes is the first capacity of a proposal.
const packBytes = 8 << 10

// newGatherMember keeps up to depth batches of each kind in flight. A depth of one makes the largest batches, which
// cost the least CPU time. With more, a caller need not wait for the round trip of the previous batch.
func newGatherMember(m *raftMember, depth int) *gatherMember {
	propose := func(p *pack) { p.err = m.propose(p.bytes) }
	confirm := func(p *pack) { p.err = m.confirm() }
	askLeader := func(p *pack) { p.err = m.askLeaseHolder() }
	return &gatherMember{m, newGatherer(depth, propose), newGatherer(depth, confirm), newGatherer(depth, askLeader)}
}

func (g *gatherMember) begin(keys []string, value string) raft.Future {
	return g.updates.join(func(p *pack) {
		if p.bytes == nil {
			p.bytes = make([]byte, 0, packBytes)
		}
		p.bytes = appendPuts(p.bytes, keys, value)
	})
}

func (g *gatherMember) put(_ context.Context, keys []string, value string) error {
	return g.begin(keys, value).Error()
}

func (g *gatherMember) putAsync(_ context.Context, key, value string) error {
	return g.window.add(g.begin([]string{key}, value))
}

// propose adds a proposal to the next entry.
func (g *gatherMember) propose(proposal []byte) error {
	return g.updates.join(func(p *pack) { p.bytes = append(p.bytes, proposal...) }).Error()
}

func (g *gatherMember) withClocks() store { return unconfirmed{g, g.raftMember, g.leaseReads.share} }

func (g *gatherMember) get(ctx context.Context, key string) (int, error) {
	if err := g.reads.share(); err != nil {
		return 0, err
	}
	return g.peek(ctx, key)
}

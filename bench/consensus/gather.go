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
	bytes      []byte
	operations int           // of the state machine, in bytes
	done       chan struct{} // closed when the fields below are set
	err        error
	results    []int
}

// Error waits for the end of the call, like the method of [raft.Future].
func (p *pack) Error() error {
	<-p.done
	return p.err
}

// newGatherer calls send for one pack at a time. send closes the pack's channel, at once or later.
func newGatherer(send func(*pack)) *gatherer {
	g := &gatherer{wake: make(chan struct{}, 1)}
	go func() {
		for range g.wake {
			runtime.Gosched() // callers that are ready to run join the pack
			g.mu.Lock()
			p := g.open
			g.open = nil
			g.mu.Unlock()
			send(p)
		}
	}()
	return g
}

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
	updates, reads *gatherer
}

// packBytes is the first capacity of a proposal.
const packBytes = 8 << 10

func newGatherMember(m *raftMember) *gatherMember {
	propose := func(p *pack) {
		if m.forwards() {
			p.results, p.err = m.forwarder.forward(p.bytes)
			close(p.done)
			return
		}
		f := m.raft.Apply(p.bytes, patience)
		go func() {
			p.results, p.err = results(f)
			close(p.done)
		}()
	}
	verify := func(p *pack) {
		p.err = m.confirm()
		close(p.done)
	}
	return &gatherMember{m, newGatherer(propose), newGatherer(verify)}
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

func (g *gatherMember) do(_ context.Context, op operation) (int, error) {
	b, err := encodeOperation(op)
	if err != nil {
		return 0, err
	}
	var place int
	p := g.updates.join(func(p *pack) {
		p.bytes, place = append(p.bytes, b...), p.operations
		p.operations++
	})
	if err := p.Error(); err != nil {
		return 0, err
	}
	return p.results[place], nil
}

func (g *gatherMember) withClocks() store { return unconfirmed{g, g.raftMember} }

func (g *gatherMember) get(ctx context.Context, key string) (int, error) {
	if err := g.reads.join(func(*pack) {}).Error(); err != nil {
		return 0, err
	}
	return g.peek(ctx, key)
}

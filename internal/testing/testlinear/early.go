// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"slices"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/slots"
)

// maxEarlyReads is the number of open reads from which ReadChanged does nothing.
const maxEarlyReads = 12

// A goal is the position at which a read may end before its final answer.
type goal struct {
	request     uint32
	position    uint64
	isConfirmed bool // by the lease, or by an early answer
}

// ReadChanged begins the reads whose answers the last commit has changed, and one at random.
func (p *Program) ReadChanged() {
	if p.epoch == 0 || len(p.reads)+len(p.ready) >= maxEarlyReads {
		return
	}
	for _, key := range p.h.changed {
		p.ask(p.h.begin(p.readOf(key)))
	}
	p.ask(p.h.begin(p.anyRead()))
}

// noteGoal takes the goal of the newest request from the page.
func (p *Program) noteGoal(c *call) {
	if !p.AsksEarly || c.verb == operate {
		return
	}
	epoch, position, hasLease := p.Page.Read()
	if p.secret != (slots.Secret{}) {
		position = p.slotPosition(c)
	}
	if epoch == p.epoch {
		p.goals = append(p.goals, goal{p.request, position, hasLease})
	}
}

// slotPosition returns the highest position in the slots of a read.
func (p *Program) slotPosition(c *call) uint64 {
	of := func(id int, key string) uint64 {
		o := p.secret.Object(p.h.space(), objects[id-1])
		_, position, _ := p.Page.(SlotPage).ReadSlots(o.Read(key))
		return position
	}
	switch c.verb {
	case readKey:
		return of(mapCopy, c.key)
	case readCounter:
		return of(counterCopy, "")
	case readMachine:
		return of(machineCopy, "")
	default:
		return max(of(counterCopy, ""), of(mapCopy, ""))
	}
}

// confirm takes an early answer, which also serves earlier requests.
func (p *Program) confirm(r frame.NativeReadyInfo) {
	for i, g := range p.goals {
		if g.request <= r.Request && !g.isConfirmed {
			p.goals[i] = goal{g.request, max(g.position, r.Position), true}
		}
	}
}

// endReachedReads ends the confirmed reads whose goals the copies have reached.
func (p *Program) endReachedReads() {
	p.goals = slices.DeleteFunc(p.goals, func(g goal) bool {
		c := p.reads[g.request]
		if c != nil && g.isConfirmed && g.position <= p.shown && p.whole() {
			delete(p.reads, g.request)
			p.Early++
			p.read(c)
		}
		return p.reads[g.request] == nil
	})
}

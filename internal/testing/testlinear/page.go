// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"evensong/internal/proto/frame"
	"evensong/internal/proto/slots"
	"evensong/internal/proto/update"
)

// A Page is the shared page of a program's daemon.
type Page interface {
	// Read returns the epoch, and the position of all updates. ok is false if no lease vouches for them.
	Read() (epoch, position uint64, ok bool)
}

// A SlotPage also has slots.
type SlotPage interface {
	Page
	// ReadSlots is Read with the position that the slots need.
	ReadSlots(slots.Pair) (epoch, position uint64, ok bool)
}

// AskSecret requests the secret of the space once in a session, if the page has slots.
func (p *Program) AskSecret() {
	if _, hasSlots := p.Page.(SlotPage); hasSlots && !p.hasAsked {
		p.hasAsked = true
		p.Out = frame.AppendNativeSlots(p.Out, p.h.space())
	}
}

// takeSecret begins to use a secret.
func (p *Program) takeSecret(secret slots.Secret) {
	p.secret = secret
	p.goals = nil
	for _, key := range append(keys[:], "") {
		p.readLocally(p.readOf(key))
	}
}

// Renew renews the lease of the daemon. No call waits for the answer.
func (p *Program) Renew() {
	if p.commits {
		p.Out = frame.AppendNativeLatest(p.Out, 0, false)
	}
}

// ReadLocally tries reads that need no daemon: one at random, and those whose answers the last commit has changed.
func (p *Program) ReadLocally() {
	if p.epoch == 0 {
		return
	}
	if p.r.IntN(4) == 0 {
		p.readLocally(p.anyRead())
	}
	for _, key := range p.h.changed {
		p.readLocally(p.readOf(key))
	}
}

// readLocally makes a read if the page says that the copies are new enough for it, and reports whether it did.
func (p *Program) readLocally(c *call) bool {
	if p.Page == nil || !p.whole() {
		return false
	}
	if !p.hasReached(p.Page.Read()) {
		if !p.hasReachedSlots(c) {
			return false
		}
		p.Slotted++
	}
	p.Paged++
	p.read(p.h.begin(c))
	return true
}

func (p *Program) hasReached(epoch, position uint64, ok bool) bool {
	return ok && epoch == p.epoch && position <= p.shown
}

// hasReachedSlots reports whether the copies have reached all slots of a read.
func (p *Program) hasReachedSlots(c *call) bool {
	has := func(id int, key string) bool {
		o := p.secret.Object(p.h.space(), objects[id-1])
		return p.hasReached(p.Page.(SlotPage).ReadSlots(o.Read(key)))
	}
	switch {
	case p.secret == slots.Secret{}:
		return false
	case c.verb == readKey:
		return has(mapCopy, c.key)
	case c.verb == readCounter:
		return has(counterCopy, "")
	case c.verb == readMachine:
		return has(machineCopy, "")
	case p.r.IntN(2) == 0: // as All does
		return has(counterCopy, "") && has(mapCopy, "")
	default: // as a transaction does
		return has(counterCopy, "") && has(mapCopy, keys[0]) && has(mapCopy, keys[1])
	}
}

// anyRead returns a read that has not begun.
func (p *Program) anyRead() *call {
	switch {
	case p.h.machine && p.r.IntN(2) == 0:
		return p.readOf(machineKey)
	case p.r.IntN(3) > 0:
		return p.readOf(keys[p.r.IntN(len(keys))])
	default:
		return p.readOf("")
	}
}

// readOf returns a read of the calls with a key. It has not begun.
func (p *Program) readOf(key string) *call {
	c := &call{program: p.me, epoch: update.Epoch(p.epoch), verb: readKey, key: key}
	switch {
	case p.h.together:
		c.verb = readAll
		c.key = ""
	case key == machineKey:
		c.verb = readMachine
	case key == "":
		c.verb = readCounter
	}
	return c
}

// SPDX-License-Identifier: Apache-2.0

package budget

import (
	"cmp"
	"runtime"
	"slices"
	"time"
)

// While callers wait for a part of the budget, a sweep looks for slow clients that block them. It counts rounds,
// not seconds. In each round, every goroutine that is ready has had a turn. So the rounds of a busy or throttled daemon
// are longer, and its own delay never counts against a client.
const (
	roundTime = 10 * time.Millisecond
	// A client is slow if it moves less than slowBytes of its debt in slowRounds. Only large answers wait for it.
	slowBytes  = 512 << 10
	slowRounds = 40
	// A client is stalled if it moves less than stalledBytes of its debt in stalledRounds. No message waits for it.
	stalledBytes  = 256 << 10
	stalledRounds = 200
)

// progress follows whether a client pays its debt.
type progress struct {
	slow, stalled window
	debt          int64
	evicted       bool
}

// A window is the time in which a client has not paid enough. It outlasts a sweep, so that a paused client cannot delay
// one caller after another.
type window struct {
	rounds int
	goal   int64 // the value of Account.paid that begins the next window
}

// advance counts a round.
func (w *window) advance(paid, debt, enough int64) {
	w.rounds++
	if paid >= w.goal {
		*w = window{goal: paid + min(debt, enough)}
	}
}

// need says how much callers need a part.
type need uint8

const (
	noNeed  need = iota
	patient      // only large answers wait
	urgent
)

func (b *Budget) startSweep() {
	if b.sweeping {
		return
	}
	b.sweeping = true
	go b.sweep()
}

// sweep closes the clients that are in the way, until no caller waits.
func (b *Budget) sweep() {
	// Clients with the largest debts go first. Many may share one message, so each round takes twice as many.
	for most := 1; ; {
		time.Sleep(roundTime)
		runtime.Gosched()
		victims, goesOn := b.round(most)
		if !goesOn {
			return
		}
		for _, a := range victims {
			a.evict()
		}
		most = max(2*len(victims), 1)
	}
}

// round returns the clients to close, no more than most, and reports whether the sweep continues.
func (b *Budget) round(most int) (victims []*Account, goesOn bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ageLarge()
	b.grantLarge() // the overhead changes its size
	needs := b.needs()
	if needs == [parts]need{} {
		b.sweeping = false
		return nil, false
	}
	for a := range b.accounts {
		a.advance()
		if !a.progress.evicted && a.isInTheWay(needs) {
			victims = append(victims, a)
		}
	}
	slices.SortFunc(victims, func(x, y *Account) int { return cmp.Compare(y.progress.debt, x.progress.debt) })
	victims = victims[:min(len(victims), most)]
	for _, a := range victims {
		a.progress.evicted = true
	}
	return victims, true
}

func (b *Budget) needs() (needs [parts]need) {
	for p := range parts {
		for e := b.pools[p].waiters.Front(); e != nil && needs[p] != urgent; e = e.Next() {
			needs[p] = urgent
			if p == large && e.Value.(*waiter).hold.kind == Answer {
				needs[p] = patient
			}
		}
	}
	if b.isOverdrawn() {
		needs[large] = urgent
	}
	return needs
}

func (a *Account) advance() {
	p := &a.progress
	paid := a.paid.Load()
	p.debt = a.owed.Load() - paid
	p.slow.advance(paid, p.debt, slowBytes)
	p.stalled.advance(paid, p.debt, stalledBytes)
}

// isInTheWay reports whether the client holds memory that callers need, and is too slow for them.
func (a *Account) isInTheWay(needs [parts]need) bool {
	p := &a.progress
	isSlow := p.slow.rounds >= slowRounds
	isStalled := p.stalled.rounds >= stalledRounds
	for part := range parts {
		holds := a.pools[part].used > 0 || (part != requests && a.shared.Load() > 0)
		blocksUrgent := needs[part] == urgent && isSlow
		blocksPatient := needs[part] == patient && isStalled
		if holds && (blocksUrgent || blocksPatient) {
			return true
		}
	}
	return false
}

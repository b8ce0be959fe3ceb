// SPDX-License-Identifier: Apache-2.0

package budget

import (
	"container/list"
	"context"
)

// A pool is a part of the budget, or the share of one account in it.
type pool struct {
	size    int64 // unused in the large part of the budget: see Budget.room
	used    int64
	waiters list.List // of *waiter, the oldest first
}

// A waiter is a hold that waits for a pool.
type waiter struct {
	hold        *Hold
	place       *list.Element // nil: the wait is over
	over        chan struct{}
	err         error
	passedBy    int64 // bytes of younger holds that have overtaken it
	shortRounds int   // the rounds in which it would not have fit into the free memory even alone
}

// fits reports whether the pool has room. An empty one has room for any size.
func (p *pool) fits(bytes int64) bool { return p.used == 0 || bytes <= p.size-p.used }

// grant ends the waits of the oldest waiters that fit.
func (p *pool) grant() {
	for p.waiters.Len() > 0 {
		w := p.waiters.Front().Value.(*waiter)
		if !p.fits(w.hold.bytes) {
			return
		}
		p.end(w, nil)
	}
}

// end ends a wait. Without an error, the waiter has its bytes.
func (p *pool) end(w *waiter, err error) {
	if err == nil {
		p.used += w.hold.bytes
	}
	p.waiters.Remove(w.place)
	w.place = nil
	w.err = err
	close(w.over)
}

func (b *Budget) grant(p part) {
	if p == large {
		b.grantLarge()
		return
	}
	b.pools[p].grant()
}

// grantLarge serves events first. An answer overtakes an older one only while that would not fit anyway. So a slow
// reader of a long list does not stop shorter lists, and no list waits forever.
func (b *Budget) grantLarge() {
	p := &b.pools[large]
	for _, kind := range [...]Kind{Event, Answer} {
		var oldest *waiter // the oldest waiter that does not fit
		for e := p.waiters.Front(); e != nil; {
			w := e.Value.(*waiter)
			e = e.Next()
			h := w.hold
			if h.kind != kind {
				continue
			}
			err := b.tooLarge(kind, h.bytes) // the overhead may have grown
			switch {
			case err != nil:
				p.end(w, err)
			case b.fitsLarge(h, p.used):
				h.passed = oldest
				if oldest != nil {
					oldest.passedBy += h.bytes
				}
				p.end(w, nil)
			case oldest != nil:
			case kind == Event || b.fitsLarge(h, p.used-w.passedBy):
				return
			default:
				oldest = w
			}
		}
	}
}

// await waits for the share of the account, and then for the budget.
func (h *Hold) await(ctx context.Context) error {
	b := h.account.budget
	own := &h.account.pools[h.part]
	err := h.queue(ctx, own, own.grant)
	if err != nil {
		return err
	}
	err = h.queue(ctx, &b.pools[h.part], func() {
		b.grant(h.part)
		if b.pools[h.part].waiters.Len() > 0 {
			b.startSweep()
		}
	})
	if err != nil {
		own.used -= h.bytes
		own.grant()
	}
	return err
}

// queue waits in one pool, and unlocks the budget meanwhile. It calls grant after each change of the waiters.
func (h *Hold) queue(ctx context.Context, p *pool, grant func()) error {
	b := h.account.budget
	w := &waiter{hold: h, over: make(chan struct{})}
	w.place = p.waiters.PushBack(w)
	grant()
	if w.place == nil {
		return w.err
	}
	b.mu.Unlock()
	select {
	case <-w.over:
	case <-ctx.Done():
	}
	b.mu.Lock()
	if w.place != nil {
		p.end(w, context.Cause(ctx))
		grant()
	}
	return w.err
}

// SPDX-License-Identifier: Apache-2.0

package budget

// A Hold is reserved memory. A nil Hold has none.
type Hold struct {
	account *Account
	kind    Kind
	part    part
	bytes   int64
	passed  *waiter // the older waiter that this hold has overtaken; nil: none
}

// Bytes returns the size of the hold.
func (h *Hold) Bytes() int {
	if h == nil {
		return 0
	}
	return int(h.bytes)
}

// Release returns all memory. It may be repeated.
func (h *Hold) Release() { h.Shrink(0) }

// Shrink reduces the hold to at most bytes, and releases the rest.
func (h *Hold) Shrink(bytes int) {
	if h.Bytes() <= bytes {
		return
	}
	b := h.account.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	h.give(h.bytes - int64(bytes))
}

// TryResize changes the size of the hold without waiting. If it cannot, it releases the hold and returns false.
func (h *Hold) TryResize(bytes int) bool {
	if h.Bytes() >= bytes {
		h.Shrink(bytes)
		return true
	}
	if h == nil {
		return false
	}
	b := h.account.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	h.give(h.bytes)
	return h.tryTake(int64(bytes))
}

// Split moves the bytes to a new hold, or all bytes of h if it has fewer.
func (h *Hold) Split(bytes int) Hold {
	if h == nil {
		return Hold{}
	}
	other := *h
	other.bytes = min(h.bytes, int64(bytes))
	h.bytes -= other.bytes
	return other
}

// tryTake fills an empty hold if that needs no wait.
func (h *Hold) tryTake(bytes int64) bool {
	a := h.account
	b := a.budget
	p, n := b.partFor(h.kind, bytes)
	if p == small && !a.hasRoom(small, n) {
		p = large
	}
	if !a.hasRoom(p, n) {
		return false
	}
	a.pools[p].used += n
	b.pools[p].used += n
	*h = Hold{account: a, kind: h.kind, part: p, bytes: n}
	return true
}

// hasRoom reports whether the account and the budget have free bytes in a part, and no older waiter.
func (a *Account) hasRoom(p part, bytes int64) bool {
	b := a.budget
	own := &a.pools[p]
	all := &b.pools[p]
	switch {
	case own.waiters.Len() > 0 || !own.fits(bytes):
		return false
	case p == small && own.used+bytes <= (a.bytes+a.calls+a.streams)/privateShare:
		return true
	case all.waiters.Len() > 0:
		return false
	case p == large:
		return bytes <= mostBytes && all.used+bytes <= b.room(Answer)
	}
	return all.fits(bytes)
}

// give returns bytes of the hold to the account and the budget.
func (h *Hold) give(bytes int64) {
	a := h.account
	b := a.budget
	h.bytes -= bytes
	if h.passed != nil {
		h.passed.passedBy -= bytes
	}
	a.pools[h.part].used -= bytes
	a.pools[h.part].grant()
	b.pools[h.part].used -= bytes
	b.grant(h.part)
}

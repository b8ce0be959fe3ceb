// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync/atomic"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
)

// Submit gives the machine a call of the port for etcd's clients, without waiting. Calls keep their order. The loop
// runs ended when the call has ended, so ended must not block. It never runs if the host ends first, or its data fails.
func (h *Host) Submit(call *dataserver.Call, ended func()) {
	call.Owner = ended
	h.mail.postCall(call)
}

// renewBefore is how long before the end of the read lease reads go through the loop again, which renews it.
const renewBefore = 50 * time.Millisecond

// ownPage shows the page of latest reads to other goroutines of this process.
type ownPage struct {
	wanted atomic.Bool
	shown  atomic.Pointer[replica.Page]
}

func (p *ownPage) show(page replica.Page) {
	if old := p.shown.Load(); p.wanted.Load() && (old == nil || *old != page) {
		p.shown.Store(new(page))
	}
}

// ReadLatest tries a short read by lease in the caller's goroutine, which saves two switches between threads. It is the
// latest read of a program on this host, with the daemon's state as the copy. If it returns false, Submit the call.
//
// The order matters: first the page, then the state, then the clock.
func (h *Host) ReadLatest(call *dataserver.Call) bool {
	c := h.core
	page := c.ownPage.shown.Load()
	if page == nil {
		c.ownPage.wanted.Store(true)
		return false
	}
	if call.Do != dataserver.CallRead || !call.IsShort() || !c.data.using.TryLock() {
		return false
	}
	defer c.data.using.Unlock()
	if c.data.server.ReadAt(call, data.Epoch(page.Epoch), page.Position) && time.Since(c.start) < page.Until-renewBefore {
		return true
	}
	call.Result = nil
	return false
}

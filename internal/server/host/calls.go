// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync/atomic"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
)

// Submit gives the machine a call of the port for etcd's clients, without waiting. Calls keep their order. The loop
// runs ended when the call has ended, so ended must not block. It never runs if the host ends first, or its data fails.
func (h *Host) Submit(call *dataserver.Call, ended func()) {
	call.Owner = ended
	h.mail.postCall(call)
}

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

// ReadLatest tries a short read by lease in the caller's goroutine, which saves two switches between threads: see
// node.ReadByPage. If it returns false, Submit the call.
func (h *Host) ReadLatest(call *dataserver.Call) bool {
	c := h.core
	page := c.ownPage.shown.Load()
	if page == nil {
		c.ownPage.wanted.Store(true)
		return false
	}
	if call.Do != dataserver.CallRead || !c.data.using.TryLock() {
		return false
	}
	defer c.data.using.Unlock()
	return node.ReadByPage(call, page, c.data.server, func() time.Duration { return time.Since(c.start) })
}

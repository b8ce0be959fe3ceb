// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/sim/check"
)

// planLeasedReads plans episodes in which a daemon reads so often that it keeps its read lease, while others write.
// In the first one, its loop then hangs until the others have gone on without it, and its page stays.
func (x *storeRun) planLeasedReads(end time.Duration) {
	const episodes, reads, pause = 3, 12, 15 * time.Millisecond
	w := x.w
	hang := 3 * w.ring.TokenTimeout
	for episode := range episodes {
		reader := x.r.IntN(len(w.hosts))
		writeAndRead := func(at time.Duration) {
			writer := (reader + 1 + x.r.IntN(len(w.hosts)-1)) % len(w.hosts)
			w.at(at, func() { x.port(writer).write(0) })
			w.at(at+x.delay(pause), func() { x.port(reader).get() })
		}
		at := x.delay(max(end-hang-time.Second, 1))
		for range reads {
			at += pause
			writeAndRead(at)
		}
		if episode > 0 {
			continue
		}
		w.at(at+pause, func() { w.hosts[reader].hangs = hang })
		for i := range time.Duration(reads) {
			writeAndRead(at + hang*i/reads)
		}
	}
}

// get reads one key by lease.
func (p *storePort) get() {
	key := p.key()
	c := &dataserver.Call{Do: dataserver.CallRead, Leased: true}
	c.Update.Txn.Then = []data.Op{{Kind: data.OpRange, Keys: data.Keys{Key: key}}}
	p.call(c, func(st *check.Store) {
		if c.Err == nil {
			checkRange(st, c.Revision, data.Keys{Key: key, End: []byte{key[0], 0}}, &c.Result.Results[0])
		}
	})
}

// readByPage tries a read beside the loop, as Host.ReadLatest does. It runs also while the loop hangs, and its
// goroutine may wait between the page and the state.
func (p *storePort) readByPage(c *dataserver.Call) {
	h := p.h
	page := h.page.Page
	p.w.after(p.delay(300*time.Microsecond), func() {
		switch {
		case h.node == nil || h.life != p.life:
		case node.ReadByPage(c, &page, h.applier.Machine, h.clock):
			p.w.stats.Steps[storePaged]++
			c.Owner.(func())()
		default:
			p.submit(c)
		}
	})
}

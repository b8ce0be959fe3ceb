// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"sync"

	"evensong/client"
	"evensong/internal/shared/inbox"
)

// eventBytes is the size of an event in the receive queue, in addition to its data.
const eventBytes = 160

// put adds an event to the receive queue, or passes it to the Replica. The caller holds the lock.
func (c *Conn) put(ev Event) {
	if c.attached != nil {
		c.attached.handle(ev)
		return
	}
	n := eventBytes
	if m, ok := ev.(*Message); ok {
		n += len(m.Data)
	}
	c.in.Put(inbox.Item[Event]{Event: ev, Bytes: n})
}

// known describes the last view that the program has received of a group.
type known struct {
	view  client.ViewID // zero before the first
	asked bool          // a flush request that it has not answered
}

// received has the views that the program has received, because the program sends in the last of them.
type received struct {
	mu     sync.Mutex
	groups map[string]known
}

// note updates the group of an event that the program receives.
func (r *received) note(ev Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch ev := ev.(type) {
	case *View:
		r.groups[ev.Group] = known{view: ev.ID}
	case *FlushRequest:
		r.groups[ev.Group] = known{r.groups[ev.Group].view, true}
	case *SelfLeave:
		delete(r.groups, ev.Group)
	}
}

// of returns the known state of a group.
func (r *received) of(group string) known {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.groups[group]
}

// answered notes that the program has answered the group's flush request.
func (r *received) answered(group string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.groups[group] = known{view: r.groups[group].view}
}

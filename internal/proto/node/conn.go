// SPDX-License-Identifier: Apache-2.0

package node

import (
	"container/heap"
	"net/netip"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/session"
	"evensong/internal/proto/update"
)

// conn is one client connection.
type conn struct {
	id      uint64
	session *session.Machine
	queue   *session.Queue
	user    string // name taken; empty: none
	open    bool   // established
	listed  bool   // in Effects.Outputs already
	stalled bool
	joins   bool                // it has sent a join
	data    bool                // it has the capability
	client  update.Registration // registration of its last update
	shares  bool                // it has sent a shared update
	refused bool                // the access rules or the guard have refused one of its requests
	closing bool                // the machine has closed it; the last bytes are being written
	over    bool                // over its budget, and not caught up since
	timer   time.Duration
	login   update.Caller    // the user of the store whose password it has proved; zero: none
	pending *pendingLogin    // nil: no password waits for its verdict
	pass    *dataserver.Pass // nil: see passOf

	messaging bool   // it counts in audience.messaging
	grouping  bool   // it has joined a group or sent a message
	slotSpace string // the space of its SLOTS frames
	process   process

	unhandled int // its part of Machine.unhandled

	renews      bool          // it has sent a KEEP
	barrier     uint64        // no KEPT overtakes other frames before its queue has written so many bytes
	reserveUsed int           // the part of reserveBytes that it has used
	turnAt      time.Duration // when the node last had room for its input

	unfinished unfinishedPart
	lastWord   bool           // it has the reason for the end in its queue, and shall still get it
	peer       netip.AddrPort // invalid for a Unix socket
	since      time.Duration  // accepted

	moved      time.Duration // when the peer last took bytes, or had taken all and got more
	overSince  time.Duration // while over
	isReported bool          // while over: the log has the warning
	inputAt    time.Duration // while over, its input waits until then
	leftOut    uint64        // Unreliable messages left out since then
	dropped    uint64        // and in all
}

// timers is a heap of session deadlines; entries may be out of date.
type timers []timer

type timer struct {
	at time.Duration
	id uint64
}

func (t timers) Len() int { return len(t) }
func (t timers) Less(i, j int) bool {
	return t[i].at < t[j].at || (t[i].at == t[j].at && t[i].id < t[j].id)
}
func (t timers) Swap(i, j int) { t[i], t[j] = t[j], t[i] }
func (t *timers) Push(x any)   { *t = append(*t, x.(timer)) }
func (t *timers) Pop() any     { k := len(*t) - 1; x := (*t)[k]; *t = (*t)[:k]; return x }

// arm makes sure that c's deadline is in the heap.
func (m *Machine) arm(c *conn, at time.Duration) {
	if at != 0 && (c.timer == 0 || at < c.timer) {
		c.timer = at
		heap.Push(&m.timers, timer{at, c.id})
	}
}

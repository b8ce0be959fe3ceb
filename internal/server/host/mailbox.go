// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
)

// mailbox passes functions and calls of other goroutines to the loop. Functions keep their order, and so do calls.
type mailbox struct {
	mu     sync.Mutex
	queue  []func()
	calls  []*dataserver.Call
	woken  bool // the loop will read the mailbox without another wake-up
	closed bool

	taken [node.MaxCalls]*dataserver.Call // memory for the result of take; it belongs to the loop

	wake   func()
	waking sync.WaitGroup // calls of wake that are under way
}

// post queues f for the loop. False means that the loop has ended and f will not run.
func (m *mailbox) post(f func()) bool {
	m.mu.Lock()
	defer m.unlock()
	if !m.closed {
		m.queue = append(m.queue, f)
	}
	return !m.closed
}

// postCall queues a call for the loop, unless that has ended.
func (m *mailbox) postCall(c *dataserver.Call) {
	m.mu.Lock()
	defer m.unlock()
	if !m.closed {
		m.calls = append(m.calls, c)
	}
}

// unlock unlocks the mailbox, and then wakes the loop if necessary. In the other order, the loop would wake up only to
// wait for the lock.
func (m *mailbox) unlock() {
	if m.woken || len(m.queue)+len(m.calls) == 0 {
		m.mu.Unlock()
		return
	}
	m.woken = true
	m.waking.Add(1)
	m.mu.Unlock()
	m.wake()
	m.waking.Done()
}

// take removes all functions, and the calls for one input. Further calls wake the loop again, so it serves the token
// in between. The list of calls is valid until the next take.
func (m *mailbox) take() (queue []func(), calls []*dataserver.Call) {
	m.mu.Lock()
	defer m.unlock()
	n := min(len(m.calls), node.MaxCalls)
	queue = m.queue
	calls = append(m.taken[:0], m.calls[:n]...)
	clear(m.calls[:n])
	m.queue = nil
	if n < len(m.calls) {
		m.calls = m.calls[n:]
	} else {
		m.calls = m.calls[:0]
	}
	m.woken = false
	return queue, calls
}

// close refuses further mail, and drops the queued mail. Afterwards, wake does not run.
func (m *mailbox) close() {
	m.mu.Lock()
	m.closed = true
	m.queue = nil
	m.calls = nil
	m.mu.Unlock()
	m.waking.Wait()
}

// readMail runs the functions of other goroutines, and gives the machine their calls.
func (c *core) readMail() {
	queue, calls := c.mail.take()
	for _, f := range queue {
		f()
	}
	if len(calls) > 0 {
		c.m.(*node.Machine).HandleCalls(c.now, calls, &c.fx)
		clear(calls) // or they would stay in memory
		c.perform()
	}
}

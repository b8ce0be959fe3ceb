// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync"
	"sync/atomic"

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

	pipes    []uint64    // sessions whose pipes the loop must serve
	hasPipes atomic.Bool // pipes is not empty; the loop reads this without the lock
	listens  atomic.Bool // the loop sleeps, and pipes may wake it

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

// postPipe makes the loop serve the pipe of a session. A loop that is awake needs no wake-up, because it checks the
// pipes in each turn.
func (m *mailbox) postPipe(id uint64) {
	m.mu.Lock()
	m.pipes = append(m.pipes, id)
	m.hasPipes.Store(true)
	m.unlockAndWake(!m.closed && m.listens.Load())
}

// listen lets pipes wake the loop until takePipes. It returns false if a pipe is already waiting.
func (m *mailbox) listen() (maySleep bool) {
	m.listens.Store(true)
	return !m.hasPipes.Load()
}

// takePipes removes the sessions of postPipe. It reuses the memory of its last result.
func (m *mailbox) takePipes(last []uint64) []uint64 {
	m.listens.Store(false)
	if !m.hasPipes.Load() {
		return last[:0]
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	ids := m.pipes
	m.pipes = last[:0]
	m.hasPipes.Store(false)
	return ids
}

// unlock unlocks the mailbox, and wakes the loop for functions and calls.
func (m *mailbox) unlock() { m.unlockAndWake(len(m.queue)+len(m.calls) > 0) }

// unlockAndWake unlocks the mailbox, and then wakes the loop if necessary. In the other order, the loop would wake up
// only to wait for the lock.
func (m *mailbox) unlockAndWake(due bool) {
	if m.woken || !due {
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

// postInput makes the loop run an input of the machine, and perform its effects. It fails like mailbox.post.
func (c *core) postInput(input func(c *core)) bool {
	return c.mail.post(func() {
		input(c)
		c.perform()
	})
}

// readMail runs the functions of other goroutines, and gives the machine their calls.
func (c *core) readMail() {
	queue, calls := c.mail.take()
	for _, f := range queue {
		f()
	}
	if len(calls) > 0 {
		c.node.HandleCalls(c.now, calls, &c.fx)
		clear(calls) // or they would stay in memory
		c.perform()
	}
}

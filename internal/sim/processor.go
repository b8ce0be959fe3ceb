// SPDX-License-Identifier: Apache-2.0

package sim

import "time"

// In some profiles, daemons need processor time. Such a daemon handles an input only while it has a core. Until then
// datagrams wait in its socket, other inputs wait in a queue, and timers run late. Elsewhere, work takes no time.

// The costs fit real daemons with a cluster key. A datagram costs the same at its sender and at its receiver.
const (
	datagramCost = 10 * time.Microsecond
	kibCost      = 3 * time.Microsecond // for each KiB of a datagram
	inputCost    = 2 * time.Microsecond // for any other input
)

const (
	// timeSlice is how long a daemon keeps a core for which others wait.
	timeSlice = 3 * time.Millisecond
	// turnDatagrams is how many datagrams a daemon handles before it looks at its timers and clients.
	turnDatagrams = 64
)

// overflowed counts datagrams for which the socket of a daemon without processor time had no room.
const overflowed = "datagrams dropped by a full socket"

// processor has the cores of a machine. Daemons get them in the order of their requests.
type processor struct {
	idle  int // cores
	queue []*host
}

// process is a daemon as the scheduler sees it. It outlasts restarts.
type process struct {
	cpu      *processor // nil: work takes no time
	throttle throttle
	socket   int // bytes of datagrams that can wait

	runnable bool          // it has a core, or waits for a core or for the end of a stall
	hasCore  bool          // until its next step at least
	stepping bool          // it handles an input at this moment
	sliceEnd time.Duration // of its time on the core
	spent    time.Duration // processor time of the present step
	turn     int           // datagrams since it last looked at other inputs
	jobs     []func()      // inputs other than datagrams and timers
}

// throttle limits a daemon to a quota of processor time in each period, like a container. The zero value does not.
type throttle struct {
	period, quota time.Duration
	stalls        bool          // busy programs share the container: it stalls after the quota, even if the daemon idles
	end           time.Duration // of the present period
	used          time.Duration // of the quota; an excess counts against the next periods
}

// next returns the earliest time at which the daemon may run.
func (t *throttle) next(now time.Duration) time.Duration {
	if t.period == 0 {
		return now
	}
	if now >= t.end {
		periods := (now-t.end)/t.period + 1
		t.end, t.used = t.end+periods*t.period, max(t.used-periods*t.quota, 0)
	}
	if t.used >= t.quota || t.stalls && now >= t.end-t.period+t.quota {
		return t.end
	}
	return now
}

// charge adds the cost of sending or receiving a datagram.
func (p *process) charge(bytes int) {
	if p.cpu != nil {
		p.spent += datagramCost + kibCost*time.Duration(bytes)/1024
	}
}

// waits reports whether an input must wait for processor time. The caller then passes it to enqueue.
func (h *host) waits() bool { return h.cpu != nil && h.node != nil && !h.stepping }

// enqueue calls job when the daemon has processor time, or has ended.
func (h *host) enqueue(job func()) {
	h.jobs = append(h.jobs, job)
	h.wake()
}

// wake requests a core for a daemon that has work.
func (h *host) wake() {
	if !h.runnable {
		h.runnable = true
		h.w.events.Push(h.w.now, event{kind: evStep, a: int32(h.i)})
	}
}

// hasWork reports whether the daemon would use a core.
func (h *host) hasWork() bool {
	if h.node == nil || h.paused {
		return false
	}
	if len(h.waiting)+len(h.jobs) > 0 || h.busy {
		return true
	}
	d := h.node.Deadline()
	return d != 0 && d <= h.clock()
}

// step lets a runnable daemon handle its next input, or wait.
func (h *host) step() {
	w, cpu := h.w, h.cpu
	switch at := h.throttle.next(w.now); {
	case !h.hasWork():
		h.yield()
		if h.runnable = false; h.node != nil && !h.paused {
			h.arm()
		}
		return
	case at > w.now:
		h.yield()
		w.events.Push(at, event{kind: evStep, a: int32(h.i)})
		return
	case h.hasCore && w.now >= h.sliceEnd && len(cpu.queue) > 0, !h.hasCore && cpu.idle == 0:
		h.yield()
		cpu.queue = append(cpu.queue, h)
		return
	case !h.hasCore:
		cpu.idle--
		h.hasCore, h.sliceEnd = true, w.now+timeSlice
	}
	h.stepping = true
	h.handleNext()
	h.stepping = false
	h.throttle.used += h.spent
	w.events.Push(w.now+h.spent, event{kind: evStep, a: int32(h.i)})
	h.spent = 0
}

// handleNext handles one datagram, or all other inputs. Datagrams come first, as in the loop of a real daemon.
func (h *host) handleNext() {
	if len(h.waiting) > 0 && h.turn < turnDatagrams {
		d := h.waiting[0]
		h.waiting, h.waitingBytes = h.waiting[1:], h.waitingBytes-len(d.buf)
		h.turn++
		h.charge(len(d.buf))
		h.datagram(d)
		return
	}
	h.turn = 0
	h.spent += inputCost
	h.timer(0)
	for len(h.jobs) > 0 && !h.paused && h.w.failure == nil {
		job := h.jobs[0]
		h.jobs = h.jobs[1:]
		h.spent += inputCost
		job()
	}
}

// yield passes the daemon's core on, if it has one.
func (h *host) yield() {
	if !h.hasCore {
		return
	}
	h.hasCore = false
	cpu := h.cpu
	if len(cpu.queue) == 0 {
		cpu.idle++
		return
	}
	next := cpu.queue[0]
	cpu.queue = cpu.queue[1:]
	next.hasCore, next.sliceEnd = true, h.w.now+timeSlice
	h.w.events.Push(h.w.now, event{kind: evStep, a: int32(next.i)})
}

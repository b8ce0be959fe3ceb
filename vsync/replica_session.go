// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"evensong/client"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/flush"
	"evensong/internal/proto/transfer"
	"evensong/internal/shared/inbox"
)

// errStopped ends Run when the program has closed the session or left the group.
var errStopped = errors.New("stopped by the program")

// A runner connects a transfer machine to a session and to the program's callbacks. The session's pump feeds the
// machine, the goroutine of Run performs its tasks, and a third goroutine sends its messages. So no callback keeps the
// session from reading.
type runner struct {
	Replica
	conn      *Conn
	group     string
	goroutine string // the name of the goroutine of Run

	hasTasks, hasSends, hasSpace chan struct{} // each wakes one of these three goroutines
	turn                         chan struct{} // held by the first of the senders that wait

	// mu protects the fields below. Its holder never waits. Conn.lock and History.mu come before it.
	mu       sync.Mutex
	machine  *transfer.Machine
	fx       transfer.Effects
	view     client.ViewID // in which the machine has made fx.Sends
	clock    time.Duration // the time of the last input
	timer    *time.Timer
	timerAt  time.Duration // zero while the timer is not set
	admitted chan struct{} // closed when senders may try again; nil while none waits
	idle     bool          // the goroutine of Run waits for a task
	full     bool          // the pump waits for space
}

func newRunner(r Replica, c *Conn, group string, state *transfer.State) *runner {
	backlog := cmp.Or(r.MaxBacklog, defaultMaxBacklog)
	signal := func() chan struct{} { return make(chan struct{}, 1) }
	rn := &runner{
		Replica: r, conn: c, group: group, goroutine: goroutineName(),
		hasTasks: signal(), hasSends: signal(), hasSpace: signal(), turn: signal(),
		timer: time.NewTimer(0),
	}
	rn.machine = transfer.New(transfer.Config{
		Private:         c.PrivateGroup(),
		Timeout:         cmp.Or(r.Timeout, defaultTransferTimeout),
		BacklogBytes:    backlog,
		BudgetBytes:     max(backlog, c.opts.receiveQueue),
		State:           state,
		Summarizes:      r.Summary != nil,
		Chooses:         r.Choose != nil,
		FollowsViews:    r.ApplyView != nil,
		HandlesObsolete: r.Obsolete != nil,
	})
	return rn
}

// attach takes over the events of the session, including those that have already arrived.
func (rn *runner) attach(ctx context.Context) error {
	c := rn.conn
	err := c.acquire(ctx)
	if err != nil {
		return err
	}
	defer c.release()
	for ev, ok, _ := c.in.Poll(); ok; ev, ok, _ = c.in.Poll() {
		rn.handle(ev)
	}
	c.attached = rn
	if !c.ended { // the pump still runs, so Close has not finished its wait
		c.work.Go(rn.sendAndAdvance)
	}
	return nil
}

// now returns the time for an input of the machine. The caller holds mu.
func (rn *runner) now() time.Duration {
	rn.clock = rn.conn.now()
	return rn.clock
}

// unlock ends a use of the machine, and wakes the goroutines for which the machine has work.
func (rn *runner) unlock() {
	defer rn.mu.Unlock()
	if len(rn.fx.Sends) > 0 {
		inbox.Wake(rn.hasSends)
	}
	if rn.idle && rn.machine.Queued() > 0 {
		rn.idle = false
		inbox.Wake(rn.hasTasks)
	}
	if rn.full && !rn.machine.IsFull() {
		rn.full = false
		inbox.Wake(rn.hasSpace)
	}
	if rn.fx.Admit && rn.admitted != nil {
		close(rn.admitted)
		rn.admitted = nil
	}
	rn.fx.Admit = false
	at := rn.machine.Deadline()
	if at != 0 && (rn.timerAt == 0 || at < rn.timerAt) {
		rn.timerAt = at
		rn.timer.Reset(at - rn.now())
	}
}

// handle gives the machine an event of the session. The caller holds Conn.lock.
func (rn *runner) handle(ev Event) {
	rn.mu.Lock()
	defer rn.unlock()
	if m, ok := ev.(*Message); ok {
		rn.clock = max(rn.clock, rn.conn.handledAt) // another reading of the clock would cost throughput
		rn.handleMessage(rn.clock, m)
	} else {
		rn.handleOther(rn.now(), ev)
	}
	rn.full = rn.machine.IsFull()
	rn.conn.paused = rn.full
}

func (rn *runner) handleMessage(now time.Duration, m *Message) {
	ordered := m.Group == rn.group && isOrdered(m.Service)
	switch {
	case ordered && m.Type == transferType:
		rn.machine.HandleMessage(now, m.Sender, m.Data, &rn.fx)
	case ordered && !m.Subgroup:
		rn.notePrimary(now)
		rn.machine.HandleUpdate(now, m.Sender, m.Type, m.Data, m, &rn.fx)
	case rn.Event != nil:
		rn.machine.HandleOtherMessage(now, m.Sender, len(m.Data), m)
	default:
		const advice = "send it as Agreed or Safe to the whole group, or set Event"
		rn.machine.HandleDrop(now, fmt.Errorf("message of %s not applied: %s", m.Sender, advice))
	}
}

func isOrdered(service client.Service) bool { return service&(client.Agreed|client.Safe) != 0 }

func (rn *runner) handleOther(now time.Duration, ev Event) {
	rn.conn.received.note(ev)
	var end error
	if ev.GroupName() == rn.group {
		switch ev := ev.(type) {
		case *View:
			rn.view, rn.fx.Sends = ev.ID, nil
			rn.machine.HandleView(now, evs.ViewID(ev.ID), ev.Members, slices.Clone(ev.Members), &rn.fx)
		case *GaveUp:
			end = errors.New(ev.String())
		case *Rejected:
			rn.machine.HandleRefusal(&rn.fx)
			if ev.Request == client.RequestJoin {
				end = &client.Error{Code: client.ErrAuth, Detail: ev.String()}
			}
		case *SelfLeave:
			end = errStopped
			if ev.Evicted {
				end = errors.New("another member or an operator has evicted this member")
			}
		}
	}
	if _, ok := ev.(*PrimaryChange); !ok || rn.conn.mark.Primary != client.PrimaryYes {
		rn.notePrimary(now) // a new mark counts from the next update on, because a view change may come first
	}
	rn.machine.HandleEvent(now, ev)
	if end != nil {
		rn.machine.HandleEnd(now, end)
	}
}

// notePrimary passes on the primary mark. During a view change, the mark belongs to the next view.
func (rn *runner) notePrimary(now time.Duration) {
	c := rn.conn
	isMarked := c.mark.Primary == client.PrimaryYes && c.machine.State(rn.group) != flush.Agree
	if isMarked { // the flush machine can be a view ahead of its events
		installed, _ := c.machine.Installed(rn.group)
		isMarked = client.ViewID(installed) == rn.view
	}
	rn.machine.HandlePrimary(now, isMarked, c.mark.Ring)
}

// handleDrop warns of a message that the flush machine has dropped. A member's message to an earlier view is not meant
// for this session, and needs no warning. The caller holds Conn.lock.
func (rn *runner) handleDrop(n flush.Note) {
	var err error
	switch {
	case n.Drop == flush.DropMalformed:
		err = fmt.Errorf("dropped a malformed message of %s", n.Sender)
	case n.Drop == flush.DropNotInView && !rn.conn.machine.IsMember(n.Group, n.Sender):
		err = fmt.Errorf("dropped a message of %s, because only members can send to the group %q", n.Sender, n.Group)
	default:
		return
	}
	rn.mu.Lock()
	defer rn.unlock()
	rn.machine.HandleDrop(rn.now(), err)
}

func (rn *runner) mayEvict(group string) bool {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	return group != rn.group || rn.machine.MayEvict()
}

func (rn *runner) queued() int {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	return rn.machine.Queued()
}

// awaitSpace lets the pump wait until the program has made space in a full queue.
func (rn *runner) awaitSpace() {
	select {
	case <-rn.hasSpace:
	case <-rn.conn.ctx.Done():
	}
}

// sendAndAdvance sends the machine's messages and runs its timer, until the session ends.
func (rn *runner) sendAndAdvance() {
	c := rn.conn
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-rn.hasSends:
		case <-rn.timer.C:
		}
		rn.mu.Lock()
		rn.timerAt = 0
		rn.machine.Advance(rn.now(), &rn.fx)
		view, sends := rn.view, rn.fx.Sends
		rn.fx.Sends = nil
		rn.unlock()
		for _, s := range sends {
			err := c.castInView(rn.group, view, s)
			if err != nil && c.ctx.Err() == nil {
				rn.end(err)
			}
		}
	}
}

// end lets Run return after the tasks that are queued.
func (rn *runner) end(err error) {
	rn.mu.Lock()
	defer rn.unlock()
	rn.machine.HandleEnd(rn.now(), sessionError(err))
}

// sessionError tells the end of this session from an error of a callback that also matches ErrClosed.
func sessionError(err error) error {
	if errors.Is(err, client.ErrClosed) {
		return errStopped
	}
	return err
}

// castInView sends a message of the transfer protocol, or drops it if the view is over.
func (c *Conn) castInView(group string, view client.ViewID, send transfer.Send) error {
	err := c.acquire(c.ctx)
	if err != nil {
		return err
	}
	defer c.release()
	defer c.fx.Reset()
	installed, _ := c.machine.Installed(group)
	if client.ViewID(installed) != view {
		return nil
	}
	if send.To == nil {
		err = c.machine.Multicast(group, flush.Agreed, transferType, nil, &c.fx)
	} else {
		err = c.machine.Subgroupcast(group, send.To, flush.Agreed, transferType, nil, &c.fx)
	}
	if errors.Is(err, flush.RefuseState) || errors.Is(err, flush.RefuseGroup) {
		return nil
	}
	if err != nil {
		return err
	}
	s := &c.fx.Sends[0]
	return c.under.MulticastParts(c.ctx, client.Service(s.Service), s.Type, [][]byte{send.Data, s.Tail}, s.Groups...)
}

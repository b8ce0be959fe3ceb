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
	conn  *Conn
	group string

	hasTasks, hasSends, hasSpace chan struct{} // each wakes one of these three goroutines
	turn                         chan struct{} // held by the first of the senders that wait

	// mu protects the fields below. Its holder never waits. Conn.lock and History.mu come before it.
	mu       sync.Mutex
	machine  *transfer.Machine
	fx       transfer.Effects
	view     client.ViewID // in which the machine has made fx.Sends
	timer    *time.Timer
	timerAt  time.Duration // zero while the timer is not set
	admitted chan struct{} // closed when senders may try again; nil while none waits
	idle     bool          // the goroutine of Run waits for a task
	full     bool          // the pump waits for space
}

func newRunner(r Replica, c *Conn, group string, state *transfer.State) *runner {
	backlog := cmp.Or(r.MaxBacklog, defaultMaxBacklog)
	signal := func() chan struct{} { return make(chan struct{}, 1) }
	l := &runner{
		Replica: r, conn: c, group: group,
		hasTasks: signal(), hasSends: signal(), hasSpace: signal(), turn: signal(),
		timer: time.NewTimer(0),
	}
	l.machine = transfer.New(transfer.Config{
		Private:       c.PrivateGroup(),
		Timeout:       cmp.Or(r.Timeout, defaultTransferTimeout),
		BacklogBytes:  backlog,
		BudgetBytes:   max(backlog, c.opts.receiveQueue),
		State:         state,
		Summarizes:    r.Summary != nil,
		Chooses:       r.Choose != nil,
		FollowsViews:  r.ApplyView != nil,
		HearsObsolete: r.Obsolete != nil,
	})
	return l
}

// attach takes over the events of the session, including those that have already arrived.
func (l *runner) attach(ctx context.Context) error {
	c := l.conn
	err := c.acquire(ctx)
	if err != nil {
		return err
	}
	defer c.release()
	for ev, ok, _ := c.in.Poll(); ok; ev, ok, _ = c.in.Poll() {
		l.handle(ev)
	}
	c.attached = l
	if !c.ended { // the pump still runs, so Close has not finished its wait
		c.work.Go(l.sendAndAdvance)
	}
	return nil
}

// unlock ends a use of the machine, and wakes the goroutines for which the machine has work.
func (l *runner) unlock() {
	defer l.mu.Unlock()
	if len(l.fx.Sends) > 0 {
		inbox.Wake(l.hasSends)
	}
	if l.idle && l.machine.Queued() > 0 {
		l.idle = false
		inbox.Wake(l.hasTasks)
	}
	if l.full && !l.machine.IsFull() {
		l.full = false
		inbox.Wake(l.hasSpace)
	}
	if l.fx.Admit && l.admitted != nil {
		close(l.admitted)
		l.admitted = nil
	}
	l.fx.Admit = false
	at := l.machine.Deadline()
	if at != 0 && (l.timerAt == 0 || at < l.timerAt) {
		l.timerAt = at
		l.timer.Reset(at - l.conn.now())
	}
}

// handle gives the machine an event of the session. The caller holds Conn.lock.
func (l *runner) handle(ev Event) {
	l.mu.Lock()
	defer l.unlock()
	now := l.conn.now()
	if m, ok := ev.(*Message); ok {
		l.handleMessage(now, m)
	} else {
		l.handleOther(now, ev)
	}
	l.full = l.machine.IsFull()
	l.conn.paused = l.full
}

func (l *runner) handleMessage(now time.Duration, m *Message) {
	ordered := m.Group == l.group && isOrdered(m.Service)
	switch {
	case ordered && m.Type == transferType:
		l.machine.HandleMessage(now, m.Sender, m.Data, &l.fx)
	case ordered && !m.Subgroup:
		l.notePrimary(now)
		l.machine.HandleUpdate(now, m.Sender, m.Type, m.Data, m, &l.fx)
	default:
		l.machine.HandleEvent(now, len(m.Data), m)
	}
}

func isOrdered(service client.Service) bool { return service&(client.Agreed|client.Safe) != 0 }

func (l *runner) handleOther(now time.Duration, ev Event) {
	l.conn.received.note(ev)
	var end error
	if ev.GroupName() == l.group {
		switch ev := ev.(type) {
		case *View:
			l.view, l.fx.Sends = ev.ID, nil
			l.machine.HandleView(now, evs.ViewID(ev.ID), ev.Members, slices.Clone(ev.Members), &l.fx)
		case *GaveUp:
			end = errors.New(ev.String())
		case *Rejected:
			l.machine.HandleRefusal(&l.fx)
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
	if _, ok := ev.(*PrimaryChange); !ok || l.conn.primary != client.PrimaryYes {
		l.notePrimary(now) // a new mark counts from the next update on, because a view change may come first
	}
	l.machine.HandleEvent(now, 0, ev)
	if end != nil {
		l.machine.HandleEnd(now, end)
	}
}

// notePrimary passes on the primary mark. During a view change, the mark belongs to the next view.
func (l *runner) notePrimary(now time.Duration) {
	c := l.conn
	l.machine.HandlePrimary(now, c.primary == client.PrimaryYes && c.machine.State(l.group) != flush.Agree)
}

// handleDrop warns of a message that the flush machine has dropped. A member's message to an earlier view is not meant
// for this session, and needs no warning. The caller holds Conn.lock.
func (l *runner) handleDrop(n flush.Note) {
	var err error
	switch {
	case n.Drop == flush.DropMalformed:
		err = fmt.Errorf("dropped a malformed message of %s", n.Sender)
	case n.Drop == flush.DropNotInView && !l.conn.machine.IsMember(n.Group, n.Sender):
		err = fmt.Errorf("dropped a message of %s, because only members can send to the group %q", n.Sender, n.Group)
	default:
		return
	}
	l.mu.Lock()
	defer l.unlock()
	l.machine.HandleDrop(l.conn.now(), err)
}

func (l *runner) mayEvict(group string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return group != l.group || l.machine.MayEvict()
}

func (l *runner) queued() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.Queued()
}

// awaitSpace lets the pump wait until the program has made space in a full queue.
func (l *runner) awaitSpace() {
	select {
	case <-l.hasSpace:
	case <-l.conn.ctx.Done():
	}
}

// sendAndAdvance sends the machine's messages and runs its timer, until the session ends.
func (l *runner) sendAndAdvance() {
	c := l.conn
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-l.hasSends:
		case <-l.timer.C:
		}
		l.mu.Lock()
		l.timerAt = 0
		l.machine.Advance(c.now(), &l.fx)
		view, sends := l.view, l.fx.Sends
		l.fx.Sends = nil
		l.unlock()
		for _, s := range sends {
			err := c.castInView(l.group, view, s)
			if err != nil && c.ctx.Err() == nil {
				l.end(err)
			}
		}
	}
}

// end lets Run return after the tasks that are queued.
func (l *runner) end(err error) {
	l.mu.Lock()
	defer l.unlock()
	l.machine.HandleEnd(l.conn.now(), sessionError(err))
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

// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/proto/flush"
	"evensong/internal/proto/transfer"
)

const (
	// defaultTransferTimeout outlasts a view change that has to evict a member.
	defaultTransferTimeout = 2 * defaultFlushTimeout
	defaultMaxBacklog      = 64 << 20
	// transferType is the message type of the state transfer protocol.
	transferType = MinMessageType
)

// Errors of [Replica.Run]. Test for them with errors.Is.
var (
	// ErrStateLost means that all members with the state crashed, left or became unreachable before this member had
	// received it. If the program joins again while they are away, the group starts from an initial state.
	ErrStateLost = transfer.ErrLost
	// ErrTransferTimeout means that members did not answer within [Replica.Timeout]. The error's text names them.
	ErrTransferTimeout = transfer.ErrTimeout
	// ErrBacklogFull means that the messages during a transfer exceeded [Replica.MaxBacklog].
	ErrBacklogFull = transfer.ErrBacklog
)

// A Replica keeps a program's state equal at all members of a group. Set Apply, Save and Load, and call [Replica.Run]
// at every member. To change the state, send a message to the group with [Conn.Send], once Ready has been called.
//
// A new member receives a snapshot from another member, the donor, while the group continues to work. If no member has
// a state yet, the initial state of one member becomes the state of all.
//
// In a network partition each side continues. When the sides merge, one state wins and the changes of the others are
// discarded. Use package replicated if a change must never be lost.
//
// Run calls the callbacks one at a time, in its own goroutine. Other goroutines that read the state need a lock. Send
// messages from another goroutine: Send waits during a view change, which cannot end while the receive queue is full.
type Replica struct {
	// Apply changes the state by an Agreed or Safe message to the whole group. It must be deterministic, and only Apply
	// and Load may change the state. After a merge, a member can apply a message to its losing state, and again to the
	// state that replaces it.
	Apply func(m *Message)
	// Save writes a snapshot of the state. The donor and the receivers keep it in memory during the transfer. If Save
	// returns an error, the donor calls Warn and continues, and Run fails at the receivers.
	Save func(w io.Writer) error
	// Load replaces the whole state by a snapshot, which has arrived completely. If Load returns an error, Run returns
	// it, so that no other member receives a half-loaded state.
	Load func(r io.Reader) error

	// Ready, if set, is called when this member has the group's state: once after it joins, and after each replacement.
	Ready func()
	// BeforeReplace, if set, is called just before Load replaces a state that has lost a merge. That state is still
	// intact, so the program can rescue its changes. It is not called before the first Ready.
	BeforeReplace func(winner Candidate)

	// Choose, if set, returns the index of the state that wins when a view has several. That includes the initial
	// states of members that start together. One member calls Choose, and all follow its result. A view change during
	// the transfer repeats the choice.
	//
	// The default choice has index 0. An untouched state, to which its side has never applied a message, loses to any
	// other. Otherwise the state with the most members wins, and then the one with the most messages.
	Choose func(candidates []Candidate) int
	// Summary, if set, describes the state for Choose in at most 1,024 bytes, such as a version number. It is called
	// when a view begins, also before Ready.
	Summary func() []byte

	// Event, if set, receives the session's other events as they arrive, also before Ready. These include views,
	// subgroup messages, messages below Agreed, and the events of other groups. It must not change the state.
	Event func(ev Event)
	// Warn receives problems that do not end Run, such as a malformed message. By default they go to package slog.
	Warn func(err error)

	// Timeout limits the wait for an answer of another member, not the whole transfer. It must exceed the time of Save
	// and Load, and be the same at all members. After a timeout, Run fails before the first Ready, and calls Warn after
	// it. Zero means one minute.
	Timeout time.Duration
	// MaxBacklog limits the bytes of messages that this member buffers while it receives a snapshot. Each message
	// counts 256 bytes more than its data. Zero means 64 MiB.
	MaxBacklog int
}

// A Candidate is one of the different states with which members began a view.
type Candidate struct {
	// Members are the members that have this state. Members that still wait for it do not count.
	Members []string
	// Applied is the number of messages that have led from an initial state to this one.
	Applied uint64
	// Summary is the result of [Replica.Summary] at the first of Members.
	Summary []byte
}

// Run joins the group, unless the session has done so, and handles all events of the session. The session needs
// [WithAutoFlush], and the program must not receive from it. While Run is active, messages to the group cannot have
// the type [MinMessageType] or the flag [client.SelfDiscard].
//
// Run returns nil after [Conn.Close], or after [Conn.Leave] of the group. It returns an error if ctx ends, the session
// is lost, or this member cannot get the state. Unless it refuses its arguments with [ErrIllegalParam], Run closes the
// session, so that the other members do not wait for this one.
func (r Replica) Run(ctx context.Context, c *Conn, group string) error {
	err := r.claim(c, group)
	if err != nil {
		return &client.Error{Op: op("replicate", group), Code: ErrIllegalParam, Detail: err.Error()}
	}
	defer c.Close()
	loop := replicaLoop{Replica: r, conn: c, group: group, machine: transfer.New(transfer.Config{
		Private:      c.PrivateGroup(),
		Timeout:      cmp.Or(r.Timeout, defaultTransferTimeout),
		BacklogBytes: cmp.Or(r.MaxBacklog, defaultMaxBacklog),
	})}
	return loop.run(ctx)
}

// claim checks the arguments of Run, and reserves the session.
func (r Replica) claim(c *Conn, group string) error {
	switch {
	case r.Apply == nil || r.Save == nil || r.Load == nil:
		return errors.New("set Apply, Save and Load")
	case r.Timeout < 0 || r.MaxBacklog < 0:
		return errors.New("use zero or more for Timeout and MaxBacklog")
	case strings.HasPrefix(group, "#"):
		return errors.New("a private group cannot have replicas")
	case !c.opts.autoFlush:
		return errors.New("open the session with WithAutoFlush")
	case c.received.of(group).view != client.ViewID{}:
		return errors.New("the program has already received a view of the group; call Run first")
	case !c.replicated.CompareAndSwap(nil, &group):
		return errors.New("the session already has a Replica; open one session for each")
	}
	return nil
}

// mayUpdate refuses a message that not all replicas of the group would apply.
func (c *Conn) mayUpdate(group string, service client.Service, messType int16) error {
	replicated := c.replicated.Load()
	switch {
	case replicated == nil || *replicated != group:
		return nil
	case messType == transferType:
		return &client.Error{Op: op("multicast to", group), Code: ErrIllegalMessageType,
			Detail: "a Replica reserves MinMessageType; use a larger type"}
	case service&client.SelfDiscard != 0:
		return &client.Error{Op: op("multicast to", group), Code: ErrIllegalService,
			Detail: "a Replica must apply its own messages; send without SelfDiscard"}
	}
	return nil
}

// castInView sends a message of the transfer protocol, or drops it if the view is over. It must not wait for the next
// view as Multicast does, because its caller is the only reader of the receive queue.
func (c *Conn) castInView(ctx context.Context, group string, view client.ViewID, to []string, data []byte) error {
	err := c.acquire(ctx)
	if err != nil {
		return err
	}
	defer c.release()
	defer c.fx.Reset()
	installed, _ := c.machine.Installed(group)
	if client.ViewID(installed) != view {
		return nil
	}
	if to == nil {
		err = c.machine.Multicast(group, flush.Agreed, transferType, nil, &c.fx)
	} else {
		err = c.machine.Subgroupcast(group, to, flush.Agreed, transferType, nil, &c.fx)
	}
	if errors.Is(err, flush.RefuseState) || errors.Is(err, flush.RefuseGroup) {
		return nil
	}
	if err != nil {
		return err
	}
	s := &c.fx.Sends[0]
	return c.under.MulticastParts(ctx, client.Service(s.Service), s.Type, [][]byte{data, s.Tail}, s.Groups...)
}

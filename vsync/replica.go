// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"time"

	"evensong/client"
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
	// ErrBacklogFull means that the messages during a transfer exceeded [Replica.MaxBacklog]. It ends Run only if
	// MaxBacklog is too small for flow control. Otherwise Warn receives it, and the member fetches the state again.
	ErrBacklogFull = transfer.ErrBacklog
)

// ErrStalled is an error of [Conn.Send] to the group of a [Replica]. A member has a full [Replica.MaxBacklog], and Send
// cannot wait, because a callback has called it, or because no member with the state makes progress. The update was not
// sent, and the session stays open. [Replica.Warn] also receives it at a member that the group has suspended.
var ErrStalled = transfer.ErrStalled

// ErrUpdatesMissing goes to [Replica.Warn] when an obsolete state continues after all, because the members with the
// winning state are gone. The text says how many of their updates it lacks.
var ErrUpdatesMissing = transfer.ErrUpdatesMissing

// A Replica keeps a program's state equal at all members of a group. Set Apply, Save and Load, and call [Replica.Run]
// at every member. To change the state, send a message to the group with [Conn.Send], once Ready has been called.
//
// A new member receives a snapshot from another member, the donor, while the group continues to work. If no member has
// a state yet, the initial state of one member becomes the state of all.
//
// In a network partition each side continues. When the sides merge, one state wins. If several sides have made updates,
// those of the losers are discarded. Use package replicated if an update must never be lost.
//
// Run calls the callbacks one at a time, in its own goroutine. Other goroutines that read the state need a lock. The
// session keeps reading during a callback, and queues the updates.
//
// No state is transferred or merged beside a member whose Evensong is older than 0.8.0. Run then fails with
// [errors.ErrUnsupported] at a member without a state. Any other member calls Warn, and keeps its state.
//
// # Flow control
//
// Send waits while a member has queued a twentieth of the smallest MaxBacklog, so a sender cannot outrun the replicas.
// It does not wait for a member that has stalled: see Timeout. When the queue of that member is full, the group
// suspends it, and the member fetches the state again later. If no member with the state makes progress, Send returns
// [ErrStalled] instead. Send also waits while the network has about a second of this member's updates to carry.
//
// A member that receives or loads a snapshot may queue half of its MaxBacklog before Send waits. After Load, senders
// keep half of its throughput until it has caught up. If answers fill its queue, it calls Warn, and fetches the state
// again. Until it has caught up, Send in its callbacks waits while another member's MaxBacklog is full.
//
// In any other callback, Send waits only for the network. The queues have space for answers of 16 times an update's
// bytes, from all members together, or for one short answer of each member. One callback may send up to three quarters
// of the smallest MaxBacklog. Beyond these bounds, or after a stall, Send can return [ErrStalled] at once.
//
// Avoid sending under a lock that a callback needs. It cannot deadlock, but it stalls this member when Send has to
// wait.
type Replica struct {
	// Apply changes the state by an update, which is an Agreed or Safe message to the whole group. It must be
	// deterministic, and only Apply, ApplyView and Load may change the state. After a merge, a member can apply an
	// update to its losing state, and again to the state that replaces it.
	Apply func(m *Message)
	// Save writes a snapshot of the state. The donor and the receivers keep it in memory during the transfer. If Save
	// returns an error or panics, the donor calls Warn and continues, and another member takes over. If none can, Run
	// fails at receivers without a state, and the others try again after Timeout.
	Save func(w io.Writer) error
	// Load replaces the whole state by a snapshot, which has arrived completely. If Load returns an error, Run returns
	// it, so that no other member receives a half-loaded state. Reset such a state before the next Run.
	Load func(r io.Reader) error

	// Ready, if set, is called when this member has the group's state: after it joins, after each replacement, and when
	// a state that was Obsolete continues after all.
	Ready func()
	// BeforeReplace, if set, is called just before Load replaces a state that has lost a merge or has been suspended.
	// That state is still intact, so the program can rescue its changes. It is not called for an initial state.
	BeforeReplace func(winner Candidate)

	// Choose, if set, returns the index of the state that wins when a view has several. While no state has had an
	// update, that includes the initial states of joiners. One member calls Choose, and all follow its result. A view
	// change during the transfer repeats the choice.
	//
	// The default choice has index 0. The first of these rules that tells two candidates apart orders them:
	//
	//  1. An initial state loses.
	//  2. Of two origins with updates, the older one wins.
	//  3. The state with a counted update of the later ring wins. An update counts if a state has applied it under the
	//     primary mark, in a view whose choice that state won.
	//  4. A state whose side has made no update since the split loses.
	//  5. A state whose very last update had the mark wins, and then one that also has updates in a view that its
	//     closest rival was not in.
	//  6. The state with more members wins, and then the one with more updates.
	//
	// If a program has brought its state back and updated it alone, these updates do not win by rule 3 against another
	// state that returns.
	Choose func(candidates []Candidate) int
	// Summary, if set, describes the state for Choose in at most 1,024 bytes, such as a version number. It is called
	// when a view begins, also before Ready. If a hung callback delays Summary or Choose for most of Timeout, the
	// default choice applies.
	Summary func() []byte

	// Event, if set, receives the session's other events in order with the updates, also before Ready. These include
	// views, subgroup messages, messages below Agreed, and the events of other groups. It must not change the state. If
	// more than 64 MiB and MaxBacklog of such messages wait, a member with a state drops further ones, and calls Warn.
	Event func(ev Event)
	// Warn receives problems that do not end Run, such as a dropped message. By default they go to Logger.
	Warn func(err error)

	// Timeout limits the wait for an answer of another member, not the whole transfer. It must exceed the time of Save
	// and Load, and be the same at all members. After a timeout, Run fails at a member without a state, and calls Warn
	// at any other. A member has stalled after Timeout in Save, BeforeReplace or Load, and after a sixth of it in
	// another callback. Zero means one minute.
	Timeout time.Duration
	// MaxBacklog is this member's budget in bytes for messages that wait for a callback or for a snapshot. Each message
	// counts 256 bytes more than its data. A smaller budget keeps a slow member closer to the senders. Flow control
	// assumes at least 1 MiB. Allow at least four of the largest updates for each member. If callbacks send large
	// answers, allow 100 updates for each member that sends updates. Zero means 64 MiB.
	MaxBacklog int

	// History, if set, lets the program bring its state into the group. Run keeps it up to date, so pass the same one
	// to the next Run after a lost session, or store it on disk with the state. That state is a candidate, and
	// BeforeReplace precedes its replacement. Without a History, each Run begins with an initial state.
	History *History
	// ApplyView, if set, changes the state when a view begins, for example to remove departed members from a presence
	// list. It is ordered like an update, and must be deterministic. A joiner does not get the views that its snapshot
	// includes. Set it at all members: Run fails at a member that differs in this from the state's holder. Views do not
	// count as updates in a merge.
	ApplyView func(members []string)
	// Obsolete, if set, is called as soon as this member's state has lost a merge or has been suspended, ahead of the
	// queued updates. Stop serving the state until the next Ready.
	Obsolete func(winner Candidate)
	// Logger receives each replacement of the state, and the warnings if Warn is not set. Nil means [slog.Default].
	Logger *slog.Logger
}

// A Candidate is one of the different states with which members began a view.
type Candidate struct {
	// Members are the members that have this state. Members that still wait for it do not count.
	Members []string
	// Applied is the number of messages that have led from an initial state to this one.
	Applied uint64
	// Summary is the result of [Replica.Summary] at one of Members.
	Summary []byte
	// Origin identifies the initial state from which this one descends, and Age is the time since that became the state
	// of a group.
	Origin uint64
	Age    time.Duration
	// SinceSplit is the number of updates that this state has beyond the closest other candidate. It is zero if another
	// candidate has all its updates.
	SinceSplit uint64
	// Primary reports that the last update before the merge had the primary mark. It needs [client.WithPrimary].
	Primary bool
	// Initial reports that this is the state of a joiner, which has never been the state of a group.
	Initial bool
}

// Run joins the group, unless the session has done so, and handles all events of the session. The session needs
// [WithAutoFlush], and the program must not receive from it. While Run is active, messages to the group cannot have
// the type [MinMessageType] or the flag [client.SelfDiscard].
//
// Run returns nil after [Conn.Close], or after [Conn.Leave] of the group. It returns an error if ctx ends, the session
// is lost, or this member cannot get the state. Unless it refuses its arguments with [ErrIllegalParam], Run closes the
// session, so that the other members do not wait for this one.
func (r Replica) Run(ctx context.Context, c *Conn, group string) error {
	r.History = cmp.Or(r.History, new(History))
	rn, err := r.claim(c, group)
	if err != nil {
		return &client.Error{Op: op("replicate", group), Code: ErrIllegalParam, Detail: err.Error()}
	}
	defer c.Close()
	defer r.History.end()
	return rn.run(ctx)
}

// claim checks the arguments of Run, and reserves the session.
func (r Replica) claim(c *Conn, group string) (*runner, error) {
	switch {
	case r.Apply == nil || r.Save == nil || r.Load == nil:
		return nil, errors.New("set Apply, Save and Load")
	case r.Timeout < 0 || r.MaxBacklog < 0:
		return nil, errors.New("use zero or more for Timeout and MaxBacklog")
	case strings.HasPrefix(group, "#"):
		return nil, errors.New("a private group cannot have replicas")
	case !c.opts.autoFlush:
		return nil, errors.New("open the session with WithAutoFlush")
	case c.received.of(group).view != client.ViewID{}:
		return nil, errors.New("the program has already received a view of the group; call Run first")
	}
	return r.History.begin(r, c, group)
}

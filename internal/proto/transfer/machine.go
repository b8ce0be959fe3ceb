// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/evs"
)

// Config configures a [Machine]. All fields are required.
type Config struct {
	Private      string        // the name of this member
	Timeout      time.Duration // for an answer of another member; then a holder warns, and any other member fails
	BacklogBytes int           // for buffered updates; beyond it, a receiver fails
}

// phase is the progress of a member within one view. It only increases until the next view.
type phase uint8

const (
	joining    phase = iota // the first view has not begun
	exchanging              // statuses are missing
	choosing                // the states differ, and the choice is missing
	lacking                 // another state has won, and this member waits for it or receives it
	current                 // this member has the state that has won
)

// A Machine is one member of one group. Methods must not be called concurrently.
type Machine struct {
	cfg Config

	holder  bool    // the program has a state of the group, and applies updates to it
	history history // of that state
	touched bool    // the state had updates while it was the winner of a view
	missed  bool    // the group has had updates that are not in the backlog; only used without holder

	view       evs.ViewID
	members    []string
	phase      phase
	statuses   map[string]message
	owed       map[string]time.Duration // when each missing status times out
	candidates []Candidate              // the default choice is first
	winner     Candidate
	awaited    string        // the member that chooses, and then the donor
	deadline   time.Duration // for awaited, while choosing or lacking

	in           *incoming // nil unless this member receives a snapshot
	backlog      []update
	backlogBytes int

	out     *outgoing // nil unless this member sends a snapshot
	queue   []string  // members that wait for this donor's next snapshot
	streams uint64    // the number of snapshots that this member has announced
}

// New returns the machine of a member that has no state yet.
func New(cfg Config) *Machine { return &Machine{cfg: cfg} }

// HandleUpdate takes an ordered message of the program. ref comes back as [Effect.Update].
func (m *Machine) HandleUpdate(sender string, messType int16, data []byte, ref any, fx *Effects) {
	d := origin(sender, m.view).with(uint64(uint16(messType))).with(uint64(len(data)))
	u := update{digest: d.with(uint64(crc32.ChecksumIEEE(data))), ref: ref}
	if m.out != nil {
		m.out.trail = m.out.trail.with(uint64(u.digest))
	}
	if m.in != nil {
		m.in.trail = m.in.trail.with(uint64(u.digest))
	}
	if m.holder {
		m.apply(u, fx) // also to a state that has lost, because the winner's holders may still crash
	}
	if m.in != nil || !m.holder {
		m.buffer(u, len(data), fx)
	}
}

// HandleMessage takes an ordered message of this protocol. The machine may keep data.
func (m *Machine) HandleMessage(now time.Duration, sender string, data []byte, fx *Effects) {
	msg, ok := parse(data)
	if !ok {
		fx.add(Effect{Action: Warn, Err: fmt.Errorf("%w from %s", ErrMalformed, sender)})
		return
	}
	if msg.view != m.view || !slices.Contains(m.members, sender) {
		return
	}
	switch {
	case msg.kind == kindStatus:
		m.handleStatus(now, sender, msg, fx)
	case msg.kind == kindAck:
		m.handleAck(now, sender, msg, fx)
	case sender != m.awaited: // only that member sends the other kinds
	case m.phase == choosing && msg.kind == kindChoice:
		m.handleWinner(now, msg.index, fx)
	case m.phase == lacking:
		m.handleDonor(now, msg, fx)
	case m.phase == current && msg.kind == kindBegin:
		m.handleOwnBegin(msg, fx)
	}
}

// Deadline returns when Advance must be called next, or zero for never.
func (m *Machine) Deadline() time.Duration {
	var first time.Duration
	switch m.phase {
	case exchanging:
		for _, at := range m.owed {
			if first == 0 || at < first {
				first = at
			}
		}
	case choosing, lacking:
		first = m.deadline
	case current:
		if m.out != nil && len(m.out.flight) > 0 {
			// Half of the timeout, so that the other receivers continue before they give up.
			first = m.out.progressAt + m.cfg.Timeout/2
		}
	case joining:
	}
	return first
}

// Advance handles the timeout that is due at now, if there is one.
func (m *Machine) Advance(now time.Duration, fx *Effects) {
	at := m.Deadline()
	if at == 0 || now < at {
		return
	}
	action := Fail
	if m.holder {
		action = Warn // a silent member must not drive the state out of the group
	}
	switch m.phase {
	case exchanging:
		var silent []string
		for _, name := range m.members {
			if due := m.owed[name]; due != 0 && due <= now {
				silent = append(silent, name)
				m.owed[name] = now + m.cfg.Timeout
			}
		}
		fx.add(Effect{Action: action, Err: fmt.Errorf("%w; each member must run a vsync.Replica", timeout(silent...))})
	case choosing, lacking:
		m.deadline = now + m.cfg.Timeout
		fx.add(Effect{Action: action, Err: timeout(m.awaited)})
	case current:
		m.requeueStalled(now, fx)
	case joining:
	}
}

func timeout(silent ...string) error {
	return fmt.Errorf("%w: no answer from %s", ErrTimeout, strings.Join(silent, " "))
}

func (m *Machine) apply(u update, fx *Effects) {
	m.history = m.history.with(u.digest)
	fx.add(Effect{Action: Apply, Update: u.ref, Buffered: m.in != nil})
}

func (m *Machine) send(to []string, msg message, fx *Effects) {
	msg.view = m.view
	fx.add(Effect{Action: Send, To: to, Data: msg.encode()})
}

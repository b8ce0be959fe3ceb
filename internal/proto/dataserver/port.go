// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// The store lists the daemons with a port for etcd's clients. Each daemon keeps its own entry right: it announces its
// port, and withdraws the port of an earlier run. The first announcement starts the store.

// PortStatus describes the store at one daemon.
type PortStatus struct {
	Delay time.Duration // see Input.Delay

	Err         error         // why the daemon cannot serve the newest state; nil: it can
	Ports       []update.Port // of the connected daemons and of all voters
	Leader      string        // the first connected daemon with a port, a voter if possible; empty: updates wait
	Learners    []string      // the daemons in Ports without a vote; none if no voter has a port
	Bytes       int           // of the keys and their history
	Limit       int64         // Bytes and the room for further keys. The history takes none of that room
	Untrimmed   int64         // see data.Store.Untrimmed
	Compacted   int64         // see data.Store.Compacted
	Index       update.Position
	KnowsRights bool     // see Input.RightsKnown
	Guards      []string // the daemons whose ports demand credentials, or have demanded them
	HasCopy     bool     // the daemon has the store, however old
	Full        string   // why writes that add data fail, with advice; empty: they do not
	Pending     int      // writes of this daemon without an outcome
}

// announcing is a daemon's state about its port.
type announcing struct {
	port              update.Port // its name is empty before the first status
	connected, absent []string    // daemons; voters
	expected          bool        // the daemon has a port, but its first CallStatus may be still to come
	retry             time.Duration
}

// set takes the daemons of an InputStatus. An announcement under way may be lost.
func (a *announcing) set(in *Input) {
	if d := in.Names; d != nil {
		a.port.Name, a.connected, a.absent, a.expected = d.Me, d.Connected, d.Absent, d.HasPort
	}
	a.retry = 0
}

// proposePort announces or withdraws the port of this daemon if the state has another one.
func (m *Machine) proposePort(now time.Duration, fx *Effects) {
	a, st := &m.port, m.state.Store()
	if st == nil && a.port.URL == "" || !m.status.Commits || m.state == nil || m.state.Index() < m.limit.behind {
		return
	}
	if a.expected && a.port.URL == "" { // a withdrawal would lift the guard for a moment
		return
	}
	known := st.Port(a.port.Name)
	isWithdrawn := known.URL == "" && a.port.URL == ""
	isAnnounced := known == a.port || isWithdrawn
	if isAnnounced || now < a.retry || m.state.StoreObstacle() != "" {
		return
	}
	a.retry = now + resendTime
	fx.Updates = append(fx.Updates, a.port.Append(nil))
}

// answerStatus answers a CallStatus.
func (m *Machine) answerStatus(c *Call, fx *Effects) {
	a := &m.port
	if c.Port.URL != a.port.URL || c.Port.Guarded != a.port.Guarded {
		a.port.URL, a.port.Guarded, a.retry = c.Port.URL, c.Port.Guarded, 0
	}
	s := &PortStatus{Err: m.gateway.whyNoStore(), Delay: m.leases.delay}
	if s.Err == nil && !m.status.Commits {
		s.Err = fmt.Errorf("%w: %s", ErrNoMajority, m.status.Text)
	}
	if st := m.state.Store(); st != nil {
		s.HasCopy = true
		s.KnowsRights = m.gateway.knowsRights()
		s.Full = m.whyFull(c.DisksFull)
		s.Pending = m.gateway.waiting.len() + m.gateway.open.len() - m.gateway.abandoned
		s.Pending += m.renewer.pending.requests
		s.Bytes = max(m.state.Size(update.StoreSpace)+st.HistoryBytes(), 1) // etcdctl divides by it
		room := m.state.LimitInForce().Bytes - int64(m.state.Bytes())
		s.Limit = max(int64(s.Bytes)+room, 1) // for clients, zero means the default
		s.Untrimmed = st.Untrimmed()
		s.Compacted = st.Compacted()
		s.Index = m.state.Index()
		for _, p := range st.Ports() {
			if p.Guarded {
				s.Guards = append(s.Guards, p.Name)
			}
			if p.URL == "" {
				continue
			}
			if slices.Contains(a.connected, p.Name) || slices.Contains(a.absent, p.Name) {
				s.Ports = append(s.Ports, p)
			}
		}
		s.setRoles(c.Voters, a.connected)
	}
	c.Status = s
	fx.end(c, m.state, nil)
}

// setRoles chooses the learners and the leader among the ports. Clients avoid learners, so at least one port must
// not be a learner.
func (s *PortStatus) setRoles(voters, connected []string) {
	var voting, others []string
	for _, p := range s.Ports {
		if slices.Contains(voters, p.Name) {
			voting = append(voting, p.Name)
		} else {
			others = append(others, p.Name)
		}
	}
	if len(voting) > 0 {
		s.Learners = others
	}
	candidates := slices.Concat(voting, others)
	i := slices.IndexFunc(candidates, func(name string) bool { return slices.Contains(connected, name) })
	if i >= 0 && s.Err == nil {
		s.Leader = candidates[i]
	}
}

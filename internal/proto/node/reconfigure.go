// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/ring"
)

// Reconfigure changes the configuration of the running daemon. next is a complete Config, as for a daemon that starts.
// These changes take effect at once:
//
//   - windows and timers: Ring, except PacketBytes, and Membership
//   - the other daemons: Peers, Hosts, and Listed, which must agree with the lists of the others (membership, lists.go)
//   - Voters, from the next configuration on, which comes soon if the change matters
//   - Facts, which the daemon sends about its configuration
//   - Accelerated, for the rings that this daemon forms from here on
//   - MaxSessions, InputBytes, and the rules for slow clients: SlowPolicy, SessionStall, SessionWait, QueueMemory,
//     InputMemory, UnfinishedMemory
//   - DataLimit, which goes into the log if it has changed
//   - DataVoters and Named, for data that has not begun, or has begun with one voter
//   - Session: the access rules for all clients; authentication methods for clients that have not authenticated yet;
//     the rest of it, and MessageBytes, SessionBytes, SessionHardBytes and SessionQueue, for new clients. The sessions
//     of a user that has left the password file end
//
// Other fields keep their value from the start: Me, because the others must see the same daemon; Cluster;
// Ring.PacketBytes, the size of the buffers; Stable and StoredRingSeq; the other Data fields; Join; FirstVoters;
// EtcdPort; ListedOnly, LeaveTime, Slack and Trace. SetListeners changes the listeners.
//
// Reconfigure works in every state, also during a membership change, and causes no such change itself (P-31). It
// reports all errors in next, and then changes nothing.
func (m *Machine) Reconfigure(now time.Duration, next Config, fx *Effects) error {
	was := &m.cfg
	next.Me, next.Cluster, next.LeaveTime, next.Trace = was.Me, was.Cluster, was.LeaveTime, was.Trace
	next.Stable, next.StoredRingSeq, next.EtcdPort = was.Stable, was.StoredRingSeq, was.EtcdPort
	next.DataID, next.DataDurable, next.DataDurableState = was.DataID, was.DataDurable, was.DataDurableState
	next.Disk = was.Disk
	next.RingJump, next.IsCopy = was.RingJump, was.IsCopy
	next.Join, next.FirstVoters = was.Join, was.FirstVoters
	next.Slack = was.Slack
	next.IsEmbedded = was.IsEmbedded
	next.ListedOnly = was.ListedOnly
	if len(next.DataVoters) == 0 || was.Join {
		next.DataVoters = was.DataVoters
		next.ListedVoters = was.ListedVoters
	}
	next.Ring.PacketBytes = was.Ring.PacketBytes
	next = next.WithDefaults()
	next.Session.Buffers = &m.pool
	errs := []error{next.Session.Validate(), next.validatePressure(), m.order.CheckConfig(next.Ring, next.Membership)}
	if next.MaxSessions < 0 || next.InputBytes < 0 {
		errs = append(errs, fmt.Errorf("maximum of sessions %d, input bytes per session %d: must not be negative", next.MaxSessions, next.InputBytes))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	m.begin()
	m.order.Reconfigure(now, next.Ring, next.Membership, &m.ofx)
	blocked := m.blocking()
	m.cfg = next
	m.replica.SetNamed(next.named())
	m.replica.SetVoters(next.DataVoters, &m.rfx)
	m.sendReplica()
	m.data.changed = true
	m.data.defaults.isNew = true
	m.voterWatch.isCompared = false
	m.setSessions(m.sessionConfig())
	m.updateHosts(now)
	m.pressureChanged(now, blocked)
	m.endRemovedUsers(now, fx)
	m.renewSecrets(now, fx)
	m.finish(now, fx)
	return nil
}

// pressureChanged applies new rules for slow sessions to those that are over their budget. blocked means that others
// waited for them under the old rules.
func (m *Machine) pressureChanged(now time.Duration, blocked bool) {
	switch {
	case blocked && !m.blocking():
		m.pressure.Waited += now - m.blockedSince
	case !blocked && m.blocking():
		m.blockedSince = now
		m.pressure.Waits++
	}
	for _, c := range m.conns { // in any order: timers are a heap by time and number
		if c.over && !c.closing {
			m.arm(c, m.overDeadline(c))
		}
	}
}

// SetPeers changes only the addresses of the other daemons, as Reconfigure would, after a new look-up of their names.
// It reports whether the addresses differ from the old ones. It reports all errors in them, and then changes nothing.
func (m *Machine) SetPeers(now time.Duration, peers []netip.AddrPort, fx *Effects) (changed bool, err error) {
	if slices.Equal(peers, m.cfg.Peers) {
		return false, nil
	}
	next := m.cfg
	next.Peers = slices.Clone(peers)
	next.Ring = m.order.RingConfig() // windows that an operator has set stay
	next = next.WithDefaults()
	if err := m.order.CheckConfig(next.Ring, next.Membership); err != nil {
		return false, err
	}
	m.begin()
	m.order.Reconfigure(now, next.Ring, next.Membership, &m.ofx)
	m.cfg.Peers, m.cfg.Membership = next.Peers, next.Membership
	m.updateHosts(now)
	m.finish(now, fx)
	return true, nil
}

// RingConfig is what rings run with, windows changed by SetWindows included.
func (m *Machine) RingConfig() ring.Config { return m.order.RingConfig() }

// SetWindows changes only the flow control windows of this daemon, in packets, from its next visit of the token on.
// global is for all daemons in a rotation, personal for this one in a visit. accelerated is how many of the latter it
// may send after it has passed the token. A number below 1 keeps a window. SetWindows reports all errors in the result,
// and then changes nothing. A later Reconfigure replaces the windows.
func (m *Machine) SetWindows(now time.Duration, global, personal, accelerated int) error {
	return m.order.SetWindows(now, global, personal, accelerated)
}

// Windows are the flow control windows in force.
func (m *Machine) Windows() (global, personal, accelerated int) {
	r := m.order.RingConfig()
	return r.GlobalWindow, r.PersonalWindow, r.AcceleratedWindow
}

// SPDX-License-Identifier: Apache-2.0

package serve

import (
	"time"

	"evensong/internal/proto/frame"
)

// Clients know the data by the identity that its state has (data.State.Began). When the replicas rename the data, the
// state begins again with old entries, and gets the new identity from a later one. Until then clients get no data.

// Synchronizing is the text of a Status while the daemon catches up.
const Synchronizing = "the daemons are synchronizing the data; updates resume when they have finished"

// Progress says how far the state is. The node needs it to give programs positions without a request to this package.
type Progress struct {
	Index   uint64 // entries of the log that are applied
	Began   uint64 // identity of the data for programs
	Skipped uint64 // a position for programs is greater by this than the one in the log
	Rules   uint64 // see data.Rules; zero: there is no data
}

func (m *Machine) progress() Progress {
	s := m.state
	if s == nil {
		return Progress{}
	}
	return Progress{s.Index(), s.Began(), s.At() - s.Index(), s.Rules()}
}

// setStatus takes another status, and with it perhaps other data.
func (m *Machine) setStatus(in *Input, fx *Effects) {
	m.reported, m.named = in.Status, in.Position
	m.limit.set(in, in.Data != m.data)
	m.leases.lengths.set(in.Lease)
	m.compare.begin(in.Daemons)
	if in.Snapshot != nil || in.Data != m.data {
		m.setState(in, fx)
		m.gateway.HandleState(in.Now, in.Data, m.state, fx)
	}
	m.announce(in.Now, fx)
}

// isNamed reports whether the state has the present identity of the data.
func (m *Machine) isNamed() bool { return m.state == nil || m.state.Index() >= m.named }

// announce puts the status of the node in force, and tells the clients.
func (m *Machine) announce(now time.Duration, fx *Effects) {
	m.status = m.reported
	info := frame.NativeDataInfo{Data: m.progress().Began}
	if m.isNamed() {
		m.named = 0
	} else {
		info.Data = 0
		if m.status.Commits {
			m.status = Status{Text: Synchronizing}
		}
	}
	m.outlastLeases(now, info.Data)
	m.gateway.HandleStatus(now, m.status, fx)
	m.setLeaseStatus(now, fx)
	m.watch(now, fx)
	m.askAgain(fx)
	info.Sentence = m.status.Text
	if m.status.Commits {
		info.Flags |= frame.NativeDataCommits
	}
	if m.status.Disk {
		info.Flags |= frame.NativeDataOnDisk
	}
	if info != m.announced || m.status.Commits { // clients send again what may be lost
		m.announced = info
		fx.frame(m.all.list(), frame.AppendNativeData(nil, &info))
	}
	m.limit.propose(m, fx)
}

// outlastLeases gives no lease for some time after the identity has changed. That ends all sessions at once, and a
// program that is cut off still counts on its own.
func (m *Machine) outlastLeases(now time.Duration, identity uint64) {
	if identity == 0 {
		return
	}
	if m.identity != 0 && m.identity != identity {
		m.leases.quiet = now + later(m.state.Lease().Longest)
	}
	m.identity = identity
}

// startOver makes a client open all its copies again, because it has seen an update that the daemons have lost.
func (m *Machine) startOver(s *session, fx *Effects) {
	s.startedOver, s.startsOver, fx.Lost = m.state.At(), true, true
	m.pending = append(m.pending, s)
}

// appendStartOver appends the frames for that. Clients begin again when the identity of the data changes. So this one
// is told another identity, and then the right one.
func (m *Machine) appendStartOver(b []byte) []byte {
	other := m.announced
	other.Data++
	return frame.AppendNativeData(frame.AppendNativeData(b, &other), &m.announced)
}

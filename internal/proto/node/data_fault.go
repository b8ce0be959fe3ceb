// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/replica"
)

// HandleDataFailed handles a failure of package dataserver, which will answer no more. Its clients learn it.
func (m *Machine) HandleDataFailed(now time.Duration, fx *Effects) {
	m.begin()
	m.stopData(now, dataserver.FaultInternal, fx)
	m.finish(now, fx)
}

// stopData lets the daemon continue without its data, and gives clients the reason.
func (m *Machine) stopData(now time.Duration, why dataserver.Fault, fx *Effects) {
	m.data.fault = why
	m.data.deadline = 0
	m.data.queue = nil
	m.data.lists = nil
	m.data.leased = nil
	if why == dataserver.FaultDiffers { // no other replica must copy them
		m.dropReplica()
	}
	m.unhandled = 0
	for _, c := range m.conns {
		c.unhandled = 0
	}
	for _, c := range m.nativeSessions() {
		if c.data {
			m.sendFailed(now, c, fx)
		}
	}
	m.endSlow(now, fx)
}

// sendFailed tells a client that the data of this daemon has failed.
func (m *Machine) sendFailed(now time.Duration, c *conn, fx *Effects) {
	i := frame.NativeDataInfo{Sentence: m.faultText()}
	m.push(now, c, m.arena.End(frame.AppendNativeData(m.arena.Begin(frame.NativeSize(12+len(i.Sentence))), &i)), fx)
}

// maybeDropReplica drops the data of a daemon whose package dataserver has failed, once the log is long, because no
// snapshot will replace old entries. To the other daemons this is a crash of the replica. Until then an orderly stop
// keeps the data, in case all daemons have failed in the same way.
func (m *Machine) maybeDropReplica(fx *Effects) {
	most := failedLogs * cmp.Or(m.cfg.DataLog, logBytes)
	if old := m.replica.Snapshot(); old != nil {
		most += old.Length
	}
	if m.data.logDropped || m.replica.Bytes() < most {
		return
	}
	m.dropFailedReplica(fx)
}

// dropFailedReplica drops a replica that needs a new snapshot, which package dataserver cannot make.
func (m *Machine) dropFailedReplica(fx *Effects) {
	m.dropReplica()
	fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Text: "the replicated data on this daemon has stopped, " +
		"and the daemon has discarded the updates in its memory, because it cannot make a new snapshot; restart it",
		Attrs: []evs.Attr{{Key: "reason", Value: m.data.fault.String()}}})
}

// dropReplica forgets the data and their log.
func (m *Machine) dropReplica() {
	m.data.logDropped = true
	if m.conf != nil {
		m.data.reform = membership.ReasonDataDropped // or a copy could choose this replica as its donor
	}
	m.replica = replica.New(replica.Config{Me: m.cfg.Me.Name, Voters: m.cfg.DataVoters}, m.remains())
	m.replica.HandleHole()
}

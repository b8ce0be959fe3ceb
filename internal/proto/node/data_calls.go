// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
)

// MaxCalls bounds the calls of one input, because the token waits meanwhile.
const MaxCalls = 128

// HandleCalls takes at most MaxCalls calls of the port for etcd's clients. Their updates can share a datagram. Each
// call will be in Effects.Calls when it has ended, unless the data of this daemon fails meanwhile.
func (m *Machine) HandleCalls(now time.Duration, calls []*dataserver.Call, fx *Effects) {
	m.begin()
	for _, c := range calls {
		m.takeCall(now, c, fx)
	}
	m.finish(now, fx)
}

func (m *Machine) takeCall(now time.Duration, c *dataserver.Call, fx *Effects) {
	d := &m.data
	read := replica.Read{Conn: Outside + d.lastLeased}
	if c.Do == dataserver.CallStatus {
		c.DisksFull = m.replica.LacksRoom()
		c.Voters = m.replica.Voting()
	}
	switch {
	case d.fault != dataserver.NoFault:
		c.Err = fmt.Errorf("%w: %s", dataserver.ErrFailed, m.faultText())
		fx.Calls = append(fx.Calls, c)
	case c.Leased && c.NeedsReadIndex() && m.replica.Read(now, read, uint64(m.order.Received()), &m.rfx):
		if d.leased == nil {
			d.leased = map[uint64]*dataserver.Call{}
		}
		d.leased[read.Conn] = c
		d.lastLeased++
	default:
		d.queue, d.changed = append(d.queue, dataserver.Input{Kind: dataserver.InputCall, Call: c}), true
	}
}

// handLeasedCall hands over a call whose latest read has its position.
func (m *Machine) handLeasedCall(r replica.Read) {
	d := &m.data
	d.queue = append(d.queue, dataserver.Input{Kind: dataserver.InputCall, Call: d.leased[r.Conn], Position: r.Position})
	d.changed = true
	delete(d.leased, r.Conn)
}

// daemonNames returns the names that package dataserver needs for the list of ports.
func (m *Machine) daemonNames() *dataserver.Names {
	names := &dataserver.Names{Me: m.cfg.Me.Name, Absent: m.replica.Absent(), HasPort: m.cfg.EtcdPort}
	if m.conf != nil {
		for _, p := range m.conf.Members {
			names.Connected = append(names.Connected, p.Name)
		}
	}
	return names
}

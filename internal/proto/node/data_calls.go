// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
)

// HandleCall takes a call of the port for etcd's clients. It will be in Effects.Calls when it has ended, unless the
// data of this daemon fails meanwhile.
func (m *Machine) HandleCall(now time.Duration, c *dataserver.Call, fx *Effects) {
	m.begin()
	d := &m.data
	read := replica.Read{Conn: Outside + d.lastLeased}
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
	m.finish(now, fx)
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

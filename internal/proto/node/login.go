// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/netip"
	"time"

	"evensong/internal/proto/session"
)

// A Login asks the shell to check a client's password outside the loop. HandleLogin answers. The shell may drop the
// check when Effects.Closes lists the session.
type Login struct {
	session.Login
	Session uint64
	From    netip.Addr // 0.0.0.0 for a Unix socket
}

// HandleLogin takes the verdict on a Login. If err is not nil, the shell could not check the password.
func (m *Machine) HandleLogin(now time.Duration, id uint64, right bool, err error, fx *Effects) {
	m.begin()
	c := m.conns[id]
	if c == nil || c.closing {
		return
	}
	c.session.LoginDecided(now, right, err, &m.sfx)
	m.perform(now, c, fx)
	m.arm(c, c.session.Deadline())
	m.finish(now, fx)
}

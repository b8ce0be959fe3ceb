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

// withStoreHash returns a login with the hash of etcd's user, if the password file does not know the name.
func (m *Machine) withStoreHash(c *conn, l session.Login) session.Login {
	if l.Hash != "" || !m.hasStoreUsers() {
		return l
	}
	u := m.data.usage.Auth.User(l.User)
	if u == nil {
		return l
	}
	isGuest := c.session.TakeAsGuest()
	if isGuest {
		l.Hash = u.Hash
		c.login = u.Login() // the session opens only if the password is right
	}
	return l
}

// hasStoreUsers reports whether etcd's users can log in.
func (m *Machine) hasStoreUsers() bool {
	auth := m.data.usage.Auth
	return auth != nil && auth.Enabled
}

// sessionConfig returns the configuration for new sessions.
func (m *Machine) sessionConfig() *session.Config {
	if m.hasStoreUsers() {
		return m.cfg.Session.WithGuests()
	}
	return new(m.cfg.Session)
}

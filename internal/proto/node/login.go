// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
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

var errUsersUnknown = errors.New("the daemon has not loaded etcd's users yet; try again")

// askLogin passes a login to the shell. A name that the password file does not know can be one of etcd's users.
func (m *Machine) askLogin(now time.Duration, c *conn, l session.Login, fx *Effects) {
	isGuest := l.Hash == "" && m.takesGuests() && c.session.TakeAsGuest()
	if isGuest && m.lacksUsers() { // a client that has a wrong password does not try again
		c.session.LoginDecided(now, false, errUsersUnknown, &m.sfx)
		return
	}
	if isGuest {
		u := m.data.usage.Auth.User(l.User)
		if u != nil {
			l.Hash = u.Hash
			c.login = u.Login() // the session opens only if the password is right
		}
	}
	fx.Logins = append(fx.Logins, Login{Login: l, Session: c.id, From: c.session.Peer()})
}

// lacksUsers reports whether a daemon with the port for etcd's clients may be still to learn their users.
func (m *Machine) lacksUsers() bool {
	d := &m.data
	return m.cfg.EtcdPort && (d.usage.Auth == nil || d.progress.Index < d.guard.rights)
}

// takesGuests reports whether etcd's users may be able to log in.
func (m *Machine) takesGuests() bool {
	auth := m.data.usage.Auth
	return m.lacksUsers() || auth != nil && auth.Enabled
}

// sessionConfig returns the configuration for new sessions.
func (m *Machine) sessionConfig() *session.Config {
	m.offersGuests = m.takesGuests()
	if m.offersGuests {
		return m.cfg.Session.WithGuests()
	}
	return new(m.cfg.Session)
}

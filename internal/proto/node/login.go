// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/session"
)

// A login follows the present users. A name in the password file needs no other daemon. Any other name can be a
// guest, which is one of etcd's users. A guest's login first reads the newest state, and so needs a majority. A client
// does not retry after a refusal. So the node postpones each login whose verdict may be stale.
//
// A refusal must not reveal the names in the password file. So a wrong password for such a name reads the newest state,
// too, and a guest's password goes to the checker even if the read has failed.

// A Login asks the shell to check a client's password outside the loop. HandleLogin answers. The shell may drop the
// check when Effects.Closes lists the session.
type Login struct {
	session.Login
	Session uint64
	From    netip.Addr // 0.0.0.0 for a Unix socket
}

// pendingLogin is the login of a session until its verdict.
type pendingLogin struct {
	Login
	isGuest  bool
	isWrong  bool   // the name is in the password file, and the check has failed
	whyLater string // why the read of the newest state has failed
}

// askLogin takes the password of a client.
func (m *Machine) askLogin(now time.Duration, c *conn, l session.Login, fx *Effects) {
	p := &pendingLogin{Login: Login{Login: l, Session: c.id, From: c.session.Peer()}}
	c.pending = p
	p.Hash = m.presentHash(p) // a reload can come in the middle of a handshake
	p.isGuest = p.Hash == "" && m.mayHaveUsers() && c.session.TakeAsGuest()
	if !p.isGuest {
		fx.Logins = append(fx.Logins, p.Login)
		return
	}
	m.readUsers(now, c, fx)
}

// readUsers lets a login wait for the newest state.
func (m *Machine) readUsers(now time.Duration, c *conn, fx *Effects) {
	p := c.pending
	status := m.DataStatus()
	isSyncing := status.Text == dataserver.Synchronizing && m.data.usage.Auth != nil // the read waits for the sync
	if !status.Commits && !isSyncing {
		p.whyLater = "a login of etcd's users needs a quorum: " + status.Text
		m.continueLogin(now, c, fx)
		return
	}
	read := &dataserver.Call{Do: dataserver.CallRead, Owner: p}
	m.queueInput(c, dataserver.Input{Kind: dataserver.InputCall, Call: read})
}

// endCall passes a call that has ended to the shell, or continues the login that has waited for it.
func (m *Machine) endCall(now time.Duration, call *dataserver.Call, fx *Effects) {
	p, isLogin := call.Owner.(*pendingLogin)
	if !isLogin {
		fx.Calls = append(fx.Calls, call)
		return
	}
	c := m.conns[p.Session]
	if c == nil || c.closing {
		return
	}
	if call.Err != nil && !errors.Is(call.Err, dataserver.ErrFailed) { // a failed store still has the newest users
		p.whyLater = "a login of etcd's users needs the newest data: " + call.Err.Error()
	}
	m.continueLogin(now, c, fx)
	if p.isWrong {
		m.perform(now, c, fx)
		m.arm(c, c.session.Deadline())
	}
}

// continueLogin takes the next step after the read of the newest state.
func (m *Machine) continueLogin(now time.Duration, c *conn, fx *Effects) {
	p := c.pending
	if p.isWrong {
		m.decideLogin(now, c, false, nil)
		return
	}
	if p.whyLater == "" { // a stale hash could tell an old password by the time of its check
		p.Hash = m.presentHash(p)
	}
	fx.Logins = append(fx.Logins, p.Login)
}

// HandleLogin takes the verdict on a Login. If err is not nil, the shell could not check the password.
func (m *Machine) HandleLogin(now time.Duration, id uint64, right bool, err error, fx *Effects) {
	m.begin()
	c := m.conns[id]
	if c == nil || c.closing {
		return
	}
	p := c.pending
	p.isWrong = !right && err == nil && !p.isGuest
	if p.isWrong && m.mayHaveUsers() && c.session.AcceptsGuests() {
		m.readUsers(now, c, fx)
	} else {
		m.decideLogin(now, c, right, err)
	}
	m.perform(now, c, fx)
	m.arm(c, c.session.Deadline())
	m.finish(now, fx)
}

// decideLogin ends a login with the result of its check, unless that may be stale.
func (m *Machine) decideLogin(now time.Duration, c *conn, right bool, err error) {
	p := c.pending
	c.pending = nil
	if u := m.storeUser(p.User); p.isGuest && u != nil {
		c.login = u.Login() // the session opens only if the password is right
	}
	switch {
	case p.whyLater != "":
		c.session.PostponeLogin(now, p.whyLater, &m.sfx)
	case m.presentHash(p) == p.Hash:
		c.session.LoginDecided(now, right, err, &m.sfx)
	default:
		c.session.PostponeLogin(now, "the user has changed during the check", &m.sfx)
	}
}

// presentHash returns the hash that the user of a login has now; empty: there is no such user.
func (m *Machine) presentHash(p *pendingLogin) string {
	if p.isGuest {
		if u := m.storeUser(p.User); u != nil {
			return u.Hash
		}
		return ""
	}
	if hash, hasFile := m.sessions.FileHash(p.User); hasFile {
		return hash
	}
	return p.Hash
}

// storeUser returns one of etcd's users; nil: none with this name can log in.
func (m *Machine) storeUser(name string) *data.User {
	auth := m.data.usage.Auth
	if auth == nil || !auth.Enabled {
		return nil
	}
	return auth.User(name)
}

// endRemovedUsers ends the sessions whose users have left the password file.
func (m *Machine) endRemovedUsers(now time.Duration, fx *Effects) {
	for _, id := range slices.Sorted(maps.Keys(m.conns)) {
		c := m.conns[id]
		if c.closing || c.session.Proved() == "" {
			continue
		}
		hash, hasFile := m.sessions.FileHash(c.session.Proved())
		if hasFile && hash == "" {
			m.dismiss(now, c, session.ReasonUserRemoved, fx)
		}
	}
}

// mayHaveUsers reports whether the data may have etcd's users, as far as this daemon knows.
func (m *Machine) mayHaveUsers() bool {
	d := &m.data
	if m.cfg.EtcdPort || d.progress.Index < d.guard.rights {
		return true
	}
	if d.usage.Auth == nil {
		return m.replica != nil && m.replica.Snapshot() != nil // the snapshot is not loaded yet
	}
	mayHaveMissed := d.usage.HasStore && !d.guard.knows // a cluster that has never served etcd keeps its handshake
	return d.usage.Auth.Exists() || mayHaveMissed
}

// takesGuests reports whether etcd's users may be able to log in. A stale state cannot show that authentication is off.
func (m *Machine) takesGuests() bool {
	auth := m.data.usage.Auth
	isOff := auth != nil && !auth.Enabled && m.data.guard.knows
	return m.mayHaveUsers() && !isOff
}

// sessionConfig returns the configuration for new sessions.
func (m *Machine) sessionConfig() *session.Config {
	m.offersGuests = m.takesGuests()
	if m.offersGuests {
		return m.cfg.Session.WithGuests()
	}
	return new(m.cfg.Session)
}

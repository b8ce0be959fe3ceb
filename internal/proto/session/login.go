// SPDX-License-Identifier: Apache-2.0

package session

import (
	"time"

	"evensong/internal/proto/frame"
)

// Hashing a password takes far too long for the machine. So the session passes the password to the node, and waits.

// A Login is a password that waits for its check. Hash is empty for an unknown user.
type Login struct{ User, Password, Hash string }

// FileHash returns the hash of a user in the password file, or nothing for an unknown user. hasFile is false if the
// daemon has read no such file.
func (c *Config) FileHash(user string) (hash string, hasFile bool) {
	for i := range c.Methods {
		if a := &c.Methods[i]; a.HasFile {
			return a.Hash(user), true
		}
	}
	return "", false
}

// login is the state of the method with passwords, from the client's choice to the verdict.
type login struct {
	long bool   // the client has chosen frame.AuthLongPassword
	have []byte // the credentials so far, in the Spread protocol
	user string

	isGuest bool // see login_guest.go
}

// chosen returns the index of a method that the client has chosen, or -1. Both forms of PWORD are one method.
func (m *Machine) chosen(name string) int {
	if name != frame.AuthLongPassword {
		return m.method(name)
	}
	i := m.method(frame.AuthPassword)
	if i < 0 || m.cfg.Methods[i].Hash == nil {
		return -1
	}
	m.login = &login{long: true}
	return i
}

// isLong reports whether the client uses the long form for method i.
func (m *Machine) isLong(i int) bool {
	return m.cfg.Methods[i].Hash != nil && m.login != nil && m.login.long
}

// readPassword collects the credentials of the method with passwords in the Spread protocol.
func (m *Machine) readPassword(now time.Duration, b []byte, fx *Effects) int {
	if m.login == nil {
		m.login = &login{}
	}
	l := m.login
	want := frame.PasswordCredentials(l.long)
	taken := min(len(b), want-len(l.have))
	l.have = append(l.have, b[:taken]...)
	if len(l.have) == want {
		m.askLogin(now, l.have, fx)
		clear(l.have)
	}
	return taken
}

// askLogin passes complete credentials to the node. Those with a wrong length fail at once.
func (m *Machine) askLogin(now time.Duration, credentials []byte, fx *Effects) {
	i := int(m.run[0])
	user, password, ok := frame.ParsePassword(credentials, m.isLong(i))
	if !ok {
		m.endMethod(false, "", fx)
		m.runMethods(now, fx)
		return
	}
	m.login = &login{user: user}
	m.transition(now, StateLogin)
	fx.Ops = append(fx.Ops, Op{Kind: OpLogin, Login: &Login{user, password, m.cfg.Methods[i].Hash(user)}})
}

// LoginDecided is the node's answer to OpLogin. If err is not nil, the daemon could not check the password. After the
// end of the session, LoginDecided does nothing.
func (m *Machine) LoginDecided(now time.Duration, right bool, err error, fx *Effects) {
	if m.state == StateClosed {
		return
	}
	if m.state != StateLogin {
		panic("session: a login decided in state " + m.state.String())
	}
	m.transition(now, StateCredentials)
	user := m.login.user
	isGuest := m.login.isGuest
	m.login = nil
	if err != nil {
		m.closeUnchecked(now, ReasonQuota, err.Error(), fx)
		return
	}
	passed := m.passed
	m.endMethod(right, user, fx)
	if isGuest {
		m.passed = passed | 1<<m.cfg.guestMethod()
		m.proved, m.isGuest = "", right
	}
	m.runMethods(now, fx)
}

// PostponeLogin answers OpLogin without a verdict. It ends the session with a code that clients retry. why is for
// the log.
func (m *Machine) PostponeLogin(now time.Duration, why string, fx *Effects) {
	if m.state == StateLogin {
		m.closeUnchecked(now, ReasonLoginLater, why, fx)
	}
}

// closeUnchecked ends a session whose password has no verdict. Libraries for the Spread protocol take each answer but 1
// for a wrong password, and give up. So the method answers 1, and the code follows in place of the acceptance.
func (m *Machine) closeUnchecked(now time.Duration, reason Reason, why string, fx *Effects) {
	if m.native == nil && m.cfg.Methods[m.run[0]].Answer {
		fx.Out = append(fx.Out, 1)
	}
	m.refusal = why
	m.Close(now, reason, fx)
}

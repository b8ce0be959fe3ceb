// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/frame"
)

// First bytes of other protocols. In a connect message they would mean the versions 69.86.83 and 22.3, which no library
// has. Only complete prefixes select a protocol. All other versions are treated as a Spread daemon treats them.
var (
	nativeMagic = []byte("EVS")
	tlsHello    = []byte{0x16, 0x03}
)

// tlsRefusal is TLS's fatal alert "handshake failure". Without an answer, the client would only see a closed
// connection, which has many possible reasons.
var tlsRefusal = []byte{0x15, 3, 3, 0, 2, 2, 40}

// collect moves bytes from b to small until small holds want bytes.
func (m *Machine) collect(b []byte, want int) (n int) {
	n = copy(m.small[m.have:want], b)
	m.have += uint8(n)
	return n
}

// readConnect collects and checks the connect message (client-protocol 2.1). Bytes after it stay in b.
func (m *Machine) readConnect(now time.Duration, b []byte, fx *Effects) int {
	if m.native != nil {
		return m.readHello(now, b, fx)
	}
	before := int(m.have)
	taken := m.collect(b, frame.MaxConnect)
	got := m.small[:m.have]
	switch {
	case bytes.HasPrefix(got, nativeMagic):
		m.beginNative()
		if m.exposed() {
			m.closeNative(now, ReasonPlain, "use TLS with evensongs://, or the daemon's Unix socket"+m.plainAdvice(), fx)
			return taken
		}
		return taken + m.readHello(now, b[taken:], fx)
	case bytes.HasPrefix(got, tlsHello):
		m.refusal = "set TLSCertificate and TLSKey, or connect without TLS"
		if m.peer == netip.IPv4Unspecified() {
			m.refusal = "Unix sockets do not use TLS; connect without it"
		}
		fx.Out = append(fx.Out, tlsRefusal...)
		m.Close(now, ReasonTLS, fx)
		return taken
	}
	c, n, code := frame.ParseConnect(got)
	if code != 0 {
		m.Close(now, reasonOf(code), fx)
		return taken
	}
	if n == 0 {
		return taken
	}
	if m.exposed() {
		m.refusal = "connect with TLS, or to the Unix socket on this machine" + m.plainAdvice()
		m.Close(now, ReasonPlain, fx)
		return taken
	}
	m.info = Info{Version: c.Version, User: c.User, Membership: c.Membership()}
	m.transition(now, StateName)
	fx.Ops = append(fx.Ops, Op{Kind: OpName, Name: c.User})
	return n - before
}

// NameDecided is the node's answer to OpName. If code is zero, the client gets the name user. That is the requested
// name, if there was one. Any other code refuses the client. The session keeps the name until the node handles its end.
// NameDecided does nothing after the end, because the client can close the connection before the decision.
func (m *Machine) NameDecided(now time.Duration, user string, code frame.Code, fx *Effects) {
	switch m.state {
	case StateName:
	case StateClosed:
		return
	case StateConnect, StateAuth, StateCredentials, StateLogin, StateOpen:
		panic("session: a name decided in state " + m.state.String())
	default:
		panic("session: impossible state " + m.state.String())
	}
	if code != 0 {
		m.Close(now, reasonOf(code), fx)
		return
	}
	legal := frame.LegalUser(user) || m.native != nil && frame.LegalNativeUser(user, frame.MaxNativeUser(m.cfg.Daemon))
	if !legal || m.info.User != "" && user != m.info.User {
		panic("session: name " + user + " decided for a client that asked for " + m.info.User)
	}
	m.info.User, m.info.Private = user, frame.PrivateName(user, m.cfg.Daemon)
	if m.native != nil {
		m.offerNative(now, fx)
		return
	}
	if !m.info.Version.HasAuth() {
		m.authOld(now, fx)
		return
	}
	offered := m.offered()
	fx.Out = frame.AppendAuthList(fx.Out, offered)
	if len(offered) == 0 {
		m.Close(now, ReasonNoMethod, fx) // an empty list, then the code (client-protocol 2.2)
		return
	}
	m.transition(now, StateAuth)
}

// offered returns the names of the methods that a client may choose.
func (m *Machine) offered() []string {
	names := make([]string, 0, 4)
	for i := range m.cfg.Methods {
		if a := &m.cfg.Methods[i]; !a.Unlisted {
			names = append(names, a.Name)
			if a.Hash != nil {
				names = append(names, frame.AuthLongPassword)
			}
		}
	}
	return names
}

// authOld authenticates clients that do not know authentication. It uses IP if that is allowed, else NULL
// (client-protocol 2.6).
//
// Deviation: required methods apply to these clients too. If one of them needs credentials, the client is refused.
// Otherwise a client could avoid the operator's requirements by sending an old version number.
func (m *Machine) authOld(now time.Duration, fx *Effects) {
	chosen := m.method(frame.AuthIP)
	if chosen < 0 {
		chosen = m.method(frame.AuthNull)
	}
	m.run, m.yes = m.run[:0], true
	for i := range m.cfg.Methods {
		a := &m.cfg.Methods[i]
		if a.Required && a.CredentialBytes > 0 {
			m.refusal = fmt.Sprintf("this daemon requires the authentication method %q; upgrade the client, which does not support authentication methods", a.Name)
			m.Close(now, ReasonAuth, fx)
			return
		}
		if a.Required || i == chosen {
			m.run = append(m.run, uint8(i))
		}
	}
	if chosen < 0 {
		m.Close(now, ReasonNoMethod, fx)
		return
	}
	m.runMethods(now, fx)
}

func (m *Machine) check(method int, credentials []byte) bool {
	c := m.cfg.Methods[method].Check
	return c == nil || c(m.peer, credentials)
}

// readChoice collects and checks the chosen methods (client-protocol 2.3).
func (m *Machine) readChoice(now time.Duration, b []byte, fx *Effects) int {
	taken := m.collect(b, frame.AuthChoiceSize)
	if int(m.have) < frame.AuthChoiceSize {
		return taken
	}
	m.refusal = m.choose(frame.ParseAuthChoice(m.small[:]))
	if m.refusal != "" {
		m.Close(now, ReasonAuth, fx)
		return taken
	}
	m.have = 0
	m.runMethods(now, fx)
	return taken
}

// choose sets the methods to run: the chosen ones, and then the required ones. A repeated method counts once. The
// result is the reason for a refusal, or empty.
func (m *Machine) choose(names []string) (refusal string) {
	run := make([]uint8, 0, len(m.cfg.Methods))
	for _, name := range names {
		i := m.chosen(name)
		if i < 0 {
			return fmt.Sprintf("this daemon does not offer the authentication method %q", name)
		}
		if !slices.Contains(run, uint8(i)) {
			run = append(run, uint8(i))
		}
	}
	if len(run) == 0 {
		return "the client chose no authentication method"
	}
	for i := range m.cfg.Methods {
		a := &m.cfg.Methods[i]
		if !a.Required || slices.Contains(run, uint8(i)) {
			continue
		}
		if a.CredentialBytes > 0 {
			// Refuse now. The client does not know that it must send credentials, so both sides would wait for each
			// other.
			return fmt.Sprintf("this daemon requires the authentication method %q", a.Name)
		}
		run = append(run, uint8(i))
	}
	m.run, m.yes = run, true
	return ""
}

// method returns the index of a method that a client may choose, or -1. Names are case-sensitive.
func (m *Machine) method(name string) int {
	for i := range m.cfg.Methods {
		if a := &m.cfg.Methods[i]; a.Name == name && !a.Unlisted {
			return i
		}
	}
	return -1
}

// runMethods runs methods until one must wait for credentials. The session is accepted or refused after the last
// method.
func (m *Machine) runMethods(now time.Duration, fx *Effects) {
	for len(m.run) > 0 {
		i := int(m.run[0])
		if m.cfg.Methods[i].CredentialBytes > 0 {
			if m.state != StateCredentials {
				m.transition(now, StateCredentials)
			}
			return
		}
		m.endMethod(m.check(i, nil), "", fx)
	}
	m.run = nil
	if !m.yes {
		m.Close(now, ReasonAuth, fx)
		return
	}
	m.accept(now, fx)
}

// endMethod takes the verdict of the current method. name is the user in its credentials, if they have one.
func (m *Machine) endMethod(yes bool, name string, fx *Effects) {
	i := m.run[0]
	m.yes = m.yes && yes
	m.run = m.run[1:]
	a := &m.cfg.Methods[i]
	switch {
	case yes:
		m.passed |= 1 << i
		if name != "" {
			m.proved = name
		}
	case name != "":
		m.refuse(fmt.Sprintf("method %s refused the user %q", a.Name, name))
	default:
		m.refuse("method " + a.Name + " refused the client")
	}
	if !a.Answer || m.native != nil {
		return
	}
	if yes {
		fx.Out = append(fx.Out, 1)
	} else {
		fx.Out = append(fx.Out, 0)
	}
}

// refuse records for the log that a method has refused this client. Several methods can refuse.
func (m *Machine) refuse(text string) {
	if m.refusal != "" {
		text = m.refusal + ", " + text
	}
	m.refusal = text
}

// readCredentials collects the credentials for the current method.
func (m *Machine) readCredentials(now time.Duration, b []byte, fx *Effects) int {
	i := int(m.run[0])
	if m.cfg.Methods[i].Hash != nil {
		return m.readPassword(now, b, fx)
	}
	want := m.cfg.Methods[i].CredentialBytes
	taken := m.collect(b, want)
	if int(m.have) < want {
		return taken
	}
	m.endMethod(m.check(i, m.small[:want]), "", fx)
	clear(m.small[:])
	m.have = 0
	m.runMethods(now, fx)
	return taken
}

// accept opens the session if the access rules admit the client (client-protocol 2.4). In the Evensong protocol the
// node writes the welcome, because it knows the contents.
func (m *Machine) accept(now time.Duration, fx *Effects) {
	m.judge = m.Rights()
	if ok, by := m.judge.May(access.Open, nil); !ok {
		fx.Ops = append(fx.Ops, Op{Kind: OpRefused, At: access.Open, Rule: by})
		m.Close(now, ReasonRules, fx)
		return
	}
	if m.native == nil {
		fx.Out = frame.AppendAccept(fx.Out, m.info.Version, m.info.Private)
	}
	m.transition(now, StateOpen)
	if m.native != nil && m.native.every > 0 {
		m.deadline = now + m.native.every
	}
	fx.Ops = append(fx.Ops, Op{Kind: OpEstablished, Info: &m.info})
}

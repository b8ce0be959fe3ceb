// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// HandleUser sets the operating system's user at the other end of a Unix socket. Call it before the client's first
// bytes. Otherwise the access rules do not know the user.
func (m *Machine) HandleUser(uid uint32) { m.uid, m.hasUID = uid, true }

// HandleTLS says that the client's bytes come through TLS. cert is the name in the client's certificate, if there
// is one. Call HandleTLS before the client's first bytes.
func (m *Machine) HandleTLS(cert access.CertName) { m.secure, m.cert = true, cert }

// RefuseTLS ends a session whose TLS handshake failed. why is the reason for the log. The session writes nothing to the
// client, because the TLS handshake has sent an alert.
func (m *Machine) RefuseTLS(now time.Duration, why string, fx *Effects) {
	if m.state != StateClosed {
		m.refusal = why
	}
	m.Close(now, ReasonTLSFailed, fx)
}

// TLS reports whether the client's bytes come through TLS, and the name in its certificate.
func (m *Machine) TLS() (cert access.CertName, secure bool) { return m.cert, m.secure }

// exposed reports whether the daemon requires TLS and the client connects over a network without it.
func (m *Machine) exposed() bool {
	return m.cfg.TLSRequired && !m.secure && m.peer != netip.IPv4Unspecified()
}

// plainAdvice ends the refusal of such a client.
func (m *Machine) plainAdvice() string {
	return m.cfg.Reader.Sprintf("; to admit clients without TLS, %s", advice.AllowPlain)
}

// User returns the user that HandleUser set.
func (m *Machine) User() (uid uint32, known bool) { return m.uid, m.hasUID }

// Peer returns the client's address, or 0.0.0.0 for a Unix socket.
func (m *Machine) Peer() netip.Addr { return m.peer }

// Principal returns the facts about the client that access rules can match.
func (m *Machine) Principal() *access.Principal {
	p := &access.Principal{
		User: m.info.User, Addr: m.peer, Name: m.proved, Cert: m.cert.Text, UID: m.uid, HasUID: m.hasUID,
		IsOnDaemonHost: m.isOnDaemonHost,
	}
	if m.peer == netip.IPv4Unspecified() {
		p.Addr = netip.Addr{}
	}
	for i := range m.cfg.Methods {
		if m.passed>>i&1 != 0 {
			p.Methods = append(p.Methods, m.cfg.Methods[i].Name)
		}
	}
	p.HasPassedCheck = m.cert != access.CertName{} || m.proved != "" || slices.Contains(p.Methods, frame.AuthIP)
	return p
}

// SetOnDaemonHost sets whether a daemon of the cluster runs at the client's address. It reports whether that changes
// the rights of an open session.
func (m *Machine) SetOnDaemonHost(is bool) (hasNewRights bool) {
	isNew := is != m.isOnDaemonHost
	m.isOnDaemonHost = is
	if !isNew || m.state != StateOpen {
		return false
	}
	before := m.Distrust()
	m.judge = m.Rights()
	return m.Distrust() != before
}

// Distrust returns why the client gets no replicated data although there are no rules. It is empty for other clients.
func (m *Machine) Distrust() string { return m.judge.Distrust() }

// Proved returns the name that the client has proved by an authentication method, if any.
func (m *Machine) Proved() string { return m.proved }

// May reports whether the client may make a request about group, and which rule decided. by is nil if no rule did.
func (m *Machine) May(at access.Point, group []byte) (ok bool, by *access.Rule) {
	return m.judge.May(at, group)
}

// MaySome reports whether the client may make such a request about at least one group or space.
func (m *Machine) MaySome(at access.Point) bool { return m.judge.MaySome(at) }

// Rights returns a separate judge for code that handles this client's requests in another goroutine. A nil judge
// permits everything.
func (m *Machine) Rights() *access.Judge {
	p := m.Principal()
	if !m.rules.Empty() || p.IsTrusted() {
		return m.rules.For(p)
	}
	why := m.cfg.Reader.Sprintf("without access rules, replicated data is only for the hosts of the cluster's daemons, "+
		"and for clients with %s. Log in with such a credential. Or admit %v by %s at all daemons, with the rule "+
		`"allow read,change from=local,unix,NETWORKS". List the networks of all programs, daemons and etcd's `+
		`clients there; see "evensong help security"`, advice.Credentials, m.peer.WithZone(""), advice.AccessRules)
	if m.isGuest { // each client of an open port for etcd's clients can create such a user
		return access.Distrusted(why, access.Pattern(m.cfg.GuestSpace))
	}
	return access.Distrusted(why)
}

// Reconfigure replaces the configuration between two inputs. A client that has not received the list of authentication
// methods receives the new one. Other clients complete the old methods. The new rules apply to all clients at once. An
// open session stays open.
func (m *Machine) Reconfigure(cfg *Config) {
	m.rules = cfg.Rules
	switch m.state {
	case StateConnect, StateName:
		m.cfg = cfg
	case StateAuth, StateCredentials, StateLogin, StateClosed:
	case StateOpen:
		m.judge = m.Rights()
	default:
		panic("session: impossible state " + m.state.String())
	}
}

// may checks a join or leave against the access rules. If they refuse it, may returns the request to the client.
func (m *Machine) may(at access.Point, group []byte, h *frame.Header, groups frame.Groups, body []byte, fx *Effects) bool {
	ok, by := m.judge.May(at, group)
	if !ok {
		fx.Ops = append(fx.Ops, Op{
			Kind: OpRefused, At: at, Rule: by, Group: group, Type: h.Type, Hint: h.Hint, Groups: groups, Data: body[len(groups):len(body):len(body)],
		})
	}
	return ok
}

// maySend checks each destination of a message against the access rules. A private name is a point-to-point message,
// any other name a group. If the rules refuse one destination, they refuse the whole message, because a part of it
// would be another message. The node checks short names, because it knows their sessions.
func (m *Machine) maySend(h *frame.Header, groups frame.Groups, body []byte, fx *Effects) bool {
	for _, g := range groups.All() {
		if !evs.IsShort(g) && !m.may(pointOf(g), g, h, groups, body, fx) {
			return false
		}
	}
	return true
}

// pointOf returns the kind of request that a message to this name is for the access rules.
func pointOf(name []byte) access.Point {
	if len(name) > 0 && name[0] == '#' {
		return access.Send
	}
	return access.Multicast
}

// MaySendHidden checks a message to a session whose private name is unknown. daemon is the name of its daemon.
func (m *Machine) MaySendHidden(daemon string) (ok bool, by *access.Rule) {
	return m.judge.MaySendHidden(daemon)
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
)

// HandleUser sets the operating system's user at the other end of a connection through a Unix socket. Call it between
// HandleAccept and the connection's first HandleInput. Without it, no rule about users matches.
func (m *Machine) HandleUser(id uint64, uid uint32) {
	if c := m.conns[id]; c != nil && !c.closing {
		c.session.HandleUser(uid)
	}
}

// HandleTLS notes that a connection uses TLS, and the name in the client's certificate, if there is one. Call it before
// the connection's first HandleInput.
func (m *Machine) HandleTLS(id uint64, cert access.CertName) {
	if c := m.conns[id]; c != nil && !c.closing {
		c.session.HandleTLS(cert)
	}
}

// RefuseTLS ends a connection whose TLS handshake has failed. why is the reason.
func (m *Machine) RefuseTLS(now time.Duration, id uint64, why string, fx *Effects) {
	m.begin()
	c := m.conns[id]
	if c == nil || c.closing {
		return
	}
	c.session.RefuseTLS(now, why, &m.sfx)
	m.perform(now, c, fx)
	m.finish(now, fx)
}

// setSessions replaces the configuration of sessions, see session.Machine.Reconfigure for those that are here.
func (m *Machine) setSessions(next *session.Config) {
	isJudging := func(c *session.Config) bool { return c != nil && (!c.Rules.Empty() || c.EtcdDemands.Any()) }
	judged := isJudging(next) || isJudging(m.sessions)
	m.sessions = next
	var copies []uint64
	for id, c := range m.conns {
		c.pass = nil
		if c.session.Reconfigure(next); c.data && !c.closing && judged {
			copies = append(copies, id)
		}
	}
	slices.Sort(copies)
	for _, id := range copies {
		m.tellRights(m.conns[id])
	}
}

// tellRights passes the new rights of a client to package dataserver.
func (m *Machine) tellRights(c *conn) {
	m.queueInput(c, dataserver.Input{
		Kind: dataserver.InputRights, Judge: c.session.Rights(), Pass: m.passOf(c), Refused: c.refused,
	})
}

// refuse counts and logs a request that the access rules refused, and returns it to its sender (client-protocol 4.6).
// Other clients see nothing, because the request was not submitted. The answer counts against the sender's budget like
// a delivery.
func (m *Machine) refuse(now time.Duration, c *conn, op *session.Op, fx *Effects) {
	m.stats.Refused[op.At]++
	c.refused = true
	by := "no rule allows it, and AccessControlPolicy is DENY"
	preface := "the access rules do not permit this: "
	switch {
	case op.Rule == nil && c.session.Distrust() != "":
		preface = ""
		by = c.session.Distrust()
	case op.Rule != nil && !op.Rule.Allow:
		by = op.Rule.String()
	case len(op.Group) == 0 && (op.At == access.Read || op.At == access.Change):
		by = fmt.Sprintf(`no rule allows this client to %v a space. With access rules, even with only "deny" rules, `+
			`each space needs a rule such as "allow %[1]v space=NAME from=NETWORK"`, op.At)
	case (op.At == access.Read || op.At == access.Change) && (op.Rule != nil || m.sessions.Rules.Empty()):
		by = dataserver.GuardText(op.At) // the rules have permitted it
	case op.At == access.Read || op.At == access.Change:
		by = fmt.Sprintf("no rule allows %v space=%s", op.At, op.Group)
	}
	attrs := []evs.Attr{{Key: "request", Value: op.At.String()}, {Key: "session", Value: sessionName(c)}, {Key: "reason", Value: by}}
	if op.At == access.Open {
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn, Text: "client refused by the access rules", Attrs: append(attrs, peerAttr(c))})
		return // the session says so with its code
	}
	fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn, Text: "request refused by the access rules", Attrs: append(attrs, evs.Attr{Key: "group", Value: string(op.Group)})})
	m.answer(now, c, fx) // the client may have sent this directly after its handshake
	if c.queue.Bytes() == 0 {
		c.moved = now // from here on the peer has something to take
	}
	var buf []byte
	if c.session.Native() {
		r := frame.NativeRejectInfo{Request: op.Request, Code: frame.ErrRejectAuth, Type: op.Frame, Group: op.Group, Sentence: preface + by}
		buf = frame.AppendNativeReject(m.arena.Begin(frame.NativeRejectSize(&r)), &r)
	} else {
		buf = m.arena.Begin(frame.RejectSize(op.Groups, len(op.Data)))
		buf = frame.AppendRejectMessage(buf, op.Type, c.session.Info().Private, op.Hint, op.Groups, op.Data)
	}
	if v := c.queue.Push(m.arena.End(buf)); v != session.Queued {
		c.session.Close(now, v.Reason(), &m.sfx) // perform, which called this, sees it
		return
	}
	m.refused = true // HandleInput checks the queues of all clients
	m.queued(now, c, len(buf), fx)
	m.list(c, fx)
}

// maySendShort checks the short names among the destinations of a message by the private names of their sessions. It
// refuses the message if one of them is refused. The session has checked all other destinations.
func (m *Machine) maySendShort(now time.Duration, c *conn, op *session.Op, fx *Effects) bool {
	if m.sessions.Rules.Empty() {
		return true
	}
	judge := func(name []byte) bool {
		if !evs.IsShort(name) {
			return true
		}
		ok, by := m.maySendTo(c, name)
		if !ok {
			op.At, op.Rule, op.Group, op.Frame = access.Send, by, name, frame.NativeMulticast
			m.refuse(now, c, op, fx)
		}
		return ok
	}
	for _, name := range op.Groups.All() {
		if !judge(name) {
			return false
		}
	}
	for name := range op.Names.All() {
		if !judge(name) {
			return false
		}
	}
	return true
}

// maySendTo judges a send to a short name.
func (m *Machine) maySendTo(c *conn, short []byte) (ok bool, by *access.Rule) {
	private, daemon := m.groups.Resolve(short)
	if private == "" {
		private = m.shown[string(short)]
	}
	if private == "" {
		return c.session.MaySendHidden(daemon)
	}
	return c.session.May(access.Send, []byte(private))
}

// maxShown bounds Machine.shown. All are forgotten when there are more.
const maxShown = 1024

// show remembers the sender's private name for a short name that clients of the Spread protocol see, because they may
// answer to it.
func (m *Machine) show(short, private string) string {
	if m.shown[short] != private {
		if m.shown == nil || len(m.shown) >= maxShown {
			m.shown = make(map[string]string)
		}
		m.shown[short] = private
	}
	return short
}

// sessionName is the private name as far as it is known.
func sessionName(c *conn) string {
	if private := c.session.Info().Private; private != "" {
		return private
	}
	return c.session.Info().User
}

// peerAttr says where a client came from.
func peerAttr(c *conn) evs.Attr {
	if a := c.session.Peer(); !a.IsUnspecified() {
		return evs.Attr{Key: "peer", Value: a.String()}
	}
	if uid, known := c.session.User(); known {
		return evs.Attr{Key: "peer", Value: "unix, uid " + strconv.FormatUint(uint64(uid), 10)}
	}
	return evs.Attr{Key: "peer", Value: "unix"}
}

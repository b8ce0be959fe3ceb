// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"evensong/internal/proto/access"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// The Evensong protocol (docs/wire/evensong-protocol.md) has the same states, inputs and effects, but other bytes.

// Limits for the interval of pings in the Evensong protocol.
const (
	MinPing = time.Second
	MaxPing = time.Hour
	// quietPings is the number of intervals without a byte from the client after which the session ends.
	quietPings = 3
)

// queryCost is the size that a query counts for in the room for input, in bytes. Each query searches the daemon's
// table, and must not delay other clients (GRP-17).
const queryCost = 64 << 10

// nativeCapabilities are the capabilities that this daemon offers.
var nativeCapabilities = []string{frame.NativeCapEvict, frame.NativeCapQuery, frame.NativeCapReceipt, frame.NativeCapPrimary, frame.NativeCapData}

// native is the state that only a conversation in the Evensong protocol has.
type native struct {
	asm frame.NativeAssembly

	caps  []string      // requested by the client; the daemon offers all of them
	every time.Duration // interval of pings; zero: none
	quiet int           // intervals since the last byte from the client
	held  bool          // the node has left some input, so the client's silence means nothing

	holdsPieces bool // see HoldPieces
	awaitsPiece bool // the input has stopped at a piece, and the session has not taken it since

	sentence string // details about the reason of the end
}

// Native reports whether the client uses the Evensong protocol. It is false until the first bytes have arrived.
func (m *Machine) Native() bool { return m.native != nil }

// Protocol returns the client's protocol and version: "original 4.4.0" for the Spread protocol, "own 1" for the
// Evensong protocol. It is empty until the client has sent them. The admin interface shows these words, so they cannot
// change.
func (m *Machine) Protocol() string {
	switch {
	case m.native != nil && m.info.MessageLimit > 0:
		return fmt.Sprintf("own %d", frame.NativeVersion)
	case m.info.Version != frame.Version{}:
		return "original " + m.info.Version.String()
	}
	return ""
}

// Unfinished returns the memory of incomplete messages, and their received bytes.
func (m *Machine) Unfinished() (memory, received int) {
	pieces := 0
	if m.native != nil {
		pieces = m.native.asm.Bytes()
	}
	return pieces + cap(m.received()), pieces + len(m.received())
}

// InPieces reports whether a message is incomplete that arrives in several frames.
func (m *Machine) InPieces() bool { return m.native != nil && m.native.asm.Pending() }

// HoldPieces decides whether HandleInput stops at the next piece of a message that arrives in several frames.
func (m *Machine) HoldPieces(hold bool) {
	if m.native != nil {
		m.native.holdsPieces = hold
	}
}

// AwaitsPiece reports whether the next input is a piece at which HoldPieces has stopped the session.
func (m *Machine) AwaitsPiece() bool { return m.native != nil && m.native.awaitsPiece }

// IsShortNext reports whether the next frame is a whole request with a body of at most so many bytes. b is the further
// input. While the header is incomplete, the frame counts as short.
func (m *Machine) IsShortNext(b []byte, most int) bool {
	var header [frame.NativeHeaderSize]byte
	n := copy(header[:], m.received())
	n += copy(header[n:], b)
	if n < len(header) {
		return true
	}
	h, _ := frame.ParseNativeHeader(header[:]) // HandleInput reports a fault
	return h.Stream == 0 && h.Length <= most
}

// Detail explains the reason why the session ended. It can be empty.
func (m *Machine) Detail() string {
	if m.native == nil || m.native.sentence == "" {
		return m.refusal
	}
	return m.native.sentence
}

// beginNative switches to the Evensong protocol. The first bytes are in small.
func (m *Machine) beginNative() {
	m.native = &native{}
	m.fill(int(m.have), m.small[:m.have])
	m.have = 0
}

// readHello collects and checks the hello (evensong-protocol 2.1).
func (m *Machine) readHello(now time.Duration, b []byte, fx *Effects) (consumed int) {
	for {
		got := m.body.Bytes
		h, n, fault := frame.ParseNativeHello(got)
		switch {
		case fault == frame.NativeFaultVersion:
			m.closeNative(now, ReasonNativeVersion, fmt.Sprintf("the client uses version %d of the Evensong protocol; this daemon supports version %d", got[3], frame.NativeVersion), fx)
			return len(b)
		case fault != frame.NativeFine:
			m.closeNative(now, ReasonMalformed, "hello: "+fault.String(), fx)
			return len(b)
		case n > 0:
			m.dropBody()
			m.hello(now, &h, fx)
			return consumed
		case consumed == len(b):
			return consumed
		}
		want := frame.NativeHelloHeader
		if len(got) >= want {
			want += int(binary.LittleEndian.Uint32(got[4:]))
		}
		consumed += m.fill(want, b[consumed:])
	}
}

// hello checks a complete hello.
func (m *Machine) hello(now time.Duration, h *frame.NativeHello, fx *Effects) {
	for _, c := range h.Capabilities {
		if !slices.Contains(nativeCapabilities, c) {
			m.closeNative(now, ReasonCapability, fmt.Sprintf("this daemon does not offer the capability %q; it offers %q", c, nativeCapabilities), fx)
			return
		}
	}
	most := frame.MaxNativeUser(m.cfg.Daemon)
	if h.User != "" && !frame.LegalNativeUser(h.User, most) {
		m.closeNative(now, ReasonIllegalName, fmt.Sprintf("invalid user name %q: use 1 to %d bytes of UTF-8 without # and control characters, and without ! at the beginning", h.User, most), fx)
		return
	}
	o := m.native
	o.caps = h.Capabilities
	if h.PingMillis > 0 {
		o.every = min(max(time.Duration(h.PingMillis)*time.Millisecond, MinPing), MaxPing)
	}
	o.asm.Limit = m.messageLimit() + frame.NativeSlack
	m.info = Info{User: h.User, Membership: h.Membership, Program: h.Program, Capabilities: o.caps, Ping: o.every, MessageLimit: m.messageLimit()}
	m.info.ChecksCluster, m.info.ChecksData = h.ChecksCluster, h.ChecksData
	m.info.WantsRing = h.WantsRing
	m.transition(now, StateName)
	fx.Ops = append(fx.Ops, Op{Kind: OpName, Name: h.User})
}

func (m *Machine) messageLimit() int { return cmp.Or(m.cfg.MessageLimit, frame.DefaultNativeMessage) }

// offerNative sends the list of authentication methods (evensong-protocol 2.2).
func (m *Machine) offerNative(now time.Duration, fx *Effects) {
	list := make([]frame.NativeMethod, 0, len(m.cfg.Methods))
	for i := range m.cfg.Methods {
		a := &m.cfg.Methods[i]
		if a.Unlisted {
			continue
		}
		list = append(list, frame.NativeMethod{Name: a.Name, Credentials: a.CredentialBytes > 0, Required: a.Required})
		if a.Hash != nil {
			list = append(list, frame.NativeMethod{Name: frame.AuthLongPassword, Credentials: true})
		}
	}
	if len(list) == 0 {
		m.Close(now, ReasonNoMethod, fx)
		return
	}
	fx.Out = frame.AppendNativeMethods(fx.Out, list)
	m.transition(now, StateAuth)
}

// chooseNative checks the chosen methods (evensong-protocol 2.3).
func (m *Machine) chooseNative(now time.Duration, body []byte, fx *Effects) {
	names, fault := frame.ParseNativeChoice(body)
	if fault != frame.NativeFine {
		m.malformed(now, frame.NativeChoice, fault, fx)
		return
	}
	refusal := m.choose(names.Strings())
	if refusal != "" {
		m.closeNative(now, ReasonAuth, refusal, fx)
		return
	}
	m.runMethods(now, fx)
}

// proveNative checks the credentials for the current method.
func (m *Machine) proveNative(now time.Duration, body []byte, fx *Effects) {
	method, credentials, fault := frame.ParseNativeCredentials(body)
	if fault != frame.NativeFine {
		m.malformed(now, frame.NativeCredentials, fault, fx)
		return
	}
	i := int(m.run[0])
	want := m.cfg.Methods[i].Name
	if m.isLong(i) {
		want = frame.AuthLongPassword
	}
	if string(method) != want {
		why := fmt.Sprintf("the client sent credentials for the authentication method %q instead of %q", method, want)
		m.closeNative(now, ReasonAuth, why, fx)
		return
	}
	if m.cfg.Methods[i].Hash != nil {
		m.askLogin(now, credentials, fx)
		return
	}
	m.endMethod(m.check(i, credentials), "", fx)
	m.runMethods(now, fx)
}

// readNative splits the input into frames, in every state after the hello. It uses a frame in place if the whole frame
// is in b.
func (m *Machine) readNative(now time.Duration, b []byte, room int, fx *Effects) (consumed int) {
	was := m.state
	for m.state == was && (room > 0 || m.state != StateOpen) {
		rest := b[consumed:]
		src := rest
		if m.body != nil {
			src = m.body.Bytes
		}
		if len(src) < frame.NativeHeaderSize {
			if len(rest) == 0 {
				return consumed
			}
			consumed += m.fill(frame.NativeHeaderSize, rest)
			continue
		}
		h, fault := frame.ParseNativeHeader(src)
		if fault == frame.NativeFine && !h.Type.FromClient() {
			fault = frame.NativeFaultType
		}
		if fault != frame.NativeFine {
			m.malformed(now, h.Type, fault, fx)
			return len(b)
		}
		isPiece := h.Stream != 0 && m.state == StateOpen
		if isPiece && m.native.holdsPieces && len(rest) > 0 {
			m.native.awaitsPiece = true
			return consumed
		}
		size := frame.NativeHeaderSize + h.Length
		if len(src) < size {
			if len(rest) == 0 {
				return consumed
			}
			consumed += m.fill(size, rest)
			continue
		}
		if m.body != nil {
			fx.retired = append(fx.retired, m.body)
			m.body = nil
		} else {
			consumed += size
		}
		m.native.awaitsPiece = false
		room -= m.nativeFrame(now, h, src[frame.NativeHeaderSize:size:size], fx)
		if isPiece && !m.InPieces() {
			break // HoldPieces decides anew for the next message
		}
	}
	return consumed
}

// nativeFrame handles one frame and returns its cost in room. Only the last piece of a message has a cost.
func (m *Machine) nativeFrame(now time.Duration, h frame.NativeHeader, body []byte, fx *Effects) (cost int) {
	if m.state != StateOpen {
		if h.Stream != 0 {
			m.malformed(now, h.Type, frame.NativeFaultStream, fx)
			return 0
		}
		switch {
		case m.state == StateAuth && h.Type == frame.NativeChoice:
			m.chooseNative(now, body, fx)
		case m.state == StateCredentials && h.Type == frame.NativeCredentials:
			m.proveNative(now, body, fx)
		default:
			m.malformed(now, h.Type, frame.NativeFaultType, fx)
		}
		return 0
	}
	t, whole, done, fault := m.native.asm.Add(h, body)
	if fault != frame.NativeFine {
		m.malformed(now, t, fault, fx)
		return 0
	}
	if !done {
		return 0
	}
	if fault := m.nativeRequest(now, t, whole, fx); fault != frame.NativeFine {
		m.malformed(now, t, fault, fx)
	}
	if t == frame.NativeListGroups || t == frame.NativeListMembers {
		return queryCost
	}
	return frame.NativeHeaderSize + len(whole)
}

// nativeRequest converts a complete body to an Op, or answers it.
func (m *Machine) nativeRequest(now time.Duration, t frame.NativeType, body []byte, fx *Effects) (fault frame.NativeFault) {
	if c := neededCapability(t); c != "" && !slices.Contains(m.native.caps, c) {
		return frame.NativeFaultCapability
	}
	op := Op{Kind: OpMulticast}
	switch t {
	case frame.NativePing, frame.NativePong, frame.NativeBye:
		return m.handleSign(now, t, body, fx)
	case frame.NativeJoin, frame.NativeLeave:
		at := access.Join
		op.Kind = OpJoin
		if t == frame.NativeLeave {
			at, op.Kind = access.Leave, OpLeave
		}
		if op.Request, op.Group, fault = frame.ParseNativeGroup(body); fault != frame.NativeFine {
			return fault
		}
		if !m.legalNativeGroup(t, op.Request, op.Group, fx) || !m.mayNative(at, op.Group, t, op.Request, fx) {
			return frame.NativeFine
		}
	case frame.NativeMulticast:
		c, fault := frame.ParseNativeMulticast(body)
		if fault != frame.NativeFine {
			return fault
		}
		if len(c.Data) > m.info.MessageLimit {
			return frame.NativeFaultTooLong
		}
		op.Service, _ = c.Type.Service()
		op.Request, op.Type, op.Hint, op.Names, op.Data = c.Request, c.Type, c.Hint, c.Groups, c.Data
		if op.Request != 0 && !slices.Contains(m.native.caps, frame.NativeCapReceipt) {
			return frame.NativeFaultCapability
		}
		if !m.maySendNative(op.Names, t, op.Request, fx) {
			return frame.NativeFine
		}
	case frame.NativeEvict:
		e, fault := frame.ParseNativeEvict(body)
		if fault != frame.NativeFine {
			return fault
		}
		op.Kind, op.Request, op.View, op.Group, op.Member = OpEvict, e.Request, e.View, e.Group, e.Member
		at := access.Evict
		if string(op.Member) == m.info.Private {
			at = access.Leave
		}
		if !m.legalNativeGroup(t, op.Request, op.Group, fx) || !m.mayNative(at, op.Group, t, op.Request, fx) {
			return frame.NativeFine
		}
	case frame.NativeListGroups:
		q, fault := frame.ParseNativeListGroups(body)
		if fault != frame.NativeFine {
			return fault
		}
		op.Kind, op.Request, op.Most, op.Group = OpListGroups, q.Request, q.Most, q.After
	case frame.NativeListMembers:
		q, fault := frame.ParseNativeListMembers(body)
		if fault != frame.NativeFine {
			return fault
		}
		op.Kind, op.Request, op.Most, op.First, op.Group = OpListMembers, q.Request, q.Most, q.First, q.Group
	default:
		op.Kind, op.Frame, op.Data = OpData, t, body
		if op.Request, fault = dataRequest(t, body); fault != frame.NativeFine {
			return fault
		}
	}
	fx.Ops = append(fx.Ops, op)
	return frame.NativeFine
}

// handleSign handles a ping, a pong, or the end of the session.
func (m *Machine) handleSign(now time.Duration, t frame.NativeType, body []byte, fx *Effects) frame.NativeFault {
	if t == frame.NativeBye {
		fault := frame.ParseNativeBye(body)
		if fault == frame.NativeFine {
			fx.Ops = append(fx.Ops, Op{Kind: OpKill})
			m.Close(now, ReasonKill, fx)
		}
		return fault
	}
	token, fault := frame.ParseNativeToken(body)
	if fault == frame.NativeFine && t == frame.NativePing {
		fx.Out = frame.AppendNativePong(fx.Out, token)
	}
	return fault
}

// neededCapability returns the capability that a client must have requested to send a frame of type t.
func neededCapability(t frame.NativeType) string {
	switch t {
	case frame.NativeEvict:
		return frame.NativeCapEvict
	case frame.NativeListGroups, frame.NativeListMembers:
		return frame.NativeCapQuery
	case frame.NativeUpdate, frame.NativeRead, frame.NativeOpen, frame.NativeMore, frame.NativeDrop, frame.NativeKeep,
		frame.NativeSlots, frame.NativeTerms:
		return frame.NativeCapData
	}
	return ""
}

// dataRequest checks a request about replicated data and returns its number.
func dataRequest(t frame.NativeType, body []byte) (request uint32, fault frame.NativeFault) {
	switch t {
	case frame.NativeUpdate:
	case frame.NativeOpen:
		_, fault = frame.ParseNativeOpen(body)
	case frame.NativeSlots:
		_, fault = frame.ParseNativeSlots(body)
	case frame.NativeTerms:
		_, fault = frame.ParseNativeTerms(body)
	case frame.NativeKeep:
		request, _, fault = frame.ParseNativeKeep(body)
	case frame.NativeRead:
		request, _, fault = frame.ParseNativeRead(body)
	case frame.NativeMore, frame.NativeDrop:
		request, fault = frame.ParseNativeNumber(body)
	default:
		fault = frame.NativeFaultType
	}
	return request, fault
}

// mayNative checks a request against the access rules. If they refuse it, the node tells the client.
func (m *Machine) mayNative(at access.Point, group []byte, t frame.NativeType, request uint32, fx *Effects) bool {
	ok, by := m.judge.May(at, group)
	if !ok {
		fx.Ops = append(fx.Ops, Op{Kind: OpRefused, At: at, Rule: by, Group: group, Frame: t, Request: request})
	}
	return ok
}

// maySendNative checks the destinations of a message, as maySend does.
func (m *Machine) maySendNative(groups frame.NativeNames, t frame.NativeType, request uint32, fx *Effects) bool {
	if m.judge == nil {
		return true
	}
	for g := range groups.All() {
		if !evs.IsShort(g) && !m.mayNative(pointOf(g), g, t, request, fx) {
			return false
		}
	}
	return true
}

// legalNativeGroup refuses a request about a group with an illegal name.
func (m *Machine) legalNativeGroup(t frame.NativeType, request uint32, group []byte, fx *Effects) bool {
	if frame.LegalNativeGroup(group) {
		return true
	}
	fx.Out = frame.AppendNativeReject(fx.Out, &frame.NativeRejectInfo{
		Request: request, Code: frame.ErrIllegalGroup, Type: t, Group: group,
		Sentence: "invalid group name: use 1 to 255 bytes of UTF-8 without # and control characters",
	})
	return false
}

// advanceNative counts an interval without a byte from the client, and requests a ping. After too many intervals it
// ends the session.
func (m *Machine) advanceNative(now time.Duration, fx *Effects) {
	o := m.native
	if o.held {
		o.quiet = 0
	}
	if o.quiet++; o.quiet > quietPings {
		m.closeNative(now, ReasonUnresponsive, fmt.Sprintf("the client did not answer %d pings, one every %v", quietPings, o.every), fx)
		return
	}
	m.deadline = now + o.every
	fx.Ops = append(fx.Ops, Op{Kind: OpPing})
}

// heard records that the client has sent bytes, and whether the node has left some of them.
func (m *Machine) heard(bytes int, left bool) {
	if m.native != nil {
		if bytes > 0 {
			m.native.quiet = 0
		}
		m.native.held = left
	}
}

func (m *Machine) malformed(now time.Duration, t frame.NativeType, fault frame.NativeFault, fx *Effects) {
	m.closeNative(now, ReasonMalformed, fmt.Sprintf("%v: %v", t, fault), fx)
}

// closeNative ends the session like Close, and adds a sentence for the client and the log.
func (m *Machine) closeNative(now time.Duration, why Reason, sentence string, fx *Effects) {
	m.native.sentence = sentence
	m.Close(now, why, fx)
}

// sayClose tells the client why the connection ends, unless the connection is lost (evensong-protocol 2.5).
func (m *Machine) sayClose(why Reason, fx *Effects) {
	o := m.native
	o.asm.Drop()
	o.awaitsPiece = false
	switch why {
	case ReasonGone, ReasonGoneEarly, ReasonGoneInMessage, ReasonWriteFailed:
		return
	default:
	}
	code := why.Code()
	if code == 0 || why == ReasonStorage || why == ReasonName { // the Spread protocol has no codes for these
		code = frame.ErrConnectionClosed
	}
	sentence := o.sentence
	if sentence == "" || !utf8.ValidString(sentence) {
		sentence = why.Sentence(m.cfg.Reader)
	}
	fx.Out = frame.AppendNativeClose(fx.Out, &frame.NativeCloseInfo{Code: code, Reason: why.String(), Sentence: sentence})
}

// checkNative checks the invariants of the Evensong protocol.
func (m *Machine) checkNative() error {
	o := m.native
	switch {
	case m.state == StateClosed && o.asm.Pending():
		return fmt.Errorf("session: a closed session keeps %d bytes", o.asm.Bytes())
	case len(m.received()) > frame.NativeHeaderSize+frame.NativeFragment || o.asm.Bytes() > o.asm.Limit:
		return fmt.Errorf("session: %d bytes of a frame, %d of bodies in pieces", len(m.received()), o.asm.Bytes())
	case m.state == StateOpen && (o.every != 0) != (m.deadline != 0):
		return fmt.Errorf("session: deadline %v with pings every %v", m.deadline, o.every)
	case o.quiet > quietPings && m.state == StateOpen:
		return fmt.Errorf("session: %d quiet intervals", o.quiet)
	}
	return nil
}

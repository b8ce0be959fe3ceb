// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/frame"
)

// Default times of a Config.
const (
	// DefaultConnectTimeout is longer than Spread's one second, because no other client waits for this one.
	DefaultConnectTimeout = 5 * time.Second
	// DefaultAuthTimeout gives a person the time to type a password. Spread has no limit.
	DefaultAuthTimeout = time.Minute
)

// Config holds the settings of all sessions of a daemon. It does not change after the first New.
type Config struct {
	// Daemon is this daemon's name, 1 to 19 legal characters. It is the second half of private names.
	Daemon string
	// Methods are the allowed authentication methods, in the order in which clients see them. Put NULL first, because
	// some clients choose the first one. Without methods the daemon accepts no client.
	Methods []AuthMethod
	// Rules are the access rules for accepted clients. Nil permits everything to trusted clients, and groups to others.
	Rules *access.Rules
	// TLSRequired refuses clients that connect over a network without TLS.
	TLSRequired bool
	// EtcdDemands are the credentials that the port for etcd's clients demands. The other doors demand them, too.
	EtcdDemands access.Demands
	// GuestSpace is the space that a guest login opens to a client that is not trusted: see login_guest.go.
	GuestSpace string
	// OwnerUID is the user that has started the daemon. At the Unix socket it reaches etcd's keys, like root.
	OwnerUID uint32
	// Reader chooses the wording of the reasons that clients get.
	Reader advice.Reader
	// ConnectTimeout limits the time until the connect message is complete. Zero means 5s.
	ConnectTimeout time.Duration
	// AuthTimeout limits the time from the authentication list to acceptance. Zero means 1min.
	AuthTimeout time.Duration
	// Buffers provides memory for messages that arrive in pieces. If it is nil, each of them allocates.
	Buffers *buf.Pool
	// MessageLimit is the maximum size of a message's data in the Evensong protocol, in bytes. Zero means
	// frame.DefaultNativeMessage.
	MessageLimit int
}

// AuthMethod is one authentication method (client-protocol 2.3).
type AuthMethod struct {
	// Name is the name in the protocol, such as NULL, IP or PWORD: 1 to 29 bytes without blanks.
	Name string
	// Required methods run even if a client did not choose them. If such a method needs credentials, the client is
	// refused.
	Required bool
	// Unlisted methods are not offered, and clients cannot choose them. They must be required and need no credentials.
	Unlisted bool
	// CredentialBytes is the size of the credentials that the client sends for this method: 0 to 90 bytes, 40 for
	// PWORD.
	CredentialBytes int
	// Answer means that the daemon answers the credentials with one byte before the next method runs: 1 for right, 0
	// for wrong.
	Answer bool
	// Check accepts or refuses a client. The result must depend on the arguments only. A nil Check accepts all clients.
	// peer is 0.0.0.0 for a Unix socket. credentials are valid during the call. In the Evensong protocol they can have
	// any length up to frame.MaxCredentials.
	Check func(peer netip.Addr, credentials []byte) bool
	// Hash returns the hash of a user's password, or nothing for an unknown user. Only PWORD may have it. Then the
	// session offers frame.AuthLongPassword too, and emits OpLogin in place of Check.
	Hash func(user string) string
	// HasFile says that the daemon has read the password file. Otherwise an empty Hash does not mean a removed user.
	HasFile bool
}

// Null returns the method NULL, which accepts every client.
func Null() AuthMethod { return AuthMethod{Name: frame.AuthNull} }

// Validate returns all problems of the configuration, one per line.
func (c *Config) Validate() error {
	var bad []string
	add := func(what string, args ...any) { bad = append(bad, fmt.Sprintf(what, args...)) }
	if !frame.LegalDaemon(c.Daemon) {
		add("daemon name %q: use 1 to %d characters from '$' to '~'", c.Daemon, frame.MaxDaemonName)
	}
	list, names := 0, map[string]bool{}
	for _, m := range c.Methods {
		if !m.Unlisted {
			list += len(m.Name) + 1
		}
		if m.Name == "" || len(m.Name) >= frame.AuthNameSize || strings.ContainsAny(m.Name, " \x00") {
			add("authentication method %q: use 1 to %d bytes without blanks", m.Name, frame.AuthNameSize-1)
		}
		if names[m.Name] {
			add("authentication method %q is listed twice", m.Name)
		}
		names[m.Name] = true
		if m.Unlisted && (!m.Required || m.CredentialBytes > 0) {
			add("authentication method %q is not offered: it must be required and need no credentials", m.Name)
		}
		if m.CredentialBytes < 0 || m.CredentialBytes > frame.AuthChoiceSize {
			add("authentication method %q: %d bytes of credentials, want 0 to %d", m.Name, m.CredentialBytes, frame.AuthChoiceSize)
		}
	}
	if list > frame.MaxAuthList {
		add("the list of authentication methods has %d bytes; clients accept at most %d", list, frame.MaxAuthList)
	}
	if c.ConnectTimeout < 0 || c.AuthTimeout < 0 {
		add("connect timeout %v, authentication timeout %v: must not be negative", c.ConnectTimeout, c.AuthTimeout)
	}
	if c.MessageLimit < 0 || c.MessageLimit > frame.MaxNativeMessage {
		add("message limit %d: use 1 to %d bytes", c.MessageLimit, frame.MaxNativeMessage)
	}
	if bad != nil {
		return fmt.Errorf("session configuration: %s", strings.Join(bad, "\n"))
	}
	return nil
}

// State is the state of a conversation.
type State uint8

// The states.
const (
	// StateConnect collects the connect message (client-protocol 2.1).
	StateConnect State = iota + 1
	// StateName waits for the node's NameDecided. The session accepts no input.
	StateName
	// StateAuth collects the 90 bytes of the authentication choice (client-protocol 2.3). The session has its name.
	StateAuth
	// StateCredentials collects the credentials for the current method.
	StateCredentials
	// StateLogin waits for the node's LoginDecided. The session accepts no input.
	StateLogin
	// StateOpen is an accepted session. The client sends frames (client-protocol 4).
	StateOpen
	// StateClosed is the end. The session accepts and ignores input, so the shell can drain the connection.
	StateClosed
)

// String returns the name in lower case.
func (s State) String() string {
	switch s {
	case StateConnect:
		return "connect"
	case StateName:
		return "name"
	case StateAuth:
		return "auth"
	case StateCredentials:
		return "credentials"
	case StateLogin:
		return "login"
	case StateOpen:
		return "open"
	case StateClosed:
		return "closed"
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// allowed is the table of transitions. Every state may also change to StateClosed.
var allowed = [...][]State{
	StateConnect:     {StateName},
	StateName:        {StateAuth, StateOpen},
	StateAuth:        {StateCredentials, StateOpen},
	StateCredentials: {StateLogin, StateOpen},
	StateLogin:       {StateCredentials},
	StateOpen:        {},
	StateClosed:      {},
}

// A Machine is one client's conversation. Methods must not be called concurrently. It is small, because there is one
// for each connection. An incomplete message has a buffer from Config.Buffers. Between messages there is no buffer.
type Machine struct {
	cfg   *Config
	peer  netip.Addr
	state State

	deadline time.Duration // of the state; zero: none
	info     Info

	// small collects a connect message, a choice, credentials or a header. have is the number of bytes in it.
	small [frame.AuthChoiceSize]byte
	have  uint8

	// Authentication. run holds the methods still to run, as indexes of cfg.Methods. yes means that all methods so far
	// have accepted. passed has a bit for each method that accepted, for the first 64. proved is the name that the last
	// of them proved. refusal is the reason of a refusal, for the log.
	run     []uint8
	yes     bool
	passed  uint64
	proved  string
	refusal string
	login   *login // nil unless the method with passwords is under way

	// Access, see access.go. judge is nil before the session is open, and if everything is permitted.
	rules  *access.Rules
	judge  *access.Judge
	uid    uint32
	hasUID bool
	secure bool // through TLS
	cert   access.CertName

	isOnDaemonHost bool
	isGuest        bool // a guest login has passed

	// body holds the received part of the body whose header is in small. It is nil until the first byte arrives,
	// because a complete body can be used without a copy. In the Evensong protocol it holds the hello or frame with its
	// header.
	size int
	body *buf.Buffer

	native *native // nil in the Spread protocol
}

// New starts a conversation with a client that has just connected. peer is its address, or the zero address for a Unix
// socket. cfg must be valid and must not change.
func New(cfg *Config, peer netip.Addr, now time.Duration) *Machine {
	if !peer.IsValid() {
		peer = netip.IPv4Unspecified()
	}
	m := &Machine{cfg: cfg, rules: cfg.Rules, peer: peer.Unmap(), state: StateConnect}
	m.deadline = now + cmp.Or(cfg.ConnectTimeout, DefaultConnectTimeout)
	return m
}

// HandleInput handles bytes from the client and returns how many it consumed. The caller keeps the rest and passes it
// again, together with new bytes. HandleInput leaves bytes in two cases. While the node decides about the name or the
// password, pass the rest after its decision. If room is used up, pass the rest when there is room. The effects share
// memory with b: see Op.
//
// room is the number of bytes of frames that the node can take. In an open session HandleInput consumes nothing if room
// is zero or less. It still delivers the message that exceeds room, so requests can exceed room by one frame.
// So back-pressure reaches senders (client-protocol 6). The handshake needs no room.
//
// At the end of the client's stream, the caller passes all received bytes before it calls HandleClosed, because
// complete messages count (client-protocol 4.3).
func (m *Machine) HandleInput(now time.Duration, b []byte, room int, fx *Effects) (consumed int) {
	consumed = m.read(now, b, room, fx)
	m.heard(len(b), consumed < len(b))
	return consumed
}

func (m *Machine) read(now time.Duration, b []byte, room int, fx *Effects) (consumed int) {
	for {
		was := m.state
		if m.native != nil && (was == StateAuth || was == StateCredentials || was == StateOpen) {
			consumed += m.readNative(now, b[consumed:], room, fx)
			if m.state == was {
				return consumed
			}
			continue
		}
		switch m.state {
		case StateConnect:
			consumed += m.readConnect(now, b[consumed:], fx)
		case StateName, StateLogin:
			return consumed
		case StateAuth:
			consumed += m.readChoice(now, b[consumed:], fx)
		case StateCredentials:
			consumed += m.readCredentials(now, b[consumed:], fx)
			if m.state == StateCredentials && consumed < len(b) {
				continue // the credentials of the next method
			}
		case StateOpen:
			consumed += m.readFrames(now, b[consumed:], room, fx)
		case StateClosed:
			return len(b)
		default:
			panic("session: impossible state " + m.state.String())
		}
		if m.state == was {
			return consumed
		}
	}
}

// HandleClosed handles the end of the client's stream. A client that only shut down its sending side can still receive
// the answer to an incomplete handshake message.
func (m *Machine) HandleClosed(now time.Duration, fx *Effects) {
	switch m.state {
	case StateConnect:
		if frame.ConnectInName(m.small[:m.have]) {
			m.Close(now, ReasonIllegalName, fx) // client-protocol 2.1, rule 7
			return
		}
		m.Close(now, ReasonGoneEarly, fx)
	case StateAuth:
		if m.have > 0 {
			m.Close(now, ReasonAuth, fx) // client-protocol 2.3: less than 90 bytes
			return
		}
		m.Close(now, ReasonGoneEarly, fx)
	case StateName, StateCredentials, StateLogin:
		m.Close(now, ReasonGoneEarly, fx)
	case StateOpen:
		if m.have > 0 || m.native != nil && (m.body != nil || m.native.asm.Pending()) {
			m.Close(now, ReasonGoneInMessage, fx)
			return
		}
		m.Close(now, ReasonGone, fx)
	case StateClosed:
	default:
		panic("session: impossible state " + m.state.String())
	}
}

// Advance handles the timer if it is due at now.
func (m *Machine) Advance(now time.Duration, fx *Effects) {
	if m.deadline == 0 || now < m.deadline {
		return
	}
	switch m.state {
	case StateConnect:
		if frame.ConnectInName(m.small[:m.have]) {
			m.Close(now, ReasonIllegalName, fx)
			return
		}
		m.Close(now, ReasonSilent, fx)
	case StateAuth, StateCredentials:
		m.Close(now, ReasonAuthTimeout, fx)
	case StateLogin: // the daemon is late, not the client
		m.PostponeLogin(now, "the check has taken too long", fx)
	case StateOpen:
		m.advanceNative(now, fx)
	case StateName, StateClosed:
		panic("session: a timer in state " + m.state.String())
	default:
		panic("session: impossible state " + m.state.String())
	}
}

// Deadline returns when Advance must be called, or zero for never.
func (m *Machine) Deadline() time.Duration { return m.deadline }

// State returns the state of the conversation.
func (m *Machine) State() State { return m.state }

// Info returns what is known about the client. It is complete once the session is open.
func (m *Machine) Info() *Info { return &m.info }

// Close ends the session. A client in the handshake receives the code of the reason. Further calls do nothing.
func (m *Machine) Close(now time.Duration, why Reason, fx *Effects) {
	if m.state == StateClosed {
		return
	}
	if m.native != nil {
		m.sayClose(why, fx)
	} else if code := why.Code(); code != 0 && m.state != StateOpen {
		fx.Out = append(fx.Out, code.Byte())
	}
	fx.Close = why
	m.dropBody()
	m.transition(now, StateClosed)
}

// transition changes the state. No other function does. It also sets the timer of the new state.
func (m *Machine) transition(now time.Duration, to State) {
	if to != StateClosed && !slices.Contains(allowed[m.state], to) {
		panic(fmt.Sprintf("session: transition from %v to %v", m.state, to))
	}
	from := m.state
	m.state, m.have = to, 0
	switch to {
	case StateAuth:
		m.deadline = now + cmp.Or(m.cfg.AuthTimeout, DefaultAuthTimeout)
	case StateCredentials, StateLogin:
		// StateAuth has set one limit for the whole authentication.
	case StateConnect, StateName, StateOpen, StateClosed:
		m.deadline = 0
	default:
		panic(fmt.Sprintf("session: transition from %v to %v", from, to))
	}
}

// CheckInvariants checks what must hold between inputs.
func (m *Machine) CheckInvariants() error {
	timed := m.state == StateConnect || m.state == StateAuth || m.state == StateCredentials || m.state == StateLogin
	switch {
	case int(m.have) > len(m.small):
		return fmt.Errorf("session: collected %d bytes of %d", m.have, len(m.small))
	case m.body != nil && (m.state == StateClosed || m.native == nil && m.state != StateOpen):
		return fmt.Errorf("session: a message body in state %v", m.state)
	case m.body != nil && m.native == nil && (m.have != frame.HeaderSize || len(m.body.Bytes) >= m.size || m.size > frame.MaxBody):
		return fmt.Errorf("session: %d of %d bytes of a body behind %d of a header", len(m.body.Bytes), m.size, m.have)
	case timed != (m.deadline != 0) && (m.native == nil || m.state != StateOpen):
		return fmt.Errorf("session: deadline %v in state %v", m.deadline, m.state)
	case m.state == StateOpen && m.info.Private == "":
		return fmt.Errorf("session: open without a name")
	}
	if m.native != nil {
		return m.checkNative()
	}
	return nil
}

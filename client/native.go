// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"evensong/internal/proto/frame"
)

// scheme begins addresses that select the Evensong protocol.
const scheme = "evensong://"

// ErrUnsupported means that a request needs the Evensong protocol. Dial an address that begins with "evensong://".
// Test for it with errors.Is.
var ErrUnsupported = errors.ErrUnsupported

const (
	// defaultPing is the requested interval of signs of life.
	defaultPing = 10 * time.Second
	// silentIntervals is the number of intervals without a byte after which the daemon counts as lost
	// (evensong-protocol 3.1).
	silentIntervals = 3
	// maxNativeHandshake is the maximum size of a daemon's handshake. Its welcome lists all other daemons.
	maxNativeHandshake = 1 << 20
)

// nativeSession is the additional state of a session in the Evensong protocol.
type nativeSession struct {
	welcome frame.NativeWelcomeInfo
	ping    time.Duration // interval in force; zero: none

	processErr error // see dataConn.ProcessError

	stream   uint16 // of the last message in pieces; under the lock of the outbox
	sentSize uint64 // accepted bytes of the outbox when beat ran last; only beat uses it

	mu      sync.Mutex
	daemons []Peer
	asked   map[uint32]chan answer // requests that wait
	last    uint32                 // request number
	err     error                  // set at the end of the session; all later requests fail with it
}

// answer is the daemon's answer to a request.
type answer struct {
	value any
	err   error
}

// Peer is another daemon, with the addresses at which it accepts clients.
type Peer struct {
	Name      string
	Addresses []string // each as "host:port"; put "evensong://" in front and pass it to Dial
}

// Session holds what the daemon reported about a session in the Evensong protocol.
type Session struct {
	Daemon  string // the daemon's name
	Program string // the daemon's program and version
	Cluster string // the name of its cluster
	Number  uint64 // the session's number, which the daemon never uses again
	// ShortName is the name of this session for members that use the Spread protocol. It equals the private group if
	// that fits their limits.
	ShortName  string
	MaxMessage int           // maximum size of a message's data, in bytes
	MaxGroups  int           // maximum number of destinations of a message
	Ping       time.Duration // interval of pings; zero means no pings
	// LargeUpdates says that the daemon accepts updates of replicated data above 1 MiB.
	LargeUpdates bool
}

// Session returns the daemon's description of itself and of the session's limits. In the Spread protocol, ok is false.
func (c *Conn) Session() (s Session, ok bool) {
	if c.native == nil {
		return Session{}, false
	}
	w := &c.native.welcome
	return Session{Daemon: w.Daemon, Program: w.Program, Cluster: w.Cluster, Number: w.Session, ShortName: w.Short,
		MaxMessage: int(w.MessageLimit), MaxGroups: int(w.GroupsLimit), Ping: c.native.ping,
		LargeUpdates: slices.Contains(w.Capabilities, frame.NativeCapLarge)}, true
}

// Peers returns the other daemons that this client could use. The event [*Peers] reports changes. The list is empty
// in the Spread protocol.
func (c *Conn) Peers() []Peer {
	if c.native == nil {
		return nil
	}
	c.native.mu.Lock()
	defer c.native.mu.Unlock()
	return slices.Clone(c.native.daemons)
}

func peers(list []frame.NativeDaemon) []Peer {
	var out []Peer
	for _, d := range list {
		out = append(out, Peer{d.Name, d.Addresses})
	}
	return out
}

// nativeHandshake is the handshake of evensong-protocol 2.
type nativeHandshake struct {
	nc      net.Conn
	pending []byte
	parts   frame.NativeAssembly
}

// dialNative completes Dial in the Evensong protocol.
func dialNative(nc net.Conn, o options) (*Conn, error) {
	h := nativeHandshake{nc: nc, parts: frame.NativeAssembly{Limit: maxNativeHandshake}}
	hello := frame.NativeHello{Membership: o.membership, PingMillis: uint32(o.ping.Milliseconds()), User: o.name, Program: "evensong client for Go",
		Capabilities: []string{frame.NativeCapEvict, frame.NativeCapQuery, frame.NativeCapReceipt}}
	hello.ChecksCluster = o.roams || o.data != nil // a Roamer and package replicated check it
	hello.ChecksData = o.data != nil
	hello.WantsRing = o.primary
	if o.primary {
		hello.Capabilities = append(hello.Capabilities, frame.NativeCapPrimary)
	}
	if o.data != nil {
		hello.Capabilities = append(hello.Capabilities, frame.NativeCapData)
	}
	unsent := hello.Append(nil)
	var processErr error
	if o.passProcess {
		var n int
		n, processErr = writeWithProcess(h.nc, unsent[:1])
		unsent = unsent[n:]
	}
	if _, err := h.nc.Write(unsent); err != nil {
		return nil, &Error{Code: ErrLost, Detail: "handshake", Err: err}
	}
	body, err := h.expect(frame.NativeMethods)
	if err != nil {
		return nil, err
	}
	offered, fault := frame.ParseNativeMethods(body)
	if fault != frame.NativeFine {
		return nil, nativeIllegal(frame.NativeMethods, fault)
	}
	if err := h.authenticate(o.auth, offered); err != nil {
		return nil, err
	}
	if body, err = h.expect(frame.NativeWelcome); err != nil {
		return nil, err
	}
	s := &nativeSession{asked: map[uint32]chan answer{}, processErr: processErr}
	if s.welcome, fault = frame.ParseNativeWelcome(body); fault != frame.NativeFine {
		return nil, nativeIllegal(frame.NativeWelcome, fault)
	}
	if o.data != nil && !slices.Contains(s.welcome.Capabilities, frame.NativeCapLarge) {
		return nil, &Error{Code: ErrVersion, Reason: "older-daemon", Detail: fmt.Sprintf("the daemon %s is older than "+
			"0.8.0, which this client needs for replicated data; upgrade the daemons", s.welcome.Daemon)}
	}
	s.ping = time.Duration(s.welcome.PingMillis) * time.Millisecond
	s.daemons = peers(s.welcome.Daemons)
	return newConn(nc, o, s.welcome.Private, Version(frame.Ours), h.pending, s), nil
}

// authenticate selects the methods and sends their credentials.
func (h *nativeHandshake) authenticate(methods []Auth, offered []frame.NativeMethod) error {
	var names, all []string
	wants := map[string]bool{}
	for _, m := range offered {
		all = append(all, m.Name)
		wants[m.Name] = m.Credentials
	}
	methods = preferLong(methods, all)
	for _, m := range methods {
		if !slices.Contains(all, m.Name) {
			return notOffered(m.Name, all, fmt.Sprintf("%q", all))
		}
		names = append(names, m.Name)
	}
	out := frame.AppendNativeChoice(nil, names...)
	for _, m := range methods {
		if !wants[m.Name] {
			continue
		}
		credentials, err := m.credentials()
		if err != nil {
			return &Error{Code: ErrAuth, Detail: "method " + m.Name, Err: err}
		}
		out = frame.AppendNativeCredentials(out, m.Name, credentials)
	}
	if _, err := h.nc.Write(out); err != nil {
		return &Error{Code: ErrLost, Detail: "handshake", Err: err}
	}
	return nil
}

// credentials returns the bytes that a method sends in the Spread protocol. In the Evensong protocol the daemon
// answers once for all methods.
func (a Auth) credentials() ([]byte, error) {
	if a.Exchange == nil {
		return nil, errors.New("the daemon requires credentials, but this method has none")
	}
	var s scripted
	if err := a.Exchange(&s); err != nil {
		return nil, err
	}
	if len(s.said) == 0 || len(s.said) > frame.MaxCredentials {
		return nil, fmt.Errorf("the credentials have %d bytes; use 1 to %d", len(s.said), frame.MaxCredentials)
	}
	return s.said, nil
}

// scripted records credentials. It answers every read as a daemon that accepts them.
type scripted struct{ said []byte }

func (s *scripted) Write(p []byte) (int, error) { s.said = append(s.said, p...); return len(p), nil }

func (s *scripted) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	p[0] = 1
	return 1, nil
}

// expect reads until a frame of the given type is complete. A CLOSE frame is a refusal.
func (h *nativeHandshake) expect(want frame.NativeType) ([]byte, error) {
	for {
		t, body, n, err := h.frame()
		h.pending = h.pending[n:]
		switch {
		case err != nil:
			return nil, err
		case t == want:
			return body, nil
		case t == frame.NativeClose:
			return nil, refusal(body)
		case t != 0:
			return nil, nativeIllegal(t, frame.NativeFaultType)
		case n > 0: // a piece of a body
			continue
		}
		buf := make([]byte, 64<<10)
		n, err = h.nc.Read(buf)
		h.pending = append(h.pending, buf[:n]...)
		switch {
		case n > 0:
		case isEnd(err):
			return nil, otherProtocol(ErrLost, "the daemon closed the connection during the handshake", err)
		case err != nil:
			return nil, &Error{Code: ErrLost, Detail: "handshake", Err: err}
		}
	}
}

// otherProtocol returns the error for a server that may speak only the Spread protocol.
func otherProtocol(code Code, what string, cause error) *Error {
	detail := what + "; for a Spread daemon, dial without evensong://"
	return &Error{Code: code, Reason: "other-protocol", Detail: detail, Err: cause}
}

// frame parses the frame at the start of pending. n is zero if the frame is incomplete. t is zero if more frames of
// the same body follow.
func (h *nativeHandshake) frame() (t frame.NativeType, body []byte, n int, err error) {
	b := h.pending
	if len(b) > 0 && b[0] >= 0x80 && len(b) < frame.NativeHeaderSize {
		// A daemon that refuses before it knows the protocol sends one byte, as in the Spread protocol.
		return 0, nil, 0, refusedWith(Code(b[0]))
	}
	if len(b) < frame.NativeHeaderSize {
		return 0, nil, 0, nil
	}
	head, fault := frame.ParseNativeHeader(b)
	if fault != frame.NativeFine || !head.Type.FromDaemon() {
		return 0, nil, 0, otherProtocol(ErrIllegalMessage, "the server does not speak the Evensong protocol", nil)
	}
	if n = frame.NativeHeaderSize + head.Length; len(b) < n {
		return 0, nil, 0, nil
	}
	t, body, done, fault := h.parts.Add(head, b[frame.NativeHeaderSize:n])
	if fault != frame.NativeFine {
		return 0, nil, 0, nativeIllegal(head.Type, fault)
	}
	if !done {
		t = 0
	}
	return t, body, n, nil
}

// refusal converts a CLOSE frame of the handshake to an error.
func refusal(body []byte) error {
	c, fault := frame.ParseNativeClose(body)
	if fault != frame.NativeFine {
		return nativeIllegal(frame.NativeClose, fault)
	}
	e := refusedWith(Code(c.Code))
	e.Reason = c.Reason
	if c.Sentence != c.Code.Text() { // do not repeat the text of the code
		e.Detail = c.Sentence
	}
	return e
}

func nativeIllegal(t frame.NativeType, fault frame.NativeFault) error {
	return &Error{Op: "receive", Code: ErrIllegalMessage, Detail: fmt.Sprintf("%v: %v", t, fault)}
}

// beat sends a ping if the client has sent nothing for half an interval, or runs the watchdog. It ends with the writer.
func (c *Conn) beat() {
	defer close(c.beatDone)
	if c.opts.watchdog != nil {
		c.opts.watchdog.run(c)
		return
	}
	if c.native == nil || c.native.ping == 0 {
		return
	}
	tick := time.Tick(c.native.ping / 2)
	for {
		select {
		case <-c.writerDone:
			return
		case <-tick:
		}
		c.native.sentSize = c.out.hurry(func(buf []byte, accepted uint64) []byte {
			if accepted != c.native.sentSize {
				return buf
			}
			return frame.AppendNativePing(buf, [8]byte{})
		})
	}
}

// ask sends a request and waits for its answer. encode writes the request with its number.
func ask[T any](ctx context.Context, c *Conn, op string, size int, encode func(buf []byte, number uint32) []byte) (T, error) {
	var none T
	if c.native == nil {
		return none, &Error{Op: op, Detail: "the session uses the Spread protocol; dial an address that begins with " + scheme, Err: ErrUnsupported}
	}
	number, ch, err := c.native.register()
	if err != nil {
		return none, wrap(op, err)
	}
	defer c.native.forget(number)
	buf, err := c.out.begin(ctx, size)
	if err != nil {
		return none, wrap(op, err)
	}
	c.out.commit(encode(buf, number))
	select {
	case a := <-ch:
		if a.err != nil {
			return none, wrap(op, a.err)
		}
		v, ok := a.value.(T)
		if !ok {
			return none, &Error{Op: op, Code: ErrIllegalMessage, Detail: fmt.Sprintf("the daemon answered with %T", a.value)}
		}
		return v, nil
	case <-ctx.Done():
		return none, wrap(op, ctx.Err())
	}
}

// register returns a request number that no waiting request uses. Zero is reserved for requests without an answer.
func (s *nativeSession) register() (uint32, chan answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return 0, nil, s.err
	}
	for s.last++; s.last == 0 || s.asked[s.last] != nil; s.last++ {
	}
	ch := make(chan answer, 1)
	s.asked[s.last] = ch
	return s.last, ch, nil
}

func (s *nativeSession) forget(number uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.asked, number)
}

// answer passes a to the caller that waits for the request. It reports whether there is one.
func (s *nativeSession) answer(number uint32, a answer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ch := s.asked[number]
	if ch == nil {
		return false
	}
	delete(s.asked, number)
	ch <- a
	return true
}

// end fails all waiting and all later requests.
func (s *nativeSession) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = cmp.Or(s.err, err)
	for n, ch := range s.asked {
		delete(s.asked, n)
		ch <- answer{err: s.err}
	}
}

// nextStream returns the number of the next message that travels in pieces. The caller holds the lock of the outbox.
func (s *nativeSession) nextStream() uint16 {
	if s.stream++; s.stream == 0 {
		s.stream = 1
	}
	return s.stream
}

// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"
	"strings"
	"unicode/utf8"
)

// NativeMagic is the start of the first message in the Evensong protocol.
const NativeMagic = "EVS"

// Sizes of the hello.
const (
	NativeHelloHeader = 8 // magic 3, version 1, length of the body 4
	MaxNativeHello    = 8192
)

// NativeHello is the first message of a client (evensong-protocol 2.1). Texts are copies.
//
//	 0     3         4        8
//	+-----+---------+--------+----------------------------------------------+
//	| EVS | version | length | body                                         |
//	+-----+---------+--------+----------------------------------------------+
//
//	body: flags 1 · number of capabilities 1 · zero 2 · ping interval 4
//	      user (length 1, bytes) · program (length 1, bytes) · capabilities (length 1, bytes each)
type NativeHello struct {
	Membership   bool     // requests views, signals and self-leaves
	PingMillis   uint32   // requested interval of pings in milliseconds; zero: none
	User         string   // user part of the private name; if it is empty, the daemon chooses one
	Program      string   // name of the client's program, for logs
	Capabilities []string // capabilities that the client needs

	// ChecksCluster says that the client compares the cluster's name at each address that it learns.
	ChecksCluster bool
	// ChecksData asks for NativeDataIDs in each DATA frame.
	ChecksData bool
	// WantsRing asks for the ring in each PRIMARY frame.
	WantsRing bool
}

// These texts end the program's name, in this order, if WantsRing, ChecksData and ChecksCluster are set. They are no
// flags or capabilities, because daemons refuse unknown ones.
const (
	wantsRing     = " +ring"
	checksData    = " +ids"
	checksCluster = " +cluster"
)

const nativeMembership = 1

// ParseNativeHello reads a hello from the start of b. n is its size, or zero if it is incomplete. ParseNativeHello
// returns a fault as soon as the bytes have one.
func ParseNativeHello(b []byte) (h NativeHello, n int, fault NativeFault) {
	if k := min(len(b), len(NativeMagic)); string(b[:k]) != NativeMagic[:k] {
		return h, 0, NativeFaultMagic
	}
	if len(b) > len(NativeMagic) && b[len(NativeMagic)] != NativeVersion {
		return h, 0, NativeFaultVersion
	}
	if len(b) < NativeHelloHeader {
		return h, 0, NativeFine
	}
	length := binary.LittleEndian.Uint32(b[4:])
	if length > MaxNativeHello-NativeHelloHeader {
		return h, 0, NativeFaultLength
	}
	n = NativeHelloHeader + int(length)
	if len(b) < n {
		return h, 0, NativeFine
	}
	r := reader{b: b[NativeHelloHeader:n]}
	flags, count := r.u8(), r.u8()
	r.zero(2)
	ping := r.u32()
	user, program := r.text(), r.text()
	caps := r.names(int(count))
	if flags&^nativeMembership != 0 {
		r.bad(NativeFaultFlags)
	}
	if fault = r.end(); fault != NativeFine {
		return h, 0, fault
	}
	for c := range caps.All() {
		if len(c) == 0 || !utf8.Valid(c) {
			return h, 0, NativeFaultText
		}
	}
	h = NativeHello{Membership: flags&nativeMembership != 0, PingMillis: ping, User: string(user), Capabilities: caps.Strings()}
	h.Program, h.ChecksCluster = strings.CutSuffix(string(program), checksCluster)
	h.Program, h.ChecksData = strings.CutSuffix(h.Program, checksData)
	h.Program, h.WantsRing = strings.CutSuffix(h.Program, wantsRing)
	return h, n, NativeFine
}

// Append writes the hello. Texts have at most 255 bytes. There are at most 30 capabilities.
func (h *NativeHello) Append(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, NativeMagic...)
	dst = append(dst, NativeVersion, 0, 0, 0, 0)
	flags := byte(0)
	if h.Membership {
		flags = nativeMembership
	}
	dst = append(dst, flags, byte(len(h.Capabilities)), 0, 0)
	dst = binary.LittleEndian.AppendUint32(dst, h.PingMillis)
	program := h.Program
	if h.WantsRing {
		program += wantsRing
	}
	if h.ChecksData {
		program += checksData
	}
	if h.ChecksCluster {
		program += checksCluster
	}
	dst = appendText(appendText(dst, h.User), program)
	for _, c := range h.Capabilities {
		dst = appendText(dst, c)
	}
	binary.LittleEndian.PutUint32(dst[at+4:], uint32(len(dst)-at-NativeHelloHeader))
	return dst
}

// NativeMethod is an authentication method that a daemon offers.
type NativeMethod struct {
	Name        string
	Credentials bool // a client that chooses it must send credentials
	Required    bool // runs even if the client does not choose it
}

// AppendNativeMethods writes the METHODS frame.
//
//	count 1 · per method: flags 1 (1 credentials, 2 required) · name (length 1, bytes)
func AppendNativeMethods(dst []byte, methods []NativeMethod) []byte {
	at := len(dst)
	dst = append(beginNative(dst, NativeMethods), byte(len(methods)))
	for _, m := range methods {
		flags := byte(0)
		if m.Credentials {
			flags |= 1
		}
		if m.Required {
			flags |= 2
		}
		dst = appendText(append(dst, flags), m.Name)
	}
	return endNative(dst, at, 0)
}

// ParseNativeMethods reads the body of a METHODS frame.
func ParseNativeMethods(body []byte) (methods []NativeMethod, fault NativeFault) {
	r := reader{b: body}
	for range r.u8() {
		flags, name := r.u8(), r.name()
		if r.fault != NativeFine {
			break
		}
		if flags&^3 != 0 {
			r.bad(NativeFaultFlags)
		}
		methods = append(methods, NativeMethod{string(name), flags&1 != 0, flags&2 != 0})
	}
	return methods, r.end()
}

// AppendNativeChoice writes the CHOICE frame: the methods to run, in order.
//
//	count 1 · names (length 1, bytes each)
func AppendNativeChoice(dst []byte, methods ...string) []byte {
	at := len(dst)
	dst = append(beginNative(dst, NativeChoice), byte(len(methods)))
	for _, m := range methods {
		dst = appendText(dst, m)
	}
	return endNative(dst, at, 0)
}

// ParseNativeChoice reads the body of a CHOICE frame. The names alias it.
func ParseNativeChoice(body []byte) (methods NativeNames, fault NativeFault) {
	r := reader{b: body}
	methods = r.names(int(r.u8()))
	return methods, r.end()
}

// AppendNativeCredentials writes the CREDENTIALS frame for the current method: its name and up to MaxCredentials bytes
// of credentials.
//
//	method (length 1, bytes) · credentials, to the end
func AppendNativeCredentials(dst []byte, method string, credentials []byte) []byte {
	at := len(dst)
	dst = append(appendText(beginNative(dst, NativeCredentials), method), credentials...)
	return endNative(dst, at, 0)
}

// ParseNativeCredentials reads the body of a CREDENTIALS frame. The results alias it.
func ParseNativeCredentials(body []byte) (method, credentials []byte, fault NativeFault) {
	r := reader{b: body}
	method, credentials = r.name(), r.rest()
	if len(credentials) > MaxCredentials {
		r.bad(NativeFaultTooLong)
	}
	return method, credentials, r.end()
}

// NativeDaemon has the addresses of another daemon for clients, for fail-over.
type NativeDaemon struct {
	Name      string
	Addresses []string // "host:port"
}

func appendDaemons(dst []byte, daemons []NativeDaemon) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, uint16(len(daemons)))
	for _, d := range daemons {
		dst = append(appendText(dst, d.Name), byte(len(d.Addresses)))
		for _, a := range d.Addresses {
			dst = appendText(dst, a)
		}
	}
	return dst
}

func (r *reader) daemons() (list []NativeDaemon) {
	for range r.u16() {
		name := r.name()
		addrs := r.names(int(r.u8()))
		if r.fault != NativeFine {
			return nil
		}
		list = append(list, NativeDaemon{string(name), addrs.Strings()})
	}
	return list
}

// NativeWelcomeInfo describes the session and the daemon to an accepted client (evensong-protocol 2.4). Texts are
// copies.
//
//	version 1 · number of capabilities 1 · zero 2
//	ping interval 4 · message limit 4 · groups limit 4 · session 8
//	private name · short name · daemon · program · cluster · capabilities  (length 1, bytes each)
//	number of daemons 2 · per daemon: name · number of addresses 1 · addresses  (length 1, bytes each)
type NativeWelcomeInfo struct {
	Version      uint8
	PingMillis   uint32 // interval of pings in force, milliseconds; zero: none
	MessageLimit uint32 // maximum size of a message's data, in bytes
	GroupsLimit  uint32 // maximum number of destinations of a message
	Session      uint64 // number of the session at this daemon
	Private      string // private name
	Short        string // the name for clients of the Spread protocol; equal to Private if that fits their limits
	Daemon       string
	Program      string // the daemon's program and version
	Cluster      string
	Capabilities []string
	Daemons      []NativeDaemon // other daemons that accept clients
}

// AppendNativeWelcome writes the WELCOME frame.
func AppendNativeWelcome(dst []byte, w *NativeWelcomeInfo) []byte {
	at := len(dst)
	dst = append(beginNative(dst, NativeWelcome), w.Version, byte(len(w.Capabilities)), 0, 0)
	le := binary.LittleEndian
	dst = le.AppendUint32(dst, w.PingMillis)
	dst = le.AppendUint32(dst, w.MessageLimit)
	dst = le.AppendUint32(dst, w.GroupsLimit)
	dst = le.AppendUint64(dst, w.Session)
	for _, s := range [...]string{w.Private, w.Short, w.Daemon, w.Program, w.Cluster} {
		dst = appendText(dst, s)
	}
	for _, c := range w.Capabilities {
		dst = appendText(dst, c)
	}
	return endNative(appendDaemons(dst, w.Daemons), at, 1)
}

// ParseNativeWelcome reads the body of a WELCOME frame.
func ParseNativeWelcome(body []byte) (w NativeWelcomeInfo, fault NativeFault) {
	r := reader{b: body}
	version, count := r.u8(), r.u8()
	r.zero(2)
	w = NativeWelcomeInfo{
		Version: version, PingMillis: r.u32(), MessageLimit: r.u32(), GroupsLimit: r.u32(), Session: r.u64(),
		Private: string(r.name()), Short: string(r.name()), Daemon: string(r.name()), Program: string(r.bytes()), Cluster: string(r.bytes()),
	}
	w.Capabilities = r.names(int(count)).Strings()
	w.Daemons = r.daemons()
	return w, r.end()
}

// AppendNativeDaemons writes the DAEMONS frame, which replaces the list of the welcome.
func AppendNativeDaemons(dst []byte, daemons []NativeDaemon) []byte {
	at := len(dst)
	return endNative(appendDaemons(beginNative(dst, NativeDaemons), daemons), at, 1)
}

// ParseNativeDaemons reads the body of a DAEMONS frame.
func ParseNativeDaemons(body []byte) (list []NativeDaemon, fault NativeFault) {
	r := reader{b: body}
	list = r.daemons()
	return list, r.end()
}

// NativeCloseInfo is the reason why a connection ends (evensong-protocol 2.5). Texts are copies.
//
//	code 1 (signed) · zero 1 · reason (length 1, bytes) · sentence, to the end
type NativeCloseInfo struct {
	Code     Code   // the nearest code of the Spread protocol
	Reason   string // a fixed word for programs to compare, such as "slow-bytes"
	Sentence string // for users
}

// AppendNativeClose writes the CLOSE frame. It cuts a sentence at 2000 bytes.
func AppendNativeClose(dst []byte, c *NativeCloseInfo) []byte {
	at := len(dst)
	dst = appendText(append(beginNative(dst, NativeClose), c.Code.Byte(), 0), c.Reason)
	return endNative(append(dst, cutText(c.Sentence)...), at, 0)
}

// maxSentence is the maximum length of sentences for users, in bytes.
const maxSentence = 2000

// cutText cuts a sentence between characters.
func cutText(s string) string {
	if len(s) <= maxSentence {
		return s
	}
	n := maxSentence
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// ParseNativeClose reads the body of a CLOSE frame.
func ParseNativeClose(body []byte) (c NativeCloseInfo, fault NativeFault) {
	r := reader{b: body}
	code := Code(r.u8())
	r.zero(1)
	c = NativeCloseInfo{code, string(r.name()), r.sentence()}
	if !utf8.ValidString(c.Reason) {
		r.bad(NativeFaultText)
	}
	return c, r.end()
}

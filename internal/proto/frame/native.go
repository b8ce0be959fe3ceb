// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"
	"strconv"
	"unicode/utf8"
)

// The Evensong protocol, docs/wire/evensong-protocol.md. Its names begin with Native. All integers are little-endian.
//
//	native.go            names, limits, faults; the header of a frame     evensong-protocol 1, 3
//	native_pieces.go     bodies in pieces, in both directions             evensong-protocol 3
//	native_handshake.go  hello, authentication, welcome, close            evensong-protocol 2
//	native_request.go    requests of clients                              evensong-protocol 4
//	native_answer.go     answers of daemons                               evensong-protocol 5
//	native_event.go      events from daemons                              evensong-protocol 6
//	native_data.go       replicated data, in both directions              evensong-protocol 7
//	native_terms.go      short leases, and the release on exit            evensong-protocol 7.6

// Limits of the Evensong protocol.
const (
	// NativeVersion is the version of the protocol in hello and welcome.
	NativeVersion = 1
	// MaxNativeName is the maximum length of group names, private names and daemon names, in bytes.
	MaxNativeName = 255
	// NativeFragment is the maximum size of the body of one frame, in bytes. Longer bodies are sent in pieces.
	NativeFragment = 128 << 10
	// NativeStreams is the maximum number of incomplete bodies in one direction.
	NativeStreams = 8
	// DefaultNativeMessage is the default limit for the data of a message, in bytes. MaxNativeMessage is the largest
	// limit that an operator can configure.
	DefaultNativeMessage = 16 << 20
	MaxNativeMessage     = 64 << 20
	// MaxNativeGroups is the maximum number of destinations of a message.
	MaxNativeGroups = 1000
	// NativeSlack is the maximum size of a body without the data of a message: fixed fields, and a thousand names of
	// 255 bytes.
	NativeSlack = 16 + MaxNativeGroups*(1+MaxNativeName)
	// MaxNativeBody is the maximum size of a body from a daemon, independent of the limit for messages. A view contains
	// all its members.
	MaxNativeBody = 1 << 27
	// MaxCredentials is the maximum size of the credentials for an authentication method, in bytes.
	MaxCredentials = 4096
)

// LegalNativeUser reports whether s can be the user part of a private name in the Evensong protocol: 1 to max bytes of
// UTF-8 without control characters and '#'. It must not begin with '!', which marks the short names of
// evs.ShortPrivate. max is MaxNativeUser.
func LegalNativeUser(s string, max int) bool {
	return len(s) <= max && legalNative(s) && s[0] != '!'
}

// MaxNativeUser returns the maximum length of the user part of a private name at a daemon. The whole name has one byte
// for its length.
func MaxNativeUser(daemon string) int { return MaxNativeName - 2 - len(daemon) }

// LegalNativeGroup reports whether a session can join a group named s in the Evensong protocol: 1 to 255 bytes of UTF-8
// without control characters and '#'.
func LegalNativeGroup[T ~string | ~[]byte](s T) bool {
	return len(s) <= MaxNativeName && legalNative(string(s))
}

func legalNative(s string) bool {
	for _, r := range s {
		if r < ' ' || r == '#' || r >= 0x7f && r < 0xa0 {
			return false
		}
	}
	return s != "" && utf8.ValidString(s)
}

// NativeType is the type of a frame.
type NativeType uint8

// The types. Both sides send those below 16, clients the others below 64, and daemons those from 64 on.
const (
	NativePiece       NativeType = 1  // the next piece of a body
	NativePing        NativeType = 2  // requests a pong with the same eight bytes
	NativePong        NativeType = 3  // answers a ping
	NativeChoice      NativeType = 16 // the chosen authentication methods
	NativeCredentials NativeType = 17 // credentials for a method
	NativeBye         NativeType = 18 // ends the session; the daemon answers with a close
	NativeJoin        NativeType = 19
	NativeLeave       NativeType = 20
	NativeMulticast   NativeType = 21
	NativeEvict       NativeType = 22
	NativeListGroups  NativeType = 23
	NativeListMembers NativeType = 24
	NativeUpdate      NativeType = 25 // changes replicated data
	NativeRead        NativeType = 26 // asks when the client's copies are as new as this request
	NativeOpen        NativeType = 27 // requests a copy of an object
	NativeMore        NativeType = 28 // requests the next part of a copy
	NativeDrop        NativeType = 29 // ends a copy
	NativeKeep        NativeType = 30 // asks how long the client's session stays valid
	NativeSlots       NativeType = 31 // requests the secret for the slots of a space
	NativeTerms       NativeType = 32 // asks for a short lease, or for the end of the session with the process
	NativeMethods     NativeType = 64 // the offered authentication methods
	NativeWelcome     NativeType = 65 // the session is accepted
	NativeClose       NativeType = 66 // the reason why the connection ends, also in the handshake
	NativeAck         NativeType = 67 // a join, leave or evict took effect at this place in the order
	NativeReceipt     NativeType = 68 // this daemon has delivered a message
	NativeReject      NativeType = 69 // the daemon refused a request; the session continues
	NativeGroups      NativeType = 70 // answer to NativeListGroups
	NativeMembers     NativeType = 71 // answer to NativeListMembers
	NativeMessage     NativeType = 72
	NativeView        NativeType = 73
	NativeTransition  NativeType = 74
	NativeSelfLeave   NativeType = 75
	NativeDaemons     NativeType = 76 // addresses of other daemons for clients
	NativePrimary     NativeType = 77 // whether the following frames belong to a primary configuration
	NativeData        NativeType = 78 // state of the replicated data
	NativeAnswer      NativeType = 79 // answer to NativeUpdate
	NativeReady       NativeType = 80 // answer to NativeRead
	NativeCopy        NativeType = 81 // part of a copy
	NativeChange      NativeType = 82 // change of an object that the client has opened
	NativeKept        NativeType = 83 // answer to NativeKeep
	NativeSecret      NativeType = 84 // answer to NativeSlots; a later one replaces it
	NativeGrant       NativeType = 85 // answer to NativeTerms; a later one replaces it
)

var nativeTypeNames = map[NativeType]string{
	NativePiece: "PIECE", NativePing: "PING", NativePong: "PONG", NativeChoice: "CHOICE", NativeCredentials: "CREDENTIALS", NativeBye: "BYE",
	NativeJoin: "JOIN", NativeLeave: "LEAVE", NativeMulticast: "MULTICAST", NativeEvict: "EVICT", NativeListGroups: "LIST_GROUPS",
	NativeListMembers: "LIST_MEMBERS", NativeMethods: "METHODS", NativeWelcome: "WELCOME", NativeClose: "CLOSE", NativeAck: "ACK",
	NativeReceipt: "RECEIPT", NativeReject: "REJECT", NativeGroups: "GROUPS", NativeMembers: "MEMBERS", NativeMessage: "MESSAGE",
	NativeView: "VIEW", NativeTransition: "TRANSITION", NativeSelfLeave: "SELF_LEAVE", NativeDaemons: "DAEMONS",
	NativePrimary: "PRIMARY", NativeUpdate: "UPDATE", NativeRead: "READ", NativeOpen: "OPEN", NativeMore: "MORE", NativeDrop: "DROP",
	NativeData: "DATA", NativeAnswer: "ANSWER", NativeReady: "READY", NativeCopy: "COPY", NativeChange: "CHANGE",
	NativeKeep: "KEEP", NativeKept: "KEPT", NativeSlots: "SLOTS", NativeSecret: "SECRET",
	NativeTerms: "TERMS", NativeGrant: "GRANT",
}

// String returns the name in the document, such as "SELF_LEAVE".
func (t NativeType) String() string {
	if s, ok := nativeTypeNames[t]; ok {
		return s
	}
	return "type " + strconv.Itoa(int(t))
}

// FromClient reports whether clients may send frames of this type.
func (t NativeType) FromClient() bool {
	return (t >= NativePiece && t <= NativePong) || (t >= NativeChoice && t <= NativeTerms)
}

// FromDaemon reports whether daemons may send frames of this type.
func (t NativeType) FromDaemon() bool {
	return (t >= NativePiece && t <= NativePong) || (t >= NativeMethods && t <= NativeGrant)
}

// NativeFault is a violation of the Evensong protocol. Zero means none.
type NativeFault uint8

// The faults.
const (
	NativeFine NativeFault = iota
	NativeFaultMagic
	NativeFaultVersion
	NativeFaultLength
	NativeFaultType
	NativeFaultFlags
	NativeFaultStream
	NativeFaultStreams
	NativeFaultTooLong
	NativeFaultPiece
	NativeFaultShort
	NativeFaultTrailing
	NativeFaultReserved
	NativeFaultText
	NativeFaultCount
	NativeFaultService
	NativeFaultHint
	NativeFaultIndex
	NativeFaultCapability
)

var nativeFaultTexts = [...]string{
	NativeFine:          "nothing wrong",
	NativeFaultMagic:    "the hello does not begin with EVS",
	NativeFaultVersion:  "the protocol version is not 1",
	NativeFaultLength:   "the length is larger than one frame can have",
	NativeFaultType:     "the frame type is unknown, or not allowed here",
	NativeFaultFlags:    "unknown flags are set",
	NativeFaultStream:   "wrong stream number. Use an unused number for a new message in several frames, and keep it for all its frames. Use 0 for a message in one frame",
	NativeFaultStreams:  "more than 8 messages are incomplete",
	NativeFaultTooLong:  "the message is longer than the limit in the daemon's WELCOME frame",
	NativeFaultPiece:    "the parts of a message do not add up to the announced length",
	NativeFaultShort:    "the frame ends inside a field",
	NativeFaultTrailing: "bytes follow the last field",
	NativeFaultReserved: "a reserved field is not zero",
	NativeFaultText:     "a name is empty, or a text is not UTF-8",
	NativeFaultCount:    "the frame has more entries than its type allows",
	NativeFaultService:  "the type field must have exactly one service, and no bits that only daemons can set",
	NativeFaultHint:     "the hint field has bits outside the message type",
	NativeFaultIndex:    "a field has an undefined value",

	NativeFaultCapability: "the frame needs a capability that the hello did not request",
}

// String returns a sentence without a full stop.
func (f NativeFault) String() string { return nativeFaultTexts[f] }

// NativeHeaderSize is the size of the header of a frame.
//
//	 0        4      5       6        8
//	+--------+------+-------+--------+-----------------+
//	| length | type | flags | stream | body (length)   |
//	+--------+------+-------+--------+-----------------+
const NativeHeaderSize = 8

// nativePiecesFollow is the only flag.
const nativePiecesFollow = 1

// NativeHeader is the fixed part of a frame.
type NativeHeader struct {
	Length int // bytes of the body in this frame, up to NativeFragment
	Type   NativeType
	More   bool   // further pieces follow
	Stream uint16 // number of a body in pieces; zero for a body in one frame
}

// ParseNativeHeader reads and checks the first 8 bytes of b, which must be there.
func ParseNativeHeader(b []byte) (h NativeHeader, fault NativeFault) {
	b = b[:NativeHeaderSize]
	length := binary.LittleEndian.Uint32(b)
	h = NativeHeader{Type: NativeType(b[4]), More: b[5]&nativePiecesFollow != 0, Stream: binary.LittleEndian.Uint16(b[6:])}
	inPieces := h.More || h.Type == NativePiece
	switch {
	case length > NativeFragment:
		return h, NativeFaultLength
	case b[5]&^nativePiecesFollow != 0:
		return h, NativeFaultFlags
	case inPieces != (h.Stream != 0):
		return h, NativeFaultStream
	}
	h.Length = int(length)
	return h, NativeFine
}

// Append writes the header.
func (h *NativeHeader) Append(dst []byte) []byte {
	flags := byte(0)
	if h.More {
		flags = nativePiecesFollow
	}
	dst = binary.LittleEndian.AppendUint32(dst, uint32(h.Length))
	dst = append(dst, byte(h.Type), flags)
	return binary.LittleEndian.AppendUint16(dst, h.Stream)
}

// NativeNames is a list of names or texts as sent: each has its length in one byte before it.
type NativeNames []byte

// All yields the names in order. They alias the list.
func (l NativeNames) All() func(yield func([]byte) bool) {
	return func(yield func([]byte) bool) {
		for rest := l; len(rest) > 0; {
			end := 1 + int(rest[0])
			if !yield(rest[1:end:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

// Len returns the number of names.
func (l NativeNames) Len() (n int) {
	for range l.All() {
		n++
	}
	return n
}

// Strings returns copies of the names.
func (l NativeNames) Strings() []string {
	out := make([]string, 0, l.Len())
	for s := range l.All() {
		out = append(out, string(s))
	}
	return out
}

// reader decodes a body. It keeps the first fault. After a fault it returns zero values.
type reader struct {
	b     []byte
	fault NativeFault
}

func (r *reader) take(n int) []byte {
	if r.fault != NativeFine || len(r.b) < n {
		r.bad(NativeFaultShort)
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *reader) bad(f NativeFault) {
	if r.fault == NativeFine {
		r.fault = f
	}
}

func (r *reader) u8() uint8 {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) u16() uint16 {
	if b := r.take(2); b != nil {
		return binary.LittleEndian.Uint16(b)
	}
	return 0
}

func (r *reader) u32() uint32 {
	if b := r.take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (r *reader) u64() uint64 {
	if b := r.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (r *reader) zero(n int) {
	for _, c := range r.take(n) {
		if c != 0 {
			r.bad(NativeFaultReserved)
		}
	}
}

// text reads a length byte and that many bytes of UTF-8.
func (r *reader) text() []byte {
	b := r.take(int(r.u8()))
	if !utf8.Valid(b) {
		r.bad(NativeFaultText)
	}
	return b
}

// bytes reads a length byte and that many bytes. Names from clients of the Spread protocol can have any bytes.
func (r *reader) bytes() []byte { return r.take(int(r.u8())) }

// name reads a name that is not empty.
func (r *reader) name() []byte {
	b := r.bytes()
	if len(b) == 0 {
		r.bad(NativeFaultText)
	}
	return b
}

// names reads a list of n names, each with its length byte.
func (r *reader) names(n int) NativeNames {
	start := r.b
	for i := 0; i < n && r.fault == NativeFine; i++ {
		r.bytes()
	}
	if r.fault != NativeFine {
		return nil
	}
	k := len(start) - len(r.b)
	return NativeNames(start[:k:k])
}

func (r *reader) rest() []byte {
	if r.fault != NativeFine {
		return nil
	}
	return r.take(len(r.b))
}

// sentence reads the rest as UTF-8.
func (r *reader) sentence() string {
	b := r.rest()
	if !utf8.Valid(b) {
		r.bad(NativeFaultText)
		return ""
	}
	return string(b)
}

// end returns the fault, also if bytes are left.
func (r *reader) end() NativeFault {
	if len(r.b) > 0 {
		r.bad(NativeFaultTrailing)
	}
	return r.fault
}

// appendText appends a length byte and the text, cut at 255 bytes. Callers have checked names, so only long sentences
// are cut.
func appendText[T ~string | ~[]byte](dst []byte, s T) []byte {
	s = s[:min(len(s), MaxNativeName)]
	return append(append(dst, byte(len(s))), s...)
}

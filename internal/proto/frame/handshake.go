// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"bytes"
	"fmt"
	"strings"
)

// Version is the version of a library or daemon. Its bytes are signed on the wire, so 128 and more count as too old
// (client-protocol 2.6).
type Version struct{ Major, Minor, Patch uint8 }

// Ours is the version that our daemon and our client announce.
var Ours = Version{4, 4, 0}

// Versions at which the handshake changes, as numbers (client-protocol 2.1, 2.6).
const (
	versionOldest    = 30100 // older ones are refused
	versionNoPatch   = 31400 // up to this version the connect message has no patch byte
	versionPatchBack = 31500 // from this version on the accept message has one
	versionAuth      = 31600 // from this version on there is an authentication phase
)

// number returns a number for comparing versions.
func (v Version) number() int {
	return int(int8(v.Major))*10000 + int(int8(v.Minor))*100 + int(int8(v.Patch))
}

// TooOld reports whether a daemon refuses clients of this version: those before 3.1.
func (v Version) TooOld() bool { return v.number() < versionOldest }

// HasAuth reports whether clients of this version choose authentication methods.
func (v Version) HasAuth() bool { return v.number() >= versionAuth }

// hasPatchBack reports whether clients of this version expect a patch byte in the accept message.
func (v Version) hasPatchBack() bool { return v.number() >= versionPatchBack }

// String returns the version in the form "4.4.0".
func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Patch) }

// Connect is the first message of a client (client-protocol 2.1).
//
//	0      1      2                     3      4   5
//	+------+------+---------------------+------+---+-----------+
//	| major| minor| patch, if over 3.14 | flags| L | user (L)  |
//	+------+------+---------------------+------+---+-----------+
type Connect struct {
	Version Version
	Flags   byte   // as sent: bit 0 membership, bits 4 to 7 a priority without effect
	User    string // private name; if it is empty, the daemon chooses one
}

// FlagMembership requests membership messages.
const FlagMembership byte = 1

// MaxConnect is the size of the longest connect message.
const MaxConnect = 5 + MaxUserName

// Membership reports whether the client wants membership messages.
func (c *Connect) Membership() bool { return c.Flags&FlagMembership != 0 }

// ParseConnect reads a connect message from the start of b. n is its size, or zero if it is incomplete. code is the
// refusal to send, or zero. The rules are those of client-protocol 2.1, in their order. ParseConnect returns a code as
// soon as the bytes violate a rule. It checks the name when all of it has arrived.
func ParseConnect(b []byte) (c Connect, n int, code Code) {
	if len(b) < 2 {
		return c, 0, 0
	}
	c.Version = Version{Major: b[0], Minor: b[1]}
	n = 2
	if c.Version.number() > versionNoPatch {
		if len(b) < 3 {
			return c, 0, 0
		}
		c.Version.Patch = b[2]
		n = 3
	}
	if c.Version.TooOld() {
		return c, 0, ErrRejectVersion
	}
	if len(b) < n+2 {
		return c, 0, 0
	}
	c.Flags = b[n]
	size := int(b[n+1])
	n += 2
	if size > MaxUserName {
		return c, 0, ErrRejectIllegalName
	}
	if len(b) < n+size {
		return c, 0, 0
	}
	c.User = string(b[n : n+size])
	if size > 0 && !LegalUser(c.User) {
		return c, 0, ErrRejectIllegalName
	}
	return c, n + size, 0
}

// ConnectInName reports whether the incomplete connect message b ends inside the private name. A Spread daemon answers
// REJECT_ILLEGAL_NAME then. It does not answer a message that ends earlier (client-protocol 2.1, rules 4 and 7).
func ConnectInName(b []byte) bool {
	if len(b) < 2 {
		return false
	}
	if v := (Version{Major: b[0], Minor: b[1]}); v.number() > versionNoPatch {
		return len(b) >= 5
	}
	return len(b) >= 4
}

// Append writes the connect message. It cuts the private name at 10 bytes, as client libraries do.
func (c *Connect) Append(dst []byte) []byte {
	dst = append(dst, c.Version.Major, c.Version.Minor)
	if (Version{Major: c.Version.Major, Minor: c.Version.Minor}).number() > versionNoPatch {
		dst = append(dst, c.Version.Patch)
	}
	user := c.User[:min(len(c.User), MaxUserName)]
	dst = append(dst, c.Flags, byte(len(user)))
	return append(dst, user...)
}

// Sizes in the authentication phase (client-protocol 2.2, 2.3). Older C clients accept lists of at most 89 bytes.
const (
	MaxAuthList    = 89
	MaxAuthMethods = 3
	AuthNameSize   = 30
	AuthChoiceSize = MaxAuthMethods * AuthNameSize
)

// Names of the authentication methods that clients of the Spread protocol know.
const (
	AuthNull     = "NULL"
	AuthIP       = "IP"
	AuthPassword = "PWORD"
)

// AuthLongPassword is PWORD with room for long names and passwords. Only Evensong has it.
const AuthLongPassword = "PWORD-LONG"

// AppendAuthList writes the list of allowed methods in the given order: its length, then each name followed by a blank.
// Put NULL first. The list must fit MaxAuthList. The caller must send it in one write (client-protocol 2.2).
func AppendAuthList(dst []byte, methods []string) []byte {
	at := len(dst)
	dst = append(dst, 0)
	for _, m := range methods {
		dst = append(append(dst, m...), ' ')
	}
	dst[at] = byte(len(dst) - at - 1)
	return dst
}

// ParseAuthList reads a daemon's list from the start of b. n is its size, or zero if it is incomplete. If the daemon
// refuses the client, code is its refusal. If no daemon sends such a length, code is ErrConnectionClosed. A refusal
// follows an empty list.
func ParseAuthList(b []byte) (methods []string, n int, code Code) {
	switch {
	case len(b) == 0:
		return nil, 0, 0
	case b[0] >= 0x80:
		return nil, 0, Code(b[0])
	case b[0] > MaxAuthList+1:
		return nil, 0, ErrConnectionClosed
	}
	n = 1 + int(b[0])
	if len(b) < n {
		return nil, 0, 0
	}
	return strings.Fields(string(b[1:n])), n, 0
}

// AppendAuthChoice writes the methods that a client chooses, in 90 bytes. It accepts three methods, but a Spread daemon
// needs an empty third slot (client-protocol 2.3). Names have 1 to 29 bytes.
func AppendAuthChoice(dst []byte, methods ...string) ([]byte, error) {
	if len(methods) == 0 || len(methods) > MaxAuthMethods {
		return dst, fmt.Errorf("choose authentication: %d methods; use 1 to %d: %w", len(methods), MaxAuthMethods, ErrRejectAuth)
	}
	for _, m := range methods {
		if m == "" || len(m) >= AuthNameSize || strings.IndexByte(m, 0) >= 0 {
			return dst, fmt.Errorf("choose authentication: method name %q: %w", m, ErrRejectAuth)
		}
	}
	var slots [AuthChoiceSize]byte
	for i, m := range methods {
		copy(slots[i*AuthNameSize:], m)
	}
	return append(dst, slots[:]...), nil
}

// ParseAuthChoice reads the 90 bytes at the start of b. The list ends at the first empty slot.
func ParseAuthChoice(b []byte) []string {
	var methods []string
	for i := range MaxAuthMethods {
		slot := b[i*AuthNameSize : (i+1)*AuthNameSize]
		if end := bytes.IndexByte(slot, 0); end == 0 {
			break
		} else if end > 0 {
			slot = slot[:end]
		}
		methods = append(methods, string(slot))
	}
	return methods
}

// AppendAccept writes the accept message for a client of the given version: our version and the private name. Clients
// before 3.15.0 receive no patch byte. The caller must send the message in one write (client-protocol 2.4, 2.6).
func AppendAccept(dst []byte, client Version, private string) []byte {
	dst = append(dst, Accept.Byte(), Ours.Major, Ours.Minor)
	if client.hasPatchBack() {
		dst = append(dst, Ours.Patch)
	}
	dst = append(dst, byte(len(private)))
	return append(dst, private...)
}

// ParseAccept reads a daemon's accept message from the start of b. client is the version that the client has sent. n is
// the size of the message, or zero if it is incomplete. If the daemon refuses the client, code is its refusal.
func ParseAccept(b []byte, client Version) (daemon Version, private string, n int, code Code) {
	if len(b) == 0 {
		return daemon, "", 0, 0
	}
	if b[0] != Accept.Byte() {
		// Zero is not a code, but it does not accept the client either.
		if code = Code(b[0]); code == 0 {
			code = ErrConnectionClosed
		}
		return daemon, "", 0, code
	}
	n = 3
	if client.hasPatchBack() {
		n = 4
	}
	if len(b) < n+1 {
		return daemon, "", 0, 0
	}
	daemon = Version{Major: b[1], Minor: b[2]}
	if n == 4 {
		daemon.Patch = b[3]
	}
	size := int(b[n])
	n++
	if size > MaxGroupName {
		return daemon, "", 0, ErrConnectionClosed
	}
	if len(b) < n+size {
		return daemon, "", 0, 0
	}
	return daemon, string(b[n : n+size]), n + size, 0
}

// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"bytes"
	"fmt"
	"iter"
	"strings"
)

// Lengths of names in bytes (client-protocol 3.4).
const (
	NameSize       = 32           // size of a name on the wire, padded with NULs
	MaxGroupName   = NameSize - 1 // without the NUL, which receivers written in Java need
	MaxUserName    = 10           // private name, without the NUL
	MaxDaemonName  = 19
	MaxPrivateName = 1 + MaxUserName + 1 + MaxDaemonName // "#user#daemon": 31
)

// LegalChar reports whether a name may contain c. Legal characters are '$' to '~', so '#' is illegal.
func LegalChar(c byte) bool { return c >= 0x24 && c <= 0x7E }

// legal reports whether s has 1 to max bytes, all of them legal.
func legal[T ~string | ~[]byte](s T, max int) bool {
	if len(s) == 0 || len(s) > max {
		return false
	}
	for i := 0; i < len(s); i++ {
		if !LegalChar(s[i]) {
			return false
		}
	}
	return true
}

// LegalGroup reports whether a session can join a group named s: 1 to 31 legal characters. It is false for private
// groups.
func LegalGroup[T ~string | ~[]byte](s T) bool { return legal(s, MaxGroupName) }

// LegalUser reports whether s is a private name: 1 to 10 legal characters.
func LegalUser[T ~string | ~[]byte](s T) bool { return legal(s, MaxUserName) }

// LegalDaemon reports whether s is a daemon name: 1 to 19 legal characters.
func LegalDaemon[T ~string | ~[]byte](s T) bool { return legal(s, MaxDaemonName) }

// CheckGroup returns an error that describes why a session cannot join a group named s, or nil. It matches
// ErrIllegalGroup.
func CheckGroup(s string) error {
	switch {
	case LegalGroup(s):
		return nil
	case s == "":
		return fmt.Errorf("empty group name: %w", ErrIllegalGroup)
	case len(s) > MaxGroupName:
		return fmt.Errorf("group name %q too long (%d > %d bytes): %w", s, len(s), MaxGroupName, ErrIllegalGroup)
	}
	return fmt.Errorf("group name %q has a character outside '$' to '~': %w", s, ErrIllegalGroup)
}

// PrivateName returns "#user#daemon", the name of a session as member, sender and destination.
func PrivateName(user, daemon string) string { return "#" + user + "#" + daemon }

// SplitPrivate splits "#user#daemon". ok is false unless both parts have a legal length and legal characters
// (client-protocol 4.5, rule 2).
func SplitPrivate[T ~string | ~[]byte](s T) (user, daemon T, ok bool) {
	if len(s) < 4 || s[0] != '#' {
		return user, daemon, false
	}
	for i := 1; i < len(s); i++ {
		if s[i] == '#' {
			user, daemon = s[1:i], s[i+1:]
			return user, daemon, LegalUser(user) && LegalDaemon(daemon)
		}
	}
	return user, daemon, false
}

// Name returns the name in a field: the bytes before the first NUL, or all 32 bytes without a NUL. The bytes after the
// NUL have no meaning (client-protocol 3.4). The result aliases field.
func Name(field []byte) []byte {
	if i := bytes.IndexByte(field[:NameSize], 0); i >= 0 {
		return field[:i]
	}
	return field[:NameSize]
}

var zeros [NameSize]byte

// AppendName appends a name, padded with NULs. It cuts the name at 31 bytes, because some receivers search for a NUL.
func AppendName[T ~string | ~[]byte](dst []byte, name T) []byte {
	if len(name) > MaxGroupName {
		name = name[:MaxGroupName]
	}
	dst = append(dst, name...)
	return append(dst, zeros[:NameSize-len(name)]...)
}

// Groups is a list of names as sent: 32 bytes each. If the length is not a multiple of 32, which is a bug of the
// caller, the rest is ignored.
type Groups []byte

// Len returns the number of names.
func (g Groups) Len() int { return len(g) / NameSize }

// At returns name i without its padding. The result aliases g.
func (g Groups) At(i int) []byte { return Name(g[i*NameSize : (i+1)*NameSize]) }

// All yields the names in order, without their padding.
func (g Groups) All() iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for i := range g.Len() {
			if !yield(i, g.At(i)) {
				return
			}
		}
	}
}

// Strings returns copies of the names. The strings share one allocation.
func (g Groups) Strings() []string {
	all, names := string(g), make([]string, g.Len())
	for i := range names {
		names[i], _, _ = strings.Cut(all[i*NameSize:][:NameSize], "\x00")
	}
	return names
}

// appendGroups copies the names of g to dst and clears the bytes after their NULs. Those bytes can be memory of the
// sender's process, which receivers must not see. appendGroups cuts a name without a NUL at 31 bytes, because some
// receivers search until they find one (client-protocol 7). No session can have a name of 32 bytes, so no destination
// is lost.
func appendGroups(dst []byte, g Groups) []byte {
	for len(g) >= NameSize {
		at := len(dst)
		dst = append(dst, g[:NameSize]...)
		field := dst[at : at+NameSize]
		field[NameSize-1] = 0
		if i := bytes.IndexByte(field, 0); i < NameSize-1 {
			clear(field[i:])
		}
		g = g[NameSize:]
	}
	return dst
}

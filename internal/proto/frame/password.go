// SPDX-License-Identifier: Apache-2.0

package frame

import "bytes"

// The credentials of both methods with passwords are the user and the password, each filled with zero bytes to a fixed
// size (client-protocol 2.3).
const (
	ShortUserBytes     = 32 // in AuthPassword
	ShortPasswordBytes = 8
	LongUserBytes      = 128 // in AuthLongPassword
	LongPasswordBytes  = 72  // bcrypt reads no more
)

func passwordFields(long bool) (userBytes, passwordBytes int) {
	if long {
		return LongUserBytes, LongPasswordBytes
	}
	return ShortUserBytes, ShortPasswordBytes
}

// PasswordCredentials returns the size of the credentials of AuthLongPassword or AuthPassword.
func PasswordCredentials(long bool) int {
	userBytes, passwordBytes := passwordFields(long)
	return userBytes + passwordBytes
}

// EncodePassword returns the credentials. It cuts a user or a password that exceeds its field.
func EncodePassword(user, password string, long bool) []byte {
	userBytes, passwordBytes := passwordFields(long)
	b := make([]byte, userBytes+passwordBytes)
	copy(b[:userBytes], user)
	copy(b[userBytes:], password)
	return b
}

// ParsePassword reads credentials. ok is false if they have the wrong size.
func ParsePassword(b []byte, long bool) (user, password string, ok bool) {
	userBytes, passwordBytes := passwordFields(long)
	if len(b) != userBytes+passwordBytes {
		return "", "", false
	}
	name, _, _ := bytes.Cut(b[:userBytes], []byte{0})
	secret, _, _ := bytes.Cut(b[userBytes:], []byte{0})
	return string(name), string(secret), true
}

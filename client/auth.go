// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"evensong/internal/proto/frame"
)

// Auth is an authentication method. [WithAuth] selects methods for a session.
type Auth struct {
	// Name is the method's name at the daemon: 1 to 29 bytes without blanks. Case matters.
	Name string
	// Exchange authenticates the client over rw. Nil means that the client sends nothing. Exchange must read
	// all bytes that the daemon sends for this method, and no more. It must not keep rw. Reads and writes fail when the
	// context of Dial ends.
	//
	// In the Evensong protocol, Dial sends everything that Exchange writes as the credentials. Each Read returns one
	// byte with the value 1, which means "accepted".
	Exchange func(rw io.ReadWriter) error

	long *Auth // the form for long names and passwords; it replaces this method if the daemon offers it
}

// AuthNull returns the method NULL, which checks nothing. It is the default.
func AuthNull() Auth { return Auth{Name: "NULL"} }

// AuthIP returns the method IP: the daemon checks the client's address.
func AuthIP() Auth { return Auth{Name: "IP"} }

// AuthPassword returns the method PWORD, which sends a user name of 1 to 128 bytes and a password. Both travel in plain
// text: use TLS or a Unix socket. The first 72 bytes of the password count, or 8 if the daemon has an old crypt hash
// for the user. The Spread toolkit has only such hashes, and names of up to 31 bytes.
func AuthPassword(user, password string) Auth {
	a := Auth{Name: frame.AuthPassword, Exchange: passwordExchange(user, password, false)}
	if len(user) >= frame.ShortUserBytes || len(password) > frame.ShortPasswordBytes {
		a.long = &Auth{Name: frame.AuthLongPassword, Exchange: passwordExchange(user, password, true)}
	}
	return a
}

// passwordExchange returns the Exchange of PWORD, or of its long form (client-protocol 2.3).
func passwordExchange(user, password string, long bool) func(io.ReadWriter) error {
	most := frame.ShortUserBytes - 1
	if long {
		most = frame.LongUserBytes
	}
	return func(rw io.ReadWriter) error {
		if user == "" || len(user) > most || strings.ContainsRune(user, 0) {
			return fmt.Errorf("user name %q: use 1 to %d bytes", user, most)
		}
		if _, err := rw.Write(frame.EncodePassword(user, password, long)); err != nil {
			return err
		}
		var answer [1]byte
		if _, err := io.ReadFull(rw, answer[:]); err != nil {
			return err
		}
		if Code(answer[0]) == ErrQuota {
			return loginLater()
		}
		if answer[0] != 1 {
			return errors.New("wrong user or password")
		}
		return nil
	}
}

// preferLong returns the methods, each in its long form if it has one that the daemon offers.
func preferLong(methods []Auth, offered []string) []Auth {
	methods = slices.Clone(methods)
	for i, m := range methods {
		if m.long != nil && slices.Contains(offered, m.long.Name) {
			methods[i] = *m.long
		}
	}
	return methods
}

// maxAuthName is the longest name that a slot of the choice block holds with its terminator.
const maxAuthName = 29

func (a Auth) check() error {
	if a.Name == "" || len(a.Name) > maxAuthName || strings.ContainsAny(a.Name, " \x00") {
		return &Error{Code: ErrAuth, Detail: fmt.Sprintf("authentication method %q: use a name of 1 to %d bytes without blanks", a.Name, maxAuthName)}
	}
	return nil
}

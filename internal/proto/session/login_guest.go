// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net/netip"
	"slices"

	"evensong/internal/proto/frame"
)

// A guest login has the password of a user that the daemon's settings do not know: a user of etcd's store. It proves
// nothing to the methods and the access rules. It counts as the method NULL, so only a daemon with NULL accepts it.
// Without rules, it opens only Config.GuestSpace to a client that is not trusted.

// guestMethod returns the index of the method that a guest login counts as, or -1.
func (c *Config) guestMethod() int {
	if slices.ContainsFunc(c.Methods, func(a AuthMethod) bool { return a.Required && a.CredentialBytes > 0 }) {
		return -1
	}
	return slices.IndexFunc(c.Methods, func(a AuthMethod) bool { return a.Name == frame.AuthNull && !a.Unlisted })
}

// WithGuests returns a configuration that offers the method with passwords, if it can accept guest logins.
func (c Config) WithGuests() *Config {
	isOffered := slices.ContainsFunc(c.Methods, func(a AuthMethod) bool { return a.Name == frame.AuthPassword })
	if !isOffered && c.guestMethod() >= 0 {
		c.Methods = append(slices.Clip(c.Methods), AuthMethod{
			Name: frame.AuthPassword, CredentialBytes: frame.PasswordCredentials(false), Answer: true,
			Check: func(netip.Addr, []byte) bool { return false },
			Hash:  func(string) string { return "" },
		})
	}
	return &c
}

// TakeAsGuest makes the login of an OpLogin a guest login, and reports whether the daemon accepts those.
func (m *Machine) TakeAsGuest() bool {
	if m.state != StateLogin {
		return false
	}
	m.login.isGuest = m.AcceptsGuests()
	return m.login.isGuest
}

// AcceptsGuests reports whether the session's methods permit a guest login.
func (m *Machine) AcceptsGuests() bool { return m.cfg.guestMethod() >= 0 }

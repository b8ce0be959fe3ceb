// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// The store has etcd's users and roles. store_auth_change.go changes them, and store_rights.go applies
// them. Numbers are uvarint, and bytes follow their length.
//
//	auth   enabled 1 · revision · users · roles
//	user   name · hash · no password 1 · roles · for each: name
//	role   name · grants · for each: key · end · read, write 1

const (
	// RootName is the name of the role that has all rights, and of the user that authentication needs.
	RootName = "root"
	// MaxAuthBytes bounds the encoding of all users and roles, so that one update can replace them.
	MaxAuthBytes = MaxStoreValue
	// MaxAuthName bounds the name of a user or a role, in bytes. A token has the name, and must fit into a header.
	MaxAuthName = 1 << 10
)

// Auth has the users and roles of the store. A store never changes its Auth, but replaces it. So any goroutine may
// read it.
type Auth struct {
	Enabled  bool   // clients need a role
	Revision uint64 // counts the changes, from 1
	Users    []User // sorted by name
	Roles    []Role // sorted by name

	enabledAt uint64
}

// EnabledAt returns the version from which authentication has been enabled without a break. Older tokens are invalid.
func (a *Auth) EnabledAt() uint64 { return a.enabledAt }

// A User can log in, and has the rights of its roles.
type User struct {
	Name       string
	Hash       string   // of its password, by bcrypt; empty: no password fits
	NoPassword bool     // it logs in only by the name in a certificate
	Roles      []string // sorted

	since uint64 // the version from which logins with its password are valid
}

// A Role is a list of rights.
type Role struct {
	Name   string
	Grants []Grant // sorted by key

	reads, writes []span // the union of the grants
}

// A Grant is a right to keys.
type Grant struct {
	Keys
	Read, Write bool
}

// noAuth is the Auth of a new store.
var noAuth = &Auth{Revision: 1}

// Auth returns the users and roles. The receiver may be nil.
func (st *Store) Auth() *Auth {
	if st == nil || st.auth == nil {
		return noAuth
	}
	return st.auth
}

// Exists reports whether there are any users or roles.
func (a *Auth) Exists() bool { return len(a.Users)+len(a.Roles) > 0 }

// User returns a user; nil: there is none.
func (a *Auth) User(name string) *User {
	i, found := a.findUser(name)
	if !found {
		return nil
	}
	return &a.Users[i]
}

// Role returns a role; nil: there is none. Users can have the role RootName although it does not exist.
func (a *Auth) Role(name string) *Role {
	i, found := a.findRole(name)
	if !found {
		return nil
	}
	return &a.Roles[i]
}

func (a *Auth) findUser(name string) (int, bool) {
	return slices.BinarySearchFunc(a.Users, name, func(u User, name string) int { return cmp.Compare(u.Name, name) })
}

func (a *Auth) findRole(name string) (int, bool) {
	return slices.BinarySearchFunc(a.Roles, name, func(r Role, name string) int { return cmp.Compare(r.Name, name) })
}

// Has reports whether the user has a role. The receiver may be nil.
func (u *User) Has(role string) bool {
	if u == nil {
		return false
	}
	_, found := slices.BinarySearch(u.Roles, role)
	return found
}

// Login returns the caller that the user's password proves. It lapses with the password.
func (u *User) Login() update.Caller { return update.Caller{User: u.Name, Since: u.since} }

// isValid reports whether the grant has a right and at least one key.
func (g *Grant) isValid() bool {
	from, end := g.Bounds()
	hasKeys := len(from) > 0 && (end == nil || bytes.Compare(from, end) < 0)
	return hasKeys && (g.Read || g.Write)
}

func isAuthName(name string) bool { return name != "" && len(name) <= MaxAuthName }

// Check returns why no daemon would take these users and roles; nil: they are valid.
func (a *Auth) Check() error {
	for i := range a.Users {
		u := &a.Users[i]
		isInOrder := i == 0 || a.Users[i-1].Name < u.Name
		if !isAuthName(u.Name) || !isInOrder {
			return fmt.Errorf("the user %.100q is out of order, or its name lacks 1 to %d bytes", u.Name, MaxAuthName)
		}
		for j, role := range u.Roles {
			isKnown := role == RootName || a.Role(role) != nil
			if !isKnown || j > 0 && u.Roles[j-1] >= role {
				return fmt.Errorf("the role %.100q of the user %.100q is unknown or out of order", role, u.Name)
			}
		}
	}
	for i := range a.Roles {
		r := &a.Roles[i]
		isInOrder := i == 0 || a.Roles[i-1].Name < r.Name
		if !isAuthName(r.Name) || !isInOrder {
			return fmt.Errorf("the role %.100q is out of order, or its name lacks 1 to %d bytes", r.Name, MaxAuthName)
		}
		if slices.ContainsFunc(r.Grants, func(g Grant) bool { return !g.isValid() }) {
			return fmt.Errorf("the role %.100q has a permission without keys or without a right", r.Name)
		}
	}
	if a.Enabled && !a.User(RootName).Has(RootName) {
		return errors.New("authentication is enabled, but there is no user root with the role root")
	}
	if len(a.Append(nil)) > MaxAuthBytes {
		return ErrAuthFull
	}
	return nil
}

// Append appends the users and roles, with the hashes.
func (a *Auth) Append(b []byte) []byte {
	b = appendInts(append(b, flags(a.Enabled)), int64(a.Revision), int64(len(a.Users)))
	for i := range a.Users {
		u := &a.Users[i]
		b = append(appendBytes(b, u.Name, u.Hash), flags(u.NoPassword))
		b = appendBytes(appendInts(b, int64(len(u.Roles))), u.Roles...)
	}
	b = appendInts(b, int64(len(a.Roles)))
	for i := range a.Roles {
		r := &a.Roles[i]
		b = appendInts(appendBytes(b, r.Name), int64(len(r.Grants)))
		for j := range r.Grants {
			b = r.Grants[j].append(b)
		}
	}
	return b
}

func (g *Grant) append(b []byte) []byte {
	return append(appendBytes(b, g.Key, g.End), flags(g.Read, g.Write))
}

// ReadAuth reads and checks the result of Append. The Auth shares no memory with b.
func ReadAuth(b []byte) (*Auth, error) {
	r := storeReader{Reader: binfmt.Reader{Rest: b}}
	a := r.auth()
	if !r.Done() {
		return nil, errors.New("the users and roles are damaged")
	}
	err := a.Check()
	if err != nil {
		return nil, err
	}
	return a, nil
}

func (r *storeReader) string() string { return string(r.bytes()) }

func (r *storeReader) auth() *Auth {
	a := &Auth{Enabled: r.Byte() != 0, Revision: r.Uvarint()}
	for n := r.count(); n > 0 && !r.Short; n-- {
		u := User{Name: r.string(), Hash: r.string(), NoPassword: r.Byte() != 0}
		for n := r.count(); n > 0 && !r.Short; n-- {
			u.Roles = append(u.Roles, r.string())
		}
		a.Users = append(a.Users, u)
	}
	for n := r.count(); n > 0 && !r.Short; n-- {
		role := Role{Name: r.string()}
		for n := r.count(); n > 0 && !r.Short; n-- {
			role.Grants = append(role.Grants, r.grant())
		}
		role.merge()
		a.Roles = append(a.Roles, role)
	}
	return a
}

func (r *storeReader) grant() Grant {
	keys := Keys{Key: bytes.Clone(r.bytes()), End: bytes.Clone(r.bytes())}
	set := r.Byte()
	return Grant{Keys: keys, Read: set&1 != 0, Write: set&2 != 0}
}

func (w *writer) auth(a *Auth) {
	w.string(string(a.Append(nil)))
	w.uint64(a.enabledAt)
	for i := range a.Users {
		w.uint64(a.Users[i].since)
	}
}

func (r *joined) auth(st *Store) bool {
	a, err := ReadAuth(r.take(r.count()))
	if err != nil {
		return false
	}
	a.enabledAt = r.uvarint()
	for i := range a.Users {
		a.Users[i].since = r.uvarint()
	}
	st.auth = a
	return true
}

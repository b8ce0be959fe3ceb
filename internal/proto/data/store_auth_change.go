// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
)

// Errors of a change of users and roles. After each of them, the users and roles are unchanged.
var (
	ErrUserExists     = errors.New("the user exists already")
	ErrUnknownUser    = errors.New("the user does not exist")
	ErrRoleExists     = errors.New("the role exists already")
	ErrUnknownRole    = errors.New("the role does not exist")
	ErrEmptyRole      = errors.New("the name of the role is empty")
	ErrRoleNotGranted = errors.New("the user does not have the role")
	ErrKeysNotGranted = errors.New("the role has no permission for these keys")
	ErrNoRootUser     = errors.New("authentication needs the user root")
	ErrNoRootRole     = errors.New("authentication needs the role root for the user root")
	ErrAuthChange     = errors.New("the permission is invalid, or the change would lock root out")
	ErrAuthName       = fmt.Errorf("the name of a user or a role has at most %d bytes", MaxAuthName)
	ErrAuthFull       = fmt.Errorf("users and roles have at most %s together; delete some", sizeText(MaxAuthBytes))
)

// AuthVerb is the kind of an AuthChange.
type AuthVerb uint8

// The verbs, with the fields of AuthChange that they use.
const (
	AuthEnable      AuthVerb = iota + 1
	AuthDisable              // ends all tokens
	AuthAddUser              // User, Hash, NoPassword
	AuthDeleteUser           // User
	AuthSetPassword          // User, Hash; ends the user's logins
	AuthGrantRole            // User, Role
	AuthRevokeRole           // User, Role
	AuthAddRole              // Role
	AuthDeleteRole           // Role
	AuthGrantKeys            // Role, Grant
	AuthRevokeKeys           // Role, the keys of Grant
	AuthReplace              // All; it starts the store if necessary
)

// An AuthChange changes the users and roles.
//
//	auth   7 · verb 1 · user · role · hash · no password 1 · key · end · read, write 1 · for AuthReplace: auth
type AuthChange struct {
	Do         AuthVerb
	User, Role string
	Hash       string
	NoPassword bool
	Grant      Grant
	All        *Auth
}

func (c *AuthChange) append(b []byte) []byte {
	b = appendBytes(append(b, byte(c.Do)), c.User, c.Role, c.Hash)
	b = c.Grant.append(append(b, flags(c.NoPassword)))
	if c.Do == AuthReplace {
		b = c.All.Append(b)
	}
	return b
}

func (r *storeReader) authChange() *AuthChange {
	c := &AuthChange{Do: AuthVerb(r.Byte()), User: r.string(), Role: r.string(), Hash: r.string()}
	c.NoPassword = r.Byte() != 0
	c.Grant = r.grant()
	r.demand(c.Do >= AuthEnable && c.Do <= AuthReplace)
	if c.Do == AuthReplace {
		c.All = r.auth()
		r.demand(c.All.Check() == nil)
	}
	return c
}

// errUnchanged says that a change is in effect already. It succeeds without a new revision.
var errUnchanged = errors.New("unchanged")

// changeAuth applies a change to a copy of the users and roles.
func (s *State) changeAuth(c *AuthChange) error {
	old := s.store.Auth()
	a := new(*old)
	a.Revision++
	a.Users = slices.Clone(old.Users)
	a.Roles = slices.Clone(old.Roles)
	var err error
	switch c.Do {
	case AuthEnable:
		err = a.enable(s.at)
	case AuthDisable:
		err = a.disable()
	case AuthAddUser:
		err = a.addUser(c, s.at)
	case AuthDeleteUser, AuthSetPassword, AuthGrantRole, AuthRevokeRole:
		err = a.changeUser(c, s.at)
	case AuthAddRole:
		err = a.addRole(c.Role)
	case AuthDeleteRole, AuthGrantKeys, AuthRevokeKeys:
		err = a.changeRole(c)
	case AuthReplace:
		a = c.All
		a.succeed(old, s.at)
	}
	switch {
	case errors.Is(err, errUnchanged):
		return nil
	case err != nil:
		return err
	}
	encoded := a.Append(nil)
	if len(encoded) > MaxAuthBytes {
		return ErrAuthFull
	}
	s.store.auth = a
	s.mix(a.Revision, uint64(len(encoded)))
	return nil
}

func (a *Auth) enable(at uint64) error {
	root := a.User(RootName)
	switch {
	case a.Enabled:
		return errUnchanged
	case root == nil:
		return ErrNoRootUser
	case !root.Has(RootName):
		return ErrNoRootRole
	}
	a.Enabled = true
	a.Revision-- // as in etcd
	a.enabledAt = at
	return nil
}

func (a *Auth) disable() error {
	if !a.Enabled {
		return errUnchanged
	}
	a.Enabled = false
	return nil
}

// succeed lets imported users and roles follow the old ones. A login stays valid if its password stays.
func (a *Auth) succeed(old *Auth, at uint64) {
	a.Revision = max(a.Revision, old.Revision+1)
	a.enabledAt = at
	if old.Enabled {
		a.enabledAt = old.enabledAt
	}
	for i := range a.Users {
		u := &a.Users[i]
		u.since = at
		was := old.User(u.Name)
		if was != nil && was.Hash == u.Hash {
			u.since = was.since
		}
	}
}

func (a *Auth) addUser(c *AuthChange, at uint64) error {
	i, found := a.findUser(c.User)
	switch {
	case c.User == "":
		return ErrNoUser
	case !isAuthName(c.User):
		return ErrAuthName
	case found:
		return ErrUserExists
	}
	u := User{Name: c.User, NoPassword: c.NoPassword}
	u.setPassword(c.Hash, at)
	a.Users = slices.Insert(a.Users, i, u)
	return nil
}

func (u *User) setPassword(hash string, at uint64) {
	if !u.NoPassword {
		u.Hash = hash
	}
	u.since = at
}

func (a *Auth) changeUser(c *AuthChange, at uint64) error {
	removesRoot := c.Do == AuthDeleteUser || c.Do == AuthRevokeRole && c.Role == RootName
	if a.Enabled && c.User == RootName && removesRoot {
		return ErrAuthChange
	}
	i, found := a.findUser(c.User)
	if !found {
		return ErrUnknownUser
	}
	u := &a.Users[i]
	j, hasRole := slices.BinarySearch(u.Roles, c.Role)
	switch {
	case c.Do == AuthDeleteUser:
		a.Users = slices.Delete(a.Users, i, i+1)
	case c.Do == AuthSetPassword:
		u.setPassword(c.Hash, at)
	case c.Do == AuthRevokeRole && !hasRole:
		return ErrRoleNotGranted
	case c.Do == AuthRevokeRole:
		u.revoke(c.Role)
	case hasRole:
		return errUnchanged
	case c.Role != RootName && a.Role(c.Role) == nil:
		return ErrUnknownRole
	default:
		u.Roles = slices.Insert(slices.Clone(u.Roles), j, c.Role)
	}
	return nil
}

func (u *User) revoke(role string) {
	if u.Has(role) {
		u.Roles = slices.DeleteFunc(slices.Clone(u.Roles), func(name string) bool { return name == role })
	}
}

func (a *Auth) addRole(name string) error {
	i, found := a.findRole(name)
	switch {
	case name == "":
		return ErrEmptyRole
	case !isAuthName(name):
		return ErrAuthName
	case found:
		return ErrRoleExists
	}
	a.Roles = slices.Insert(a.Roles, i, Role{Name: name})
	return nil
}

func (a *Auth) changeRole(c *AuthChange) error {
	removesRoot := a.Enabled && c.Do == AuthDeleteRole && c.Role == RootName
	if removesRoot || c.Do == AuthGrantKeys && !c.Grant.isValid() {
		return ErrAuthChange
	}
	i, found := a.findRole(c.Role)
	if !found {
		return ErrUnknownRole
	}
	if c.Do == AuthDeleteRole {
		a.Roles = slices.Delete(a.Roles, i, i+1)
		for j := range a.Users {
			a.Users[j].revoke(c.Role)
		}
		return nil
	}
	r := &a.Roles[i]
	isSame := func(g Grant) bool { return bytes.Equal(g.Key, c.Grant.Key) && bytes.Equal(g.End, c.Grant.End) }
	place := slices.IndexFunc(r.Grants, isSame)
	if c.Do == AuthRevokeKeys && place < 0 {
		return ErrKeysNotGranted
	}
	r.Grants = slices.DeleteFunc(slices.Clone(r.Grants), isSame)
	if c.Do == AuthGrantKeys {
		if place < 0 {
			place = len(r.Grants)
		}
		r.Grants = slices.Insert(r.Grants, place, c.Grant)
		slices.SortStableFunc(r.Grants, func(a, b Grant) int { return bytes.Compare(a.Key, b.Key) })
	}
	r.merge()
	return nil
}

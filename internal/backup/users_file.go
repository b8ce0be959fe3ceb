// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
)

// The space of etcd's clients can begin with their users and roles. Keys that are not text are in base64, as
// "key_bytes" and "end_bytes".
//
//	{"auth":true,"auth_revision":7}
//	{"role":"app","permissions":[{"key":"/app/","end":"/app0","read":true,"write":true}]}
//	{"user":"ann","hash":"$2a$10$...","roles":["app"]}

type authLine struct {
	Enabled  bool   `json:"auth"`
	Revision uint64 `json:"auth_revision"`
}

type roleLine struct {
	Name        string       `json:"role"`
	Permissions []permission `json:"permissions,omitempty"`
}

type permission struct {
	Key      string `json:"key,omitempty"`
	KeyBytes []byte `json:"key_bytes,omitempty"`
	End      string `json:"end,omitempty"`
	EndBytes []byte `json:"end_bytes,omitempty"`
	Read     bool   `json:"read,omitempty"`
	Write    bool   `json:"write,omitempty"`
}

type userLine struct {
	Name       string   `json:"user"`
	Hash       string   `json:"hash,omitempty"`
	NoPassword bool     `json:"no_password,omitempty"`
	Roles      []string `json:"roles,omitempty"`
}

// encodeUsers returns the lines of users and roles.
func encodeUsers(a *store.Auth) []byte {
	var b bytes.Buffer // it takes each write
	_ = writeJSON(&b, authLine{a.Enabled, a.Revision})
	for _, r := range a.Roles {
		line := roleLine{Name: r.Name}
		for _, g := range r.Grants {
			p := permission{Read: g.Read, Write: g.Write}
			p.Key, p.KeyBytes = datajson.SplitKey(string(g.Key))
			p.End, p.EndBytes = datajson.SplitKey(string(g.End))
			line.Permissions = append(line.Permissions, p)
		}
		_ = writeJSON(&b, line)
	}
	for _, u := range a.Users {
		_ = writeJSON(&b, userLine{u.Name, u.Hash, u.NoPassword, u.Roles})
	}
	return b.Bytes()
}

// usersFile has the users and roles of a file.
type usersFile struct {
	store.Auth
	switches int // lines that say whether authentication is on
}

// addUsers reads a line with a user, a role, or the state of authentication.
func (s *space) addUsers(line []byte, kind lineKind) error {
	if s.name != update.StoreSpace {
		return fmt.Errorf("only the space %q has users and roles", update.StoreSpace)
	}
	s.users = cmp.Or(s.users, &usersFile{})
	f := s.users
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	switch {
	case kind.User != nil:
		var u userLine
		err := d.Decode(&u)
		slices.Sort(u.Roles)
		f.Users = append(f.Users, store.User{Name: u.Name, Hash: u.Hash, NoPassword: u.NoPassword, Roles: u.Roles})
		return err
	case kind.Role != nil:
		var r roleLine
		err := d.Decode(&r)
		f.Roles = append(f.Roles, r.role())
		return err
	}
	var a authLine
	err := d.Decode(&a)
	f.Enabled = a.Enabled
	f.Revision = a.Revision
	f.switches++
	return err
}

func (r *roleLine) role() store.Role {
	role := store.Role{Name: r.Name}
	for _, p := range r.Permissions {
		keys := store.Keys{Key: append(p.KeyBytes, p.Key...), End: append(p.EndBytes, p.End...)}
		role.Grants = append(role.Grants, store.Grant{Keys: keys, Read: p.Read, Write: p.Write})
	}
	slices.SortStableFunc(role.Grants, func(a, b store.Grant) int { return bytes.Compare(a.Key, b.Key) })
	return role
}

// check sorts and checks the users and roles, when the file has ended. The receiver may be nil.
func (f *usersFile) check() error {
	if f == nil {
		return nil
	}
	if f.switches != 1 {
		return errors.New(`users and roles need exactly one line with "auth"`)
	}
	slices.SortFunc(f.Users, func(a, b store.User) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(f.Roles, func(a, b store.Role) int { return cmp.Compare(a.Name, b.Name) })
	return f.Check()
}

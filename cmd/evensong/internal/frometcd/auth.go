// SPDX-License-Identifier: Apache-2.0

package frometcd

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	store "evensong/internal/proto/data"
)

// auth reads the users and roles. The result shares no memory with the file.
func (d *database) auth() (*store.Auth, error) {
	enabled := d.get("auth", "authEnabled")
	revision := d.get("auth", "authRevision")
	a := &store.Auth{Enabled: bytes.Equal(enabled, []byte{1}), Revision: 1}
	err := d.each("auth", func(key, value []byte) error {
		isSwitch := string(key) == "authEnabled" && len(value) == 1 && value[0] <= 1
		isRevision := string(key) == "authRevision" && len(value) == 8
		if !isSwitch && !isRevision { // damage must not turn authentication off
			return damaged("the setting %.30q of authentication is invalid", key)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if revision != nil {
		a.Revision = binary.BigEndian.Uint64(revision)
	}
	err = d.each("authRoles", func(name, value []byte) error { return addRole(a, name, value) })
	if err == nil {
		err = d.each("authUsers", func(name, value []byte) error { return addUser(a, name, value) })
	}
	if err != nil {
		return nil, err
	}
	err = a.Check()
	if err != nil {
		return nil, fmt.Errorf("its users and roles do not fit: %w", err)
	}
	return a, nil
}

func addRole(a *store.Auth, name, value []byte) error {
	var r authpb.Role
	err := proto.Unmarshal(value, &r)
	if err != nil || !bytes.Equal(r.Name, name) || !utf8.Valid(name) {
		return damaged("the role %.100q is invalid, or its name is not UTF-8", name)
	}
	role := store.Role{Name: string(name)}
	for _, p := range r.KeyPermission {
		g := store.Grant{
			Keys:  store.Keys{Key: p.Key, End: p.RangeEnd},
			Read:  p.PermType == authpb.Permission_READ || p.PermType == authpb.Permission_READWRITE,
			Write: p.PermType == authpb.Permission_WRITE || p.PermType == authpb.Permission_READWRITE,
		}
		// etcd 3.4 takes a range from the empty key, and permissions that permit nothing.
		if len(g.Key) == 0 && len(g.End) > 0 {
			g.Key = []byte{0}
		}
		permits := len(g.Key) > 0 && g.Contains(g.Key) && (g.Read || g.Write)
		if permits {
			role.Grants = append(role.Grants, g)
		}
	}
	slices.SortStableFunc(role.Grants, func(a, b store.Grant) int { return bytes.Compare(a.Key, b.Key) })
	a.Roles = append(a.Roles, role)
	return nil
}

func addUser(a *store.Auth, name, value []byte) error {
	var u authpb.User
	err := proto.Unmarshal(value, &u)
	if err != nil || !bytes.Equal(u.Name, name) || !utf8.Valid(name) {
		return damaged("the user %.100q is invalid, or its name is not UTF-8", name)
	}
	slices.Sort(u.Roles)
	a.Users = append(a.Users, store.User{
		Name: string(name), Hash: string(u.Password), NoPassword: u.GetOptions().GetNoPassword(), Roles: u.Roles,
	})
	return nil
}

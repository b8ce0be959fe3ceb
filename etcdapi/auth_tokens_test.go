// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"evensong/internal/proto/data"
	"evensong/internal/server/setup"
)

var (
	oneUser = &data.Auth{Enabled: true, Users: []data.User{{Name: "alice", Hash: "hash"}, {Name: "none", NoPassword: true}}}
	alice   = &login{name: "alice", caller: data.Caller{User: "alice"}, issued: 1}
)

func accessWithKeys(keys ...string) *setup.EtcdAccess {
	a := &setup.EtcdAccess{}
	for _, key := range keys {
		a.Secrets = append(a.Secrets, []byte(key))
	}
	return a
}

// With a cluster key, the hash alone makes no token. A token survives the steps that change the key.
func TestTokensNeedClusterKey(t *testing.T) {
	token := alice.token([]byte("old"), "hash")
	for want, settings := range map[bool][]*setup.EtcdAccess{
		false: {accessWithKeys(""), accessWithKeys("new")},
		true:  {accessWithKeys("old"), accessWithKeys("new", "old")},
	} {
		for _, a := range settings {
			if parseToken(token).isValid(token, a, oneUser) != want {
				t.Errorf("with the keys %q, valid is not %v", a.Secrets, want)
			}
		}
	}
}

// Only the daemon's own tokens prove a name. A user without a hash has a MAC that any program could compute.
func FuzzToken(f *testing.F) {
	valid := alice.token(nil, "hash")
	for _, name := range []string{"eve", "none", ""} {
		f.Add((&login{name: name, caller: data.Caller{User: name}, issued: 1}).token(nil, ""))
	}
	for _, s := range []string{valid, valid[1:], valid[2:], valid + "\n", "alice"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, token string) {
		l := parseToken(token)
		if (l != nil && l.isValid(token, accessWithKeys(""), oneUser)) != (token == valid) {
			t.Errorf("%q proves %+v", token, l)
		}
	})
}

func TestUseKeepsTokenValid(t *testing.T) {
	l := &login{issued: 1000}
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	if l.hasExpired(at(1300), 5*time.Minute) || !l.hasExpired(at(1302), 5*time.Minute) {
		t.Error("an unused token does not last 5 minutes")
	}
	l.used.Store(at(1200).UnixNano())
	if l.hasExpired(at(1500), 5*time.Minute) || !l.hasExpired(at(1501), 5*time.Minute) {
		t.Error("a token does not last 5 minutes from its last use")
	}
}

// A token of the password file expires, too.
func TestTokenExpires(t *testing.T) {
	s := newSite(t, map[string]string{"users": aliceSecret}, "DataVoters = { d0 }; EtcdListen = 127.0.0.1:0; "+
		"AllowedAuthMethods = PWORD; AccessPasswordFile = DIR/users; EtcdTokenTimeout = 1000")
	c := s.dial(0, nil)
	unused := s.login(c, "alice", "secret")
	time.Sleep(2100 * time.Millisecond)
	s.want(rpctypes.ErrGRPCInvalidAuthToken, getting(unused, c))
	s.want(rpctypes.ErrGRPCInvalidAuthToken, func() error {
		return errorOf(pb.NewMaintenanceClient(c).Status(unused, &pb.StatusRequest{}))
	})
}

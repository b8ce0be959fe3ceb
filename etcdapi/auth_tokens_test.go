// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
)

var (
	oneUser = &data.Auth{Enabled: true, Users: []data.User{{Name: "alice", Hash: "hash"}, {Name: "none", NoPassword: true}}}
	alice   = &login{name: "alice", caller: update.Caller{User: "alice"}, issued: 1}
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
		f.Add((&login{name: name, caller: update.Caller{User: name}, issued: 1}).token(nil, ""))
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

func TestTokensIgnoreStepsOfWallClock(t *testing.T) {
	const timeout = config.DefaultEtcdTokenTime
	for _, step := range []time.Duration{0, -time.Hour, -2 * timeout, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			r := newVirtualRig(t)
			s := &site{t: t, ctx: t.Context()}
			s.enableRoot(r.conn)
			var offset atomic.Int64
			r.server().wallClock = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
			logIn := func() context.Context {
				time.Sleep(time.Second) // tokens of the same second are equal
				return s.login(r.conn, "root", rootPassword)
			}
			want := func(ctx context.Context, name string, want error) {
				if err := getting(ctx, r.conn)(); !errors.Is(err, want) {
					t.Errorf("CLOCK: after a step of %v, the %s token gets %v, want %v", step, name, err, want)
				}
			}
			unused := logIn()
			idle := logIn()
			want(idle, "idle", nil)
			busy := logIn()
			offset.Store(int64(step))
			for range 2 {
				time.Sleep(timeout - time.Second)
				want(busy, "busy", nil)
				want(logIn(), "new", nil)
			}
			want(idle, "idle", rpctypes.ErrGRPCInvalidAuthToken)
			want(unused, "unused", rpctypes.ErrGRPCInvalidAuthToken)
		})
	}
}

func TestUseKeepsTokenValid(t *testing.T) {
	const timeout = 5 * time.Minute
	l := &login{issued: 1000}
	for wall, want := range map[int64]bool{698: true, 700: false, 1300: false, 1302: true} {
		l.used.Store(int64(-l.age(time.Unix(wall, 0))))
		if l.hasExpired(0, timeout) != want {
			t.Errorf("a token of another daemon, first seen at %d: expired is not %v", wall, want)
		}
	}
	l.used.Store(int64(200 * time.Second))
	if l.hasExpired(500*time.Second, timeout) || !l.hasExpired(501*time.Second, timeout) {
		t.Error("a token does not last 5 minutes from its last use")
	}
}

func TestFullTableForgetsExpiredTokens(t *testing.T) {
	var ls logins
	for i := range mostTokens + 1 {
		ls.add(strconv.Itoa(i), alice, time.Minute, time.Minute)
	}
	if len(ls.byToken) != mostTokens {
		t.Errorf("%d tokens are remembered", len(ls.byToken))
	}
	ls.add("new", alice, 2*time.Minute, time.Minute)
	if len(ls.byToken) != 1 || ls.find("new") == nil {
		t.Errorf("%d tokens are remembered after they have expired", len(ls.byToken))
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
		return failure(pb.NewMaintenanceClient(c).Status(unused, &pb.StatusRequest{}))
	})
}

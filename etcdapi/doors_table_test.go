// SPDX-License-Identifier: Apache-2.0

//go:build linux

package etcdapi

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	native "evensong/client"
	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testlong"
)

const (
	threeVoters = "DataVoters = { d0 d1 d2 }; "
	// The three listeners have TLS, are on loopback, and are for the network.
	threeListeners = `EtcdListen = "https://127.0.0.1:0,http://127.0.0.1:0,http://0.0.0.0:0"; ` + withCertificate
	networkPort    = "EtcdListen = 0.0.0.0:0; "
)

func withName(ca *testcert.Authority, name string) *tls.Config {
	return &tls.Config{RootCAs: ca.Pool, ServerName: "127.0.0.1", Certificates: []tls.Certificate{ca.Named(name).TLS}}
}

// withoutMajority tries the stale doors of a daemon's guests when the other daemons have gone. Then it tries them after
// a restart of that daemon alone. etcd's users cannot log in then.
func (s *site) withoutMajority(rows []expectation) {
	try := func(phase string, daemon int) {
		var others []expectation
		for _, row := range rows {
			switch {
			case row.daemon != daemon:
			case row.user == "" || row.user == "alice": // alice is in the password file
				others = append(others, row)
			default:
				s.wantLoginLater(phase, row.guest)
			}
		}
		s.tryDoors(phase, true, others...)
	}
	s.check(s.daemons[0].Close())
	s.check(s.daemons[2].Close())
	try("cut off", 1)
	s.check(s.daemons[1].Close())
	for i := range s.daemons {
		s.start(i)
		try("started alone", i)
		s.check(s.daemons[i].Close())
	}
}

// wantLoginLater checks that a guest's login fails with an error after which clients try again.
func (s *site) wantLoginLater(phase string, g *guest) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	err := g.doors()[0].try(ctx, s, g)
	if !errors.Is(err, native.ErrQuota) && status.Code(err) != codes.Unavailable {
		s.t.Errorf("MAJORITY: %s, %s: got %v", phase, g.name, err)
	}
}

// awaitAll waits until all daemons have all updates.
func (s *site) awaitAll() {
	for i := range s.daemons {
		s.check(s.attempt(nativeDoors[1], &guest{daemon: i, at: "unix"}))
	}
}

// Daemon 0 demands certificates after a reload. Daemon 1 has no setting for security, and daemon 2 has rules.
func TestDoorsWithGuard(t *testing.T) {
	testlong.Test(t, "many calls")
	ca := testcert.New(t)
	files := tlsFiles(ca)
	files["users"] = aliceSecret
	s := newSiteWith(t, true, files, threeVoters+threeListeners, threeVoters+`EtcdListen = "0.0.0.0:0,127.0.0.1:0"`,
		threeVoters+networkPort+`AllowedAuthMethods = "NULL PWORD"; AccessPasswordFile = DIR/users; AccessRules {; `+
			"allow read,change from=unix; allow read,change name=alice; allow read,change user=claim* from=local; "+
			"allow read from=local; "+
			"allow change from=10.0.0.0/8; }") // with the last rule, this port needs no credentials
	kube, nameless := withName(ca, "kube"), &tls.Config{RootCAs: ca.Pool}
	rows := []expectation{
		{&guest{name: "certificate", at: "port", secure: kube}, "rw", "CREDENTIALS"},
		{&guest{name: "TLS without certificate", at: "port", secure: nameless}, "", "OWN-GUARD"},
		{&guest{name: "loopback URL", at: "port", listener: 1}, "rw", "LOOPBACK"},
		{&guest{name: "plain URL", at: "port", listener: 2}, "", "OWN-GUARD"},
		{&guest{name: "native certificate", at: "native", secure: kube}, "rw", "CREDENTIALS"},
		{&guest{name: "native", at: "native"}, "", "OWN-GUARD"},
		{&guest{name: "root", at: "unix"}, "rw", "ROOT"},
		{&guest{name: "operator", at: "admin"}, "rw", "ROOT"},
		{&guest{name: "open port", daemon: 1, at: "port"}, "", "OTHERS-GUARD"},
		{&guest{name: "other loopback URL", daemon: 1, at: "port", listener: 1}, "rw", "LOOPBACK"},
		{&guest{name: "other native", daemon: 1, at: "native"}, "", "OTHERS-GUARD"},
		{&guest{name: "other root", daemon: 1, at: "unix"}, "rw", "ROOT"},
		{&guest{name: "rule for addresses", daemon: 2, at: "port"}, "r", "RULE"},
		{&guest{name: "rule for a password", daemon: 2, at: "port", user: "alice"}, "rw", "RULE"},
		{&guest{name: "native rule for a password", daemon: 2, at: "native", user: "alice"}, "rw", "RULE"},
		{&guest{name: "claimed name", daemon: 2, at: "native", private: "claim"}, "r", "UNPROVED-NAME"},
		{&guest{name: "embedder", at: "memory"}, "rw", "ROOT"},
		{&guest{name: "other embedder", daemon: 1, at: "memory"}, "rw", "ROOT"},
		{&guest{name: "embedder under a rule", daemon: 2, at: "memory"}, "rw", "RULE"},
	}
	s.check(s.attempt(adminDoors[1], &guest{at: "admin"}))
	s.awaitAll()
	followers := map[*guest]follower{}
	for _, row := range rows {
		if row.at != "admin" && row.secure != kube { // the reload ends connections that have shown no certificate
			followers[row.guest] = s.follow(row.guest)
		}
	}
	s.configure(0, threeVoters+threeListeners+"TLSClientCA = DIR/ca")
	s.reload(0)
	s.tryDoors("just reloaded", false, rows[:8]...)
	for i := 0; i < 500 && s.attempt(nativeDoors[2], rows[10].guest) == nil; i++ { // until the guard is announced
		jitter.Sleep(s.ctx, trimPause)
	}
	s.awaitAll()
	s.checkFollowers("reloaded", followers, rows...)
	s.tryDoors("guarded", false, rows...)

	s.check(s.daemons[0].Close())
	s.configure(0, threeVoters)
	s.start(0)
	s.awaitMembers(rows[9].guest, 2)
	s.tryDoors("without the guarded port", false, rows[8:12]...)
	s.configure(0, threeVoters+threeListeners+"TLSClientCA = DIR/ca")
	s.withoutMajority(rows)
}

// awaitMembers waits until the member list has a length.
func (s *site) awaitMembers(g *guest, n int) {
	ctx, c, err := g.connect(s.ctx, s)
	s.check(err)
	for s.ctx.Err() == nil {
		list, _ := pb.NewClusterClient(c).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		if len(list.GetMembers()) == n {
			return
		}
		jitter.Sleep(ctx, trimPause)
	}
}

// A daemon that has lost its data cannot know the users. It must let their programs try again.
func TestLoginsWaitForUsers(t *testing.T) {
	s := newSite(t, nil, threeVoters+networkPort, threeVoters, threeVoters)
	for _, d := range s.daemons {
		s.check(d.Close())
	}
	s.start(0)
	token := (&login{name: "ann", caller: update.Caller{User: "ann", Since: 1}, issued: 1}).token(nil, "hash")
	c := s.dial(0, nil)
	ann := &guest{at: "native", user: "ann"}
	_, err := native.Dial(s.ctx, ann.address(s), ann.options(s)...)
	if !errors.Is(err, native.ErrQuota) {
		t.Errorf("at the native port: %v", err)
	}
	for _, err := range []error{
		failure(pb.NewAuthClient(c).Authenticate(s.ctx, &pb.AuthenticateRequest{Name: "ann"})),
		failure(watchKey(metadata.AppendToOutgoingContext(s.ctx, "token", token), c)),
	} {
		if status.Code(err) != codes.Unavailable {
			t.Errorf("at etcd's port: %v", err)
		}
	}
}

// A daemon whose own port demands credentials guards keys that were open, before any other daemon knows that.
func TestDoorsAtFirstStart(t *testing.T) {
	ca := testcert.New(t)
	s := newSiteWith(t, true, tlsFiles(ca), threeVoters+networkPort, threeVoters, threeVoters)
	for range 3 {
		s.check(s.attempt(adminDoors[1], &guest{at: "admin"}))
	}
	for _, d := range s.daemons {
		s.check(d.Close())
	}
	s.configure(0, threeVoters+threeListeners+"TLSClientCA = DIR/ca")
	s.start(0)
	s.tryDoors("first start", true,
		expectation{&guest{name: "native", at: "native"}, "", "OWN-GUARD"},
		expectation{&guest{name: "native certificate", at: "native", secure: withName(ca, "kube")}, "rw", "CREDENTIALS"},
		expectation{&guest{name: "root", at: "unix"}, "rw", "ROOT"},
		expectation{&guest{name: "embedder", at: "memory"}, "rw", "ROOT"})
}

// cheapHashes has hashes of passwordOf, with the least cost of bcrypt. Each daemon checks a password after each start,
// which takes 64 times as long with a hash that a daemon has made.
var cheapHashes = map[string]string{
	"root":   "$2a$04$1jkT/O8ZfnvONovW5JjtaORFT4ltzx3wpZC8dedY2FywXi4yDse0K",
	"writer": "$2a$04$HPq10m.gFF..qTYz5qN/uODMhBWej37Wq54PtHOn5CYXADdlXJ756",
	"reader": "$2a$04$1QSWmazYhb6Sk.DMq2F67eibpRTUK77LUfNOI0FNLm4h31/LRKi6m",
}

func cheapHash(user string) string {
	return base64.StdEncoding.EncodeToString([]byte(cheapHashes[user]))
}

// Daemon 0 has certificates, daemon 1 no setting for security, and daemon 2 a rule that lets clients only read.
func TestDoorsWithRoles(t *testing.T) {
	testlong.Test(t, "many password hashes")
	ca := testcert.New(t)
	s := newSiteWith(t, true, tlsFiles(ca),
		threeVoters+withCertificate+"TLSClientCA = DIR/ca; TLSRequired = false; "+networkPort,
		threeVoters+networkPort,
		threeVoters+networkPort+"AccessRules {; allow read; allow change from=unix,10.0.0.0/8; }")
	var rows []expectation
	for _, at := range []string{"port", "native"} {
		rows = append(rows,
			expectation{&guest{name: "anonymous at " + at, daemon: 1, at: at}, "", "LOGIN"},
			expectation{&guest{name: "writer at " + at, daemon: 1, at: at, user: "writer"}, "rw", "ROLE"},
			expectation{&guest{name: "reader at " + at, daemon: 1, at: at, user: "reader"}, "r", "ROLE"},
			expectation{&guest{name: "stranger at " + at, daemon: 1, at: at, user: "stranger"}, "", "ROLE"},
			expectation{&guest{name: "writer under a rule at " + at, daemon: 2, at: at, user: "writer"}, "r", "RULE"},
			expectation{&guest{name: "anonymous under a rule at " + at, daemon: 2, at: at}, "", "LOGIN"})
	}
	rows = append(rows,
		expectation{&guest{name: "reader's certificate", at: "native", secure: withName(ca, "reader")}, "r", "ROLE"},
		expectation{&guest{name: "unknown certificate", at: "native", secure: withName(ca, "eve")}, "", "ROLE"},
		expectation{&guest{name: "root", daemon: 1, at: "unix"}, "rw", "ROOT"},
		expectation{&guest{name: "root as reader", daemon: 1, at: "unix", user: "reader"}, "r", "ROLE"},
		expectation{&guest{name: "embedder", daemon: 1, at: "memory"}, "rw", "ROOT"},
		expectation{&guest{name: "embedder as reader", daemon: 1, at: "memory", user: "reader"}, "r", "ROLE"},
		expectation{&guest{name: "operator", daemon: 1, at: "admin"}, "rw", "ROOT"})
	s.check(s.attempt(adminDoors[1], &guest{at: "admin"}))
	admin := &guest{daemon: 1, at: "port"}
	do := func(method string, request any) {
		s.check(admin.invoke(s.ctx, s, "/etcdserverpb.Auth/"+method, request))
	}
	s.check(s.attempt(portDoors[0], admin))
	for name, kind := range map[string]authpb.Permission_Type{
		"root": authpb.Permission_READ, "writer": authpb.Permission_READWRITE, "reader": authpb.Permission_READ,
		"stranger": authpb.Permission_READWRITE,
	} {
		prefix := map[bool]string{true: "bank", false: "shop"}[name == "stranger"]
		user := &pb.AuthUserAddRequest{Name: name, HashedPassword: cheapHash(name)}
		if user.HashedPassword == "" { // the daemon makes this user's hash
			user.Password = passwordOf(name)
		}
		do("UserAdd", user)
		do("RoleAdd", &pb.AuthRoleAddRequest{Name: name})
		do("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: &authpb.Permission{
			PermType: kind, Key: fmt.Append(nil, prefix, "/"), RangeEnd: fmt.Append(nil, prefix, "0"),
		}})
		do("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: name, Role: name})
	}
	followers := map[*guest]follower{}
	follow := func(want func(expectation) bool) {
		s.awaitAll()
		for _, row := range rows {
			if row.at != "admin" && followers[row.guest] == nil && want(row) {
				followers[row.guest] = s.follow(row.guest)
			}
		}
	}
	follow(func(row expectation) bool { return row.user == "" })
	do("AuthEnable", &pb.AuthEnableRequest{})
	admin.user = "root"
	s.checkFollowers("enabled", followers, rows...)
	follow(func(row expectation) bool { return row.rights != "" })
	s.tryDoors("enabled", false, rows...)

	revoke := func(lost func(*guest) bool, rule string) {
		for i := range rows {
			if lost(rows[i].guest) {
				rows[i].rights, rows[i].rule = "", rule
			}
		}
		s.checkFollowers(rule, followers, rows...)
	}
	do("UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "writer", Password: "new"})
	revoke(func(g *guest) bool { return g.user == "writer" }, "NEW-PASSWORD")
	do("UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "writer", HashedPassword: cheapHash("writer")})
	do("UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: "writer", Role: "writer"})
	do("RoleDelete", &pb.AuthRoleDeleteRequest{Role: "reader"})
	revoke(func(g *guest) bool { return g.user != "" || g.secure != nil }, "REVOCATION")
	s.awaitAll()
	s.tryDoors("revoked", false, rows...)
	do("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "reader", Role: "root"})
	for i := range rows {
		if rows[i].user == "reader" || rows[i].name == "reader's certificate" {
			rows[i].rights = "rw"
		}
	}
	for range 3 { // daemons learn that an update is committed with the next ones
		s.check(s.attempt(adminDoors[1], &guest{at: "admin"}))
	}
	s.awaitAll()
	s.withoutMajority(rows)
}

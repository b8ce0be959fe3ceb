// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	native "evensong/client"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// rootHash has the least cost of bcrypt.
const rootPassword, rootHash = "the password of root", "$2a$04$1jkT/O8ZfnvONovW5JjtaORFT4ltzx3wpZC8dedY2FywXi4yDse0K"

// enableRoot enables authentication, with root as the only user.
func (s *site) enableRoot(c *grpc.ClientConn) {
	s.want(nil, putting(s.ctx, c, false))
	auth := pb.NewAuthClient(c)
	hash := base64.StdEncoding.EncodeToString([]byte(rootHash))
	s.check(failure(auth.UserAdd(s.ctx, &pb.AuthUserAddRequest{Name: "root", HashedPassword: hash})))
	s.check(failure(auth.UserGrantRole(s.ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})))
	s.check(failure(auth.AuthEnable(s.ctx, &pb.AuthEnableRequest{})))
}

// A host's name in a certificate passes the access rules, but has no role.
func TestOnlyCommonNameIsUser(t *testing.T) {
	ca := testcert.New(t)
	s := newSite(t, tlsFiles(ca), "EtcdListen = https://:0; "+withCertificate+"TLSClientCA = DIR/ca; "+
		"AccessRules {; allow read,change cert=root; }")
	as := func(pair testcert.Pair) *tls.Config {
		return &tls.Config{RootCAs: ca.Pool, ServerName: "127.0.0.1", Certificates: []tls.Certificate{pair.TLS}}
	}
	open := func(secure *tls.Config) error {
		address := "evensongs://" + s.daemons[0].ListenAddrs()[0].String()
		space, err := replicated.Open(s.ctx, address, "etcd", replicated.WithClient(native.WithTLS(secure)))
		s.check(err)
		defer space.Close()
		return failure(replicated.OpenMap[int](s.ctx, space, "keys"))
	}
	user := as(ca.Named("root"))
	host := as(ca.Sign(func(c *x509.Certificate) { c.DNSNames = []string{"root"} }))
	c := s.dial(0, host)
	s.enableRoot(c)
	if err := getting(s.ctx, c)(); !errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
		t.Errorf("COMMON-NAME: in gRPC: %v", err)
	}
	s.contains(s.post(host, "/v3/kv/range", "", rangeOfK), "user name is empty")
	if err := open(host); err == nil || !strings.Contains(err.Error(), "has not logged in") {
		t.Errorf("COMMON-NAME: at the native port: %v", err)
	}
	s.want(nil, getting(s.login(c, "root", rootPassword), c))
	s.want(nil, getting(s.ctx, s.dial(0, user)))
	s.check(open(user))
}

func authenticating(s *site, c *grpc.ClientConn, name, password string) error {
	return failure(pb.NewAuthClient(c).Authenticate(s.ctx, &pb.AuthenticateRequest{Name: name, Password: password}))
}

// cutOff stops the second of two voters, and waits until the port of the first one has noticed it.
func (s *site) cutOff() {
	s.check(s.daemons[1].Close())
	port, _ := servers.Load(s.daemons[0].EtcdPort().URL)
	testwait.Until(s.t, func() bool { return port.(*server).status.Load().isCutOff }, "the loss of the majority")
}

const twoVoters = "DataVoters = { d0 d1 }; "

func TestLoginsWithoutMajority(t *testing.T) {
	s := newSite(t, nil, twoVoters+plainPort, twoVoters)
	c := s.dial(0, nil)
	s.enableRoot(c)
	root := s.login(c, "root", rootPassword)
	s.cutOff()
	for _, try := range [][2]string{{"root", rootPassword}, {"root", "newer"}, {"new", "secret"}} {
		if err := authenticating(s, c, try[0], try[1]); status.Code(err) != codes.Unavailable {
			t.Errorf("MAJORITY: %q: %v", try, err)
		}
	}
	s.check(failure(pb.NewKVClient(c).Range(root, &pb.RangeRequest{Key: []byte("k"), Serializable: true})))
}

// The other daemons may have enabled authentication, so no password is wrong.
func TestPasswordFileWithoutMajority(t *testing.T) {
	s := newSite(t, map[string]string{"users": aliceSecret}, twoVoters+passwordsOnly, twoVoters)
	c := s.dial(0, nil)
	s.want(nil, putting(s.login(c, "alice", "secret"), c, false))
	s.cutOff()
	s.check(authenticating(s, c, "alice", "secret"))
	if err := authenticating(s, c, "root", rootPassword); status.Code(err) != codes.Unavailable {
		t.Errorf("MAJORITY: %v", err)
	}
}

// A daemon without data cannot know whether a login would pass its rules.
func TestRuleForNamesBeforeUsersAreKnown(t *testing.T) {
	s := newSite(t, nil, twoVoters+plainPort+"AccessControlPolicy = DENY; AccessRules {; allow open name=*; }",
		twoVoters)
	s.check(s.daemons[1].Close())
	s.check(s.daemons[0].Close())
	s.start(0)
	_, err := pb.NewAuthClient(s.dial(0, nil)).UserList(s.ctx, &pb.AuthUserListRequest{})
	if err == nil {
		t.Error("a client without a login passes")
	}
	if err := authenticating(s, s.dial(0, nil), "root", rootPassword); status.Code(err) != codes.Unavailable {
		t.Errorf("MAJORITY: %v", err)
	}
}

func TestReloadEndsRemovedUser(t *testing.T) {
	s := newSite(t, map[string]string{"users": aliceSecret + bobSecret}, passwordsOnly)
	address := "evensong://" + s.daemons[0].ListenAddrs()[0].String()
	bob, err := native.Dial(s.ctx, address, native.WithAuth(native.AuthPassword("bob", "secret")))
	s.check(err)
	defer bob.Abort()
	s.write("users", "bob\n")
	if failure(s.daemons[0].Reload(s.ctx)) == nil {
		t.Fatal("the daemon takes a damaged file")
	}
	s.check(failure(bob.Groups(s.ctx)))
	s.write("users", aliceSecret)
	s.reload(0)
	for err == nil {
		_, err = bob.Next(s.ctx)
	}
	s.contains(err.Error(), "removed the session's user")
}

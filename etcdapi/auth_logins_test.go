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

	native "evensong/client"
	"evensong/internal/testing/testcert"
	"evensong/replicated"
)

// rootHash has the least cost of bcrypt.
const rootPassword, rootHash = "the password of root", "$2a$04$1jkT/O8ZfnvONovW5JjtaORFT4ltzx3wpZC8dedY2FywXi4yDse0K"

// enableRoot enables authentication, with root as the only user.
func (s *site) enableRoot(c *grpc.ClientConn) {
	s.want(nil, putting(s.ctx, c, false))
	auth := pb.NewAuthClient(c)
	hash := base64.StdEncoding.EncodeToString([]byte(rootHash))
	s.check(errorOf(auth.UserAdd(s.ctx, &pb.AuthUserAddRequest{Name: "root", HashedPassword: hash})))
	s.check(errorOf(auth.UserGrantRole(s.ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})))
	s.check(errorOf(auth.AuthEnable(s.ctx, &pb.AuthEnableRequest{})))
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
		return errorOf(replicated.OpenMap[int](s.ctx, space, "keys"))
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

// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"crypto/tls"
	"fmt"
	"net"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"evensong/internal/testing/testcert"
)

const withCertificate = "TLSCertificate = DIR/crt; TLSKey = DIR/key; "

// tlsFiles returns the files of a daemon whose certificate and clients have one authority.
func tlsFiles(ca *testcert.Authority) map[string]string {
	own := ca.Sign(nil)
	return map[string]string{"ca": string(ca.PEM), "crt": string(own.Cert), "key": string(own.Key)}
}

// clientTLS returns the settings of a client that trusts one authority, and has a certificate of another, or none.
func clientTLS(trusts, signs *testcert.Authority) *tls.Config {
	c := &tls.Config{RootCAs: trusts.Pool}
	if signs != nil {
		c.Certificates = []tls.Certificate{signs.Named("kube").TLS}
	}
	return c
}

// address returns the address of a listener of the first daemon.
func (s *site) address(listener int) string {
	return fmt.Sprint("127.0.0.1:", s.daemons[0].EtcdPort().Listeners[listener].Addr().(*net.TCPAddr).Port)
}

// dialAt connects to a listener of the first daemon, with TLS unless secure is nil.
func (s *site) dialAt(listener int, secure *tls.Config) *grpc.ClientConn {
	creds := insecure.NewCredentials()
	if secure != nil {
		creds = credentials.NewTLS(secure)
	}
	c, err := grpc.NewClient(s.address(listener), grpc.WithTransportCredentials(creds))
	s.check(err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// The listener decides about a client, and not the address from which the client comes.
func TestSeveralListeners(t *testing.T) {
	ca := testcert.New(t)
	const two = withCertificate + "EtcdListen = https://127.0.0.1:0,http://127.0.0.1:0"
	s := newSite(t, tlsFiles(ca), two+",http://:0")
	secure := s.dialAt(0, clientTLS(ca, nil))
	local := s.dialAt(1, nil)
	network := s.dialAt(2, nil)
	for _, c := range []*grpc.ClientConn{secure, local, network} {
		s.want(nil, putting(s.ctx, c, false))
	}
	s.configure(0, two+"; TLSRequired = yes")
	s.reload(0)
	s.want(nil, getting(s.ctx, secure))
	s.want(nil, getting(s.ctx, local))
	s.want(rpctypes.ErrGRPCPermissionDenied, getting(s.ctx, network))
}

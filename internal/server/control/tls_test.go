// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/testing/testcert"
)

// Operators see when the first certificate of a program's TLS configuration ends, whether the program has parsed it or
// not. They see none if the program chooses one for each client.
func TestTLSState(t *testing.T) {
	ca := testcert.New(t)
	long, short := ca.Sign(nil), ca.Sign(func(c *x509.Certificate) {
		c.NotAfter, c.DNSNames, c.IPAddresses = time.Now().Add(time.Hour), []string{"db1"}, nil
	})
	end := short.TLS.Leaf.NotAfter
	raw := short.TLS
	raw.Leaf = nil
	choose := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &raw, nil }
	for _, x := range []struct {
		config *tls.Config
		want   api.TLSState
	}{
		{&tls.Config{Certificates: []tls.Certificate{long.TLS, raw}}, api.TLSState{Required: true, ClientCertificates: "none", Certificate: "db1", Expires: end}},
		{&tls.Config{Certificates: []tls.Certificate{raw, long.TLS}, ClientAuth: tls.RequestClientCert}, api.TLSState{Required: true, ClientCertificates: "optional", Certificate: "db1", Expires: end}},
		{&tls.Config{GetCertificate: choose, ClientAuth: tls.RequireAnyClientCert}, api.TLSState{Required: true, ClientCertificates: "required"}},
		{&tls.Config{Certificates: []tls.Certificate{{}, {Certificate: [][]byte{{1}}}}}, api.TLSState{Required: true, ClientCertificates: "none"}},
	} {
		if got := tlsState(x.config, true); *got != x.want {
			t.Errorf("got %+v, want %+v", *got, x.want)
		}
	}
	if got := tlsState(nil, false); got != nil {
		t.Errorf("without TLS: %+v", got)
	}
}

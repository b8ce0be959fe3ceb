// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/server/config"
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
		if !x.want.Expires.IsZero() {
			x.want.Warning = api.ExpiryWarning{From: config.LeafExpiry(short.TLS.Leaf).WarnAt, Expires: end}
		}
		if got := tlsState(x.config, config.Expiry{}, true); *got != x.want {
			t.Errorf("got %+v, want %+v", *got, x.want)
		}
	}
	if got := tlsState(nil, config.Expiry{}, false); got != nil {
		t.Errorf("without TLS: %+v", got)
	}
}

// A short-lived certificate must not hide the end of its authority.
func TestWarningOfLaterAuthority(t *testing.T) {
	now := time.Now()
	leaf := testcert.New(t).Sign(func(c *x509.Certificate) { c.NotAfter = now.Add(24 * time.Hour) })
	secure := &tls.Config{Certificates: []tls.Certificate{leaf.TLS}}
	if w, isEnding := tlsState(secure, config.Expiry{}, true).Ending(now); isEnding {
		t.Errorf("a fresh certificate has the warning %+v", w)
	}
	authority := config.Expiry{At: now.Add(240 * time.Hour), WarnAt: now.Add(-time.Hour), Authority: "old"}
	if w, isEnding := tlsState(secure, authority, true).Ending(now); !isEnding || w.Authority != "old" {
		t.Errorf("the warning is %+v, %v", w, isEnding)
	}
}

// The status has the date from which clients fail, and the configuration warns of the same certificate.
func TestExpiryOfAuthorities(t *testing.T) {
	ca := testcert.New(t)
	long := ca.Sign(nil)
	short := ca.Sign(func(c *x509.Certificate) { c.NotAfter, c.Subject.CommonName = time.Now().Add(10*time.Minute), "old" })
	both := slices.Concat(long.Cert, short.Cert)
	for _, x := range []struct {
		chain, clients []byte
		first          testcert.Pair
		authority      string
	}{
		{both, ca.PEM, short, `intermediate authority "CN=old"`},
		{long.Cert, short.Cert, short, `client authority "CN=old"`},
		{slices.Concat(long.Cert, ca.PEM), both, long, ""}, // a replaced authority of clients
	} {
		var c config.Config
		c.TLS.CertFile, c.TLS.KeyFile = testcert.Pair{Cert: x.chain, Key: long.Key}.Files(t, t.TempDir(), "daemon")
		c.TLS.ClientCAFile, _ = testcert.Pair{Cert: x.clients}.Files(t, t.TempDir(), "clients")
		loaded, err := config.LoadTLS(&c, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		got := tlsState(loaded.TLS, loaded.ClientExpiry(), true)
		if got.ExpiringAuthority != x.authority || !got.Expires.Equal(x.first.TLS.Leaf.NotAfter) {
			t.Errorf("%s: the state is %+v", x.authority, got)
		}
		said := config.Problems(loaded.Warnings).Error()
		if strings.Contains(said, x.authority+" expires soon") != (x.authority != "") {
			t.Errorf("%s: the warnings are %q", x.authority, said)
		}
	}
}

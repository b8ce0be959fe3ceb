// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/testing/testdaemon"
)

// TestTCP connects to a real daemon over TCP, without and with TLS: with its token, with another one, and without.
func TestTCP(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	token, other := write("token", "carol 0123456789abcdef0123\n"), write("other", "0123456789abcdef0124\n")
	cert, key := certificate(t)
	certFile, keyFile := write("cert.pem", cert), write("key.pem", key)
	for _, secure := range []bool{false, true} {
		c := config.Config{Cluster: t.Name()}
		c.Daemons = []config.Daemon{{Name: "solo", Addr: netip.MustParseAddrPort("127.0.0.1:0")}}
		c.Segments = []config.Segment{{Addr: c.Daemons[0].Addr, Kind: config.Unicast, Daemons: []int{0}}}
		c.Local.UnixSockets, c.Local.Listen = []string{}, []string{"127.0.0.1:0"}
		c.Admin.Listen, c.Admin.TokenFile = []string{"127.0.0.1:0"}, token
		if secure {
			c.Admin.CertFile, c.Admin.KeyFile = certFile, keyFile
		}
		log := &lines{}
		h := testdaemon.OnSockets(t).Serve(c, 0, slog.New(slog.NewTextHandler(log, nil)))
		reach := Reach{Dir: dir, Admin: h.AdminAddrs(), TokenFile: token}
		if secure {
			reach.CAFile = certFile
		}
		var b bytes.Buffer
		if err := Status(t.Context(), reach, Output{}, 0, &b); err != nil || !strings.Contains(b.String(), "daemon solo") {
			t.Errorf("TLS %v: %v\n%s", secure, err, b.String())
		}
		// Over TCP reload and drain are dangerous, too; and all that is refused has its line.
		if err := Drain(t.Context(), reach, Output{}, DrainOptions{}, io.Discard); code(err) != cli.ExitRefused || !strings.Contains(err.Error(), "over TCP") {
			t.Errorf("TLS %v: drain without permission: %v", secure, err)
		}
		for _, file := range []string{other, ""} {
			wrong := reach
			wrong.TokenFile = file
			if err := Terminate(t.Context(), wrong, Output{}, io.Discard); code(err) != cli.ExitRefused {
				t.Errorf("TLS %v: terminate with token file %q: %v", secure, file, err)
			}
		}
		if text := log.String(); !strings.Contains(text, `peer="token carol from 127.0.0.1:`) || !strings.Contains(text, "admin request refused") {
			t.Errorf("TLS %v: log\n%s", secure, text)
		}
		checkTLS(t, reach, secure)
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	}
}

// checkTLS checks the errors for wrong addresses and certificates.
func checkTLS(t *testing.T, reach Reach, secure bool) {
	t.Helper()
	if secure {
		plain := reach
		plain.CAFile = ""
		if err := Status(t.Context(), plain, Output{}, 0, io.Discard); err == nil || !strings.Contains(err.Error(), "uses TLS; add --admin-tls") {
			t.Errorf("a daemon with TLS, asked without: %v", err)
		}
		plain.TLS = true
		if err := Status(t.Context(), plain, Output{}, 0, io.Discard); err == nil || !strings.Contains(err.Error(), "the authority that signed the daemon's certificate") {
			t.Errorf("an unknown certificate: %v", err)
		}
		elsewhere := reach
		elsewhere.Admin = []string{strings.Replace(reach.Admin[0], "127.0.0.1", "localhost", 1)}
		if err := Status(t.Context(), elsewhere, Output{}, 0, io.Discard); err == nil || !strings.Contains(err.Error(), "use a name or an address from the daemon's certificate") {
			t.Errorf("another name: %v", err)
		}
		scheme := reach
		scheme.Admin = []string{"https://" + reach.Admin[0]}
		if err := Status(t.Context(), scheme, Output{}, 0, io.Discard); err == nil || !strings.Contains(err.Error(), "use HOST:PORT without a scheme") {
			t.Errorf("an address with a scheme: %v", err)
		}
	} else {
		secretly := reach
		secretly.TLS = true
		if err := Status(t.Context(), secretly, Output{}, 0, io.Discard); err == nil || !strings.Contains(err.Error(), "this address does not use TLS") {
			t.Errorf("a daemon without TLS, asked with it: %v", err)
		}
	}
}

// certificate is one for 127.0.0.1 that signs itself.
func certificate(t *testing.T) (cert, key string) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	about := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "evensong test"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, about, about, &k.PublicKey, k)
	if err != nil {
		t.Fatal(err)
	}
	pkcs, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs}))
}

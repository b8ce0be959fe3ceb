// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testtext"
)

// TestTCP connects to a real daemon over TCP, without and with TLS: with its token, with another one, and without.
func TestTCP(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		testtext.WriteFile(t, path, text)
		return path
	}
	token, other := write("token", "carol 0123456789abcdef0123\n"), write("other", "0123456789abcdef0124\n")
	ca := testcert.New(t)
	certFile, keyFile := ca.Sign(func(c *x509.Certificate) { c.DNSNames = nil }).Files(t, dir, "admin")
	for _, secure := range []bool{false, true} {
		c := config.Config{Cluster: t.Name()}
		c.Daemons = []config.Daemon{{Name: "solo", Addr: netip.MustParseAddrPort("127.0.0.1:0")}}
		c.Segments = []config.Segment{{Addr: c.Daemons[0].Addr, Kind: config.Unicast, Daemons: []int{0}}}
		c.Local.UnixSockets, c.Local.Listen = []string{}, []string{"127.0.0.1:0"}
		c.Admin.Listen, c.Admin.TokenFile = []string{"127.0.0.1:0"}, token
		if secure {
			c.Admin.CertFile, c.Admin.KeyFile = certFile, keyFile
		}
		log := &testtext.Buffer{}
		h := testdaemon.OnSockets(t).Serve(c, 0, slog.New(slog.NewTextHandler(log, nil)))
		reach := Reach{Dir: dir, Admin: h.AdminAddrs(), TokenFile: token}
		if secure {
			reach.CAFile = ca.File(dir)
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
	mistakes := map[string]func(*Reach){"this address does not use TLS": func(r *Reach) { r.TLS = true }}
	if secure {
		address := reach.Admin[0]
		mistakes = map[string]func(*Reach){
			"uses TLS; add --admin-tls":                          func(r *Reach) { r.CAFile = "" },
			"the authority that signed the daemon's certificate": func(r *Reach) { r.CAFile, r.TLS = "", true },
			"use HOST:PORT without a scheme": func(r *Reach) {
				r.Admin = []string{"https://" + address}
			},
			"use a name or an address from the daemon's certificate": func(r *Reach) {
				r.Admin = []string{strings.Replace(address, "127.0.0.1", "localhost", 1)}
			},
		}
	}
	for want, change := range mistakes {
		wrong := reach
		change(&wrong)
		if err := Status(t.Context(), wrong, Output{}, 0, io.Discard); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %q", wrong, err, want)
		}
	}
}

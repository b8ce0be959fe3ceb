// SPDX-License-Identifier: Apache-2.0

package config

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testcert"
)

func TestPeering(t *testing.T) {
	dir := t.TempDir()
	authority := testcert.New(t)
	ca := authority.File(dir)
	mutual := func(name string, edit func(*x509.Certificate)) string {
		cert, key := authority.Sign(edit).Files(t, dir, name)
		return fmt.Sprintf("PeerCA = %q\nPeerCertificate = %q\nPeerKey = %q\nPeerName = localhost\n", ca, cert, key)
	}
	good := mutual("good", nil)
	const tcp = "Transport = tcp\n"
	for _, row := range []struct {
		text, want string // want is a part of the error or of the warnings; empty: there are none
		isUnsealed bool
	}{
		{tcp + good, "", false},
		{"Transport = both\n" + good, "", true},
		{tcp + "Advertise = 192.0.2.7\n", "give each daemon its own --advertise", true},
		{good, "mutual TLS does not protect UDP", false},
		{"Advertise = 192.0.2.7\n", "no effect on UDP", false},
		{"Advertise = db1:4803\n", "give each daemon its own --advertise", true},
		{tcp + "Advertise = 0.0.0.0\n", "not the address of one machine", false},
		{tcp + strings.Replace(good, "PeerName = localhost\n", "", 1), "add PeerName", false},
		{tcp + strings.Replace(good, "= localhost", `= "*.example"`, 1), "*.example", false},
		{tcp + strings.Replace(good, "good.key", "none.key", 1), "PeerKey: ", false},
		{tcp + strings.Replace(good, "= localhost", `= "spiffe://a/b"`, 1), `lacks the alternative name "spiffe://a/b"`, false},
		{tcp + mutual("server", func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }), "clientAuth", false},
		{tcp + mutual("old", func(c *x509.Certificate) { c.NotAfter = time.Now() }), "other daemons refuse it", false},
	} {
		path := filepath.Join(dir, "evensong.conf")
		write(t, path, "Spread_Segment unicast {\na 192.0.2.1\nb 192.0.2.2\n}\n"+row.text)
		c, err := Read(path, nil, func(string) (string, bool) { return "", false }, os.Hostname)
		got := ""
		if err != nil || len(c.Warnings) > 0 {
			got = fmt.Sprint(err, c.Warnings)
		}
		if !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%sgot %q, want %q", row.text, got, row.want)
		}
		if _, isUnsealed := c.Unsealed(); err == nil && isUnsealed != row.isUnsealed {
			t.Errorf("%sthe warning about the key: %v", row.text, isUnsealed)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"evensong/internal/testing/testcert"
)

func TestAddressProblems(t *testing.T) {
	t.Chdir(t.TempDir())
	testcert.New(t).Sign(func(c *x509.Certificate) { c.DNSNames = []string{"*.example.org"} }).Files(t, ".", "d")
	for _, row := range []struct{ daemons, settings, want string }{
		{"a 10.0.0.1; b 10.0.0.2", "", "announces (10.0.0.1)"},
		{"a 10.0.0.1 { 10.0.0.1 C 127.0.0.1 }; b 10.0.0.2", "", "announces (10.0.0.1)"},
		{"a 10.0.0.1 { D 10.0.0.1 C 127.0.0.1 }; b 10.0.0.2", "", ""},
		{"a = db1; b = db2", "", "db1"},
		{"a = db1.example.org; b = db2", "EtcdListen = https://:2379", ""},
		{"a 127.0.0.1; b 127.0.0.2", "EtcdListen = :2379", ""},
		{"a 10.0.0.1", "EtcdListen = :2379", ""},
		{"a 10.0.0.1", "EtcdListen = https://:2379", "not valid for 10.0.0.1"},
		{"a 10.0.0.1", "EtcdListen = https://:2379; EtcdAdvertise = db1.example.org:2379", ""},
		{"a 127.0.0.1", "EtcdListen = :2379", "has the address 127.0.0.1"},
		{"a = localhost", "EtcdListen = 0.0.0.0:2379", "lose this daemon"},
		{"a 127.0.0.1", "EtcdListen = :2379; EtcdAdvertise = 127.0.0.1:2379", ""},
		{"a 127.0.0.1", "EtcdListen = 127.0.0.1:2379", ""},
	} {
		const files = "TLSCertificate = d.crt; TLSKey = d.key; "
		c := readFile(t, "Spread_Segment unicast {; "+row.daemons+"; }; "+files+row.settings)()
		got := AddressProblems(&c, 0)
		if (got == nil) != (row.want == "") || !strings.Contains(fmt.Sprint(Preflight(&c, 0)), row.want) {
			t.Errorf("%+v: %v", row, got)
		}
	}
}

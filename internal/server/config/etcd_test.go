// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestEtcdSettings(t *testing.T) {
	const certificate = " --tls-certificate=c --tls-key=k"
	for args, want := range map[string]string{
		"--etcd-listen=:2379":                                   "",
		"--etcd-listen=http://[::1]:2379/":                      "",
		"--etcd-listen=https://db1:2379" + certificate:          "",
		"--etcd-listen=https://:2379":                           "set TLSCertificate",
		"--etcd-listen=:2379 --tls-required=true" + certificate: "write https://",
		"--etcd-listen=2379":                                    "is not HOST:PORT",
		"--etcd-listen=unix://etcd:2379":                        "neither http:// nor https://",
		"--etcd-listen=http://a:2379,http://b:2379":             "is a list",
		"--etcd-listen=a:65536":                                 "up to 65535",
		"--etcd-listen=a/b:1":                                   "neither a host name",
		"--etcd-advertise=http://[::]:2379":                     "cannot connect",
		"--etcd-advertise=a:0":                                  "cannot connect",
		"--etcd-advertise=" + strings.Repeat("a", 250) + ":1":   "too long",
	} {
		_, err := Assemble(nil, flags(t, strings.Fields(args)...), env(nil), hostAlpha)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v; want %q", args, err, want)
		}
	}
}

// The URL of an address is that address again.
func FuzzEtcdAddress(f *testing.F) {
	for _, s := range []string{":2379", "https://[fe80::1%eth0]:1/", "http://a.b:0"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		a, err := ParseEtcdAddress(s)
		if err != nil {
			return
		}
		if again, err := ParseEtcdAddress(a.URL()); again != a || err != nil {
			t.Errorf("%q is %+v, but its URL is %+v, %v", s, a, again, err)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestEtcdSettings(t *testing.T) {
	const certificate = " --tls-certificate=c --tls-key=k"
	for args, want := range map[string]string{
		"--etcd-listen=:2379":                                                                 "",
		"--etcd-listen=http://[::1]:2379/":                                                    "",
		"--etcd-listen=https://db1:2379" + certificate:                                        "",
		"--etcd-listen=https://:2379":                                                         "set TLSCertificate",
		"--etcd-listen=:2379 --tls-required=true" + certificate:                               "write https://",
		"--etcd-listen=2379":                                                                  "is not HOST:PORT",
		"--etcd-listen=unix://etcd:2379":                                                      "neither http:// nor https://",
		"--etcd-listen=http://a:2379,http://b:2379":                                           "",
		"--etcd-listen=a:1 --etcd-listen=b:1 --etcd-listen=a:1":                               "http://a:1 and http://a:1 overlap",
		"--etcd-listen=0.0.0.0:1,127.0.0.1:1":                                                 "overlap",
		"--etcd-listen=,":                                                                     "no address",
		"--etcd-listen=:1,https://:2":                                                         "set TLSCertificate",
		"--etcd-advertise=http://a:2379,http://b:2379":                                        "is a list",
		"--etcd-listen=https://:1,localhost:1,[::1]:2 --tls-required=true" + certificate:      "",
		"--etcd-listen=https://:1,10.0.0.1:2 --tls-required=true" + certificate:               "write https://",
		"--etcd-listen=https://:1 --etcd-metrics-listen=:2 --tls-required=true" + certificate: "",
		"--etcd-metrics-listen=:2":                                                            "set EtcdListen",
		"--etcd-listen=:1 --etcd-metrics-listen=a:1":                                          "another port",
		"--etcd-listen=:1 --etcd-metrics-listen=https://:2":                                   "set TLSCertificate",
		"--peer=db1=http://host:2380":                                                         "write only host, because",
		"--bind=https://[fd00::1]:2380":                                                       "write only fd00::1, because",
		"--etcd-listen=a:65536":                                                               "up to 65535",
		"--etcd-listen=a/b:1":                                                                 "neither a host name",
		"--etcd-advertise=http://[::]:2379":                                                   "cannot connect",
		"--etcd-advertise=a:0":                                                                "cannot connect",
		"--etcd-advertise=" + strings.Repeat("a", 250) + ":1":                                 "too long",
	} {
		_, err := Assemble(nil, flags(t, strings.Fields(args)...), env(nil), hostAlpha)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v; want %q", args, err, want)
		}
	}
}

func TestEtcdWarnings(t *testing.T) {
	const (
		daemons     = "Spread_Segment unicast {\na 10.0.0.1\nb 10.0.0.2\n}\n"
		authorities = "TLSCertificate = c\nTLSKey = k\nTLSClientCA = ca\n"
	)
	for _, c := range []struct{ settings, flag, want string }{
		{authorities + "EtcdListen = https://:2379,http://127.0.0.1:2379", "", ""},
		{authorities + `EtcdListen = "https://:2379, :2380"`, "", "refuses the clients of http://:2380"},
		{authorities + "EtcdListen = https://:2379\nEtcdMetricsListen = http://:2381", "", ""},
		{"EtcdListen = :2379\nEtcdAdvertise = a:2379", "", "EtcdAdvertise gives all daemons"},
		{"EtcdListen = :2379\nEtcdAdvertise = a:2379", "--etcd-advertise=b:2379", ""},
	} {
		file := mustParse(t, daemons+c.settings+"\n")
		all, err := Assemble(&file, flags(t, strings.Fields(c.flag)...), env(nil), hostAlpha)
		got := fmt.Sprint(all.Warnings)
		if err != nil || strings.Contains(got, "Etcd") != (c.want != "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}

func TestEtcdFlagsNameOurFlags(t *testing.T) {
	for _, row := range etcdFlags {
		for _, m := range regexp.MustCompile(`--([a-z-]+)`).FindAllStringSubmatch(row.advice, -1) {
			_, exists := settingOf(m[1])
			if !exists && m[1] != "config" && m[1] != "help" {
				t.Errorf("the advice for %s names --%s", row.names, m[1])
			}
		}
	}
}

func TestEtcdVariables(t *testing.T) {
	got := EtcdVariables([]string{
		"ETCD_KEY_FILE=secret", "ETCD_DATA_DIR=", "ETCD_SERVICE_HOST=10.0.0.1", "ETCDCTL_API=3", "KEY_FILE=k",
	})
	const want = "[ETCD_KEY_FILE: warning: Evensong ignores etcd's variables; use --tls-key]"
	if fmt.Sprint(got) != want {
		t.Errorf("got %v", got)
	}
}

func TestFilesOfEtcd(t *testing.T) {
	const guide = "evensong help coming-from-etcd"
	for text, want := range map[string][]string{
		"# ETCD_DEBUG=1\nexport ETCD_LISTEN_CLIENT_URLS=secret\n": {guide, "f:2:1"},
		"[Service]\nEnvironment=\"ETCD_DATA_DIR=secret\"\n":       {guide},
		"name: etcd\ncommand:\n- etcd\n- --key-file=secret\n":     {guide, "f:4:1"},
		"name: secret\nclient-transport-security:\n  key-file: k\npeer-transport-security:\n  cert-file: c\n": {
			guide,
		},
		strings.Repeat("data-dir: secret\n", 2*maxErrors):           {guide},
		`{"data-dir": "secret"}`:                                    {guide},
		"Spread_Segment unicast { a 10.0.0.1 }\nETCD_NAME=secret\n": {"variable of etcd: use --name"},
		"name: a\nlog-level: info\n":                                {"unknown directive"},
	} {
		_, err := Parse("f", []byte(text))
		got := fmt.Sprint(err)
		for _, part := range want {
			if !strings.Contains(got, part) || strings.Contains(got, "secret") {
				t.Errorf("%q: %s\nwant %q, and no value", text, got, part)
			}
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

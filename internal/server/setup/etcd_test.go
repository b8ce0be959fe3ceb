// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"evensong/internal/server/config"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/host"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
)

// etcdConfig returns the configuration of a file in which "; " ends a line.
func etcdConfig(t testing.TB, text string) *config.Config {
	t.Helper()
	users := testtext.TempFile(t, "users", "alice:abJnggxhB/yWI\n")
	c, err := config.Parse("f", []byte(strings.NewReplacer("; ", "\n", "USERS", users).Replace(text)+"\n"))
	if err == nil {
		c.Access, err = config.LoadAccess(&c)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

func TestEtcdAddresses(t *testing.T) {
	for _, c := range []struct{ daemons, settings, binds, url string }{
		{"a 10.0.0.1", "EtcdListen = :2379", "", "http://10.0.0.1:2379"},
		{"a 10.0.0.1", "EtcdListen = 0.0.0.0:2379", "0.0.0.0", "http://10.0.0.1:2379"},
		{"a fd00::1", "EtcdListen = [::]:2379", "::", "http://[fd00::1]:2379"},
		{"a = db1.example.org", "EtcdListen = :2379", "", "http://db1.example.org:2379"},
		{"a 10.0.0.1 { D 10.0.0.1  C 10.20.0.1 }", "EtcdListen = :2379", "10.20.0.1", "http://10.20.0.1:2379"},
		{"a 127.0.0.2; b 127.0.0.3", "EtcdListen = :2379", "127.0.0.2", "http://127.0.0.2:2379"},
		{"a 10.0.0.1", "EtcdListen = :2379; EtcdAdvertise = etcd:80", "", "http://etcd:80"},
		{"a 10.0.0.1", "EtcdListen = 127.0.0.1:2379,:2380", "127.0.0.1 ", "http://10.0.0.1:2380"},
		{"a 10.0.0.1", "EtcdListen = 127.0.0.1:2379,:2379", "127.0.0.1 10.0.0.1", "http://10.0.0.1:2379"},
		{"a 10.0.0.1", "EtcdListen = 127.0.0.2:1,127.0.0.1:1", "127.0.0.2 127.0.0.1", "http://127.0.0.2:1"},
	} {
		conf := etcdConfig(t, "Spread_Segment unicast {; "+c.daemons+"; }; "+c.settings)
		list, err := etcdAddresses(conf, 0)
		if err != nil {
			t.Fatal(err)
		}
		var hosts []string
		for _, a := range list {
			hosts = append(hosts, a.Host)
		}
		url := etcdURL(conf, 0, list)
		if strings.Join(hosts, " ") != c.binds || url != c.url {
			t.Errorf("%+v: binds %q, announces %s", c, hosts, url)
		}
	}
}

const oneDaemon = "Spread_Segment unicast { a 10.0.0.1 }; EtcdListen = :2379; "

func TestEtcdGuarded(t *testing.T) {
	for settings, want := range map[string]bool{
		"": false,
		`AllowedAuthMethods = "NULL PWORD"; AccessPasswordFile = USERS`:                              false,
		`AllowedAuthMethods = PWORD; AccessPasswordFile = USERS`:                                     true,
		`AllowedAuthMethods = "NULL PWORD"; RequiredAuthMethods = PWORD; AccessPasswordFile = USERS`: true,
		"AccessRules {; allow read,change space=etcd from=10.0.0.0/8; }":                             false,
		"AccessRules {; allow read,change cert=kube; }":                                              true,
		"AccessRules {; allow read,change from=unix; allow read,change cert=kube; }":                 true,
		"AccessRules {; allow read; allow change name=alice; }":                                      true,
		"AccessRules {; allow open cert=*; deny open; allow read,change; }":                          true,
	} {
		warnings := fmt.Sprint(etcdPreflight(etcdConfig(t, oneDaemon+settings), 0))
		if strings.Contains(warnings, "need no credentials") == want || strings.Contains(warnings, "has no TLS") != want {
			t.Errorf("%s: %s", settings, warnings)
		}
	}
}

func TestEtcdPortInUse(t *testing.T) {
	ServeEtcd = func(context.Context, *EtcdPort) {}
	defer func() { ServeEtcd = nil }()
	etcd := testport.Listen(t)
	c := Loopback("", []uint16{0}, func(int) string { return "a" })
	c.Local.Listen, c.Local.UnixSockets, c.Etcd.Listen = []string{}, []string{}, etcd.Addr().String()
	h, build, err := Assemble(&c, 0, nil)
	if err == nil {
		_, err = Start(h, build)
	}
	if !errors.Is(err, host.ErrBind) || !strings.Contains(err.Error(), "If etcd runs on this machine") {
		t.Error(err)
	}
}

func TestEtcdWarnings(t *testing.T) {
	const daemon = "Spread_Segment unicast { a 10.0.0.1 }; "
	for settings, want := range map[string]string{
		"EtcdListen = :4803": "TCP port of the daemon's other clients",
		`EtcdListen = 127.0.0.1:2379; AllowedAuthMethods = "NULL PWORD"; AccessPasswordFile = USERS`: "has passwords, but",
	} {
		if warnings := fmt.Sprint(etcdPreflight(etcdConfig(t, daemon+settings), 0)); !strings.Contains(warnings, want) {
			t.Errorf("%s: %s", settings, warnings)
		}
	}
}

func TestEtcdLimitsNeedMemory(t *testing.T) {
	for _, c := range []struct {
		settings  string
		mebibytes int64
		want      string
	}{
		{"", 16, ""},
		{"EtcdMaxRequestBytes = 10MiB", 0, ""}, // unknown
		{"EtcdMaxRequestBytes = 10MiB", 671, "EtcdMaxRequestBytes = 10485760 needs 672 MiB"},
		{"EtcdMaxRequestBytes = 10MiB; EtcdMaxTxnOps = 10000", 672, ""},
		{"EtcdMaxTxnOps = 10000", 468, "EtcdMaxTxnOps = 10000 needs 469 MiB"},
		{"EtcdMaxTxnOps = 10000", 469, ""},
		{"EtcdMaxRequestBytes = 10MiB; EtcdMaxTxnOps = 10000", 468, "more memory\nEtcdMaxTxnOps = 10000 needs"},
	} {
		err := checkEtcdLimits(etcdConfig(t, oneDaemon+c.settings), goruntime.Memory{Bytes: c.mebibytes << 20})
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

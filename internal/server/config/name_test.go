// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// TestShortName: names that are derived from longer ones are part of what daemons agree on, so these never change.
func TestShortName(t *testing.T) {
	for long, want := range map[string]string{
		"till":                      "till",
		"nineteen-characters":       "nineteen-characters",
		"evensong-7d9c5b8f6d-x2x4q": "evenso~fqpbyo~x2x4q",
		"till.shop.example.com":     "till~avminj",
	} {
		if got := ShortName(long); got != want {
			t.Errorf("%s: got %s, want %s", long, got, want)
		}
	}
	seen := map[string]string{}
	for i := range 5000 {
		for _, long := range []string{fmt.Sprintf("web-frontend-%08d", i), fmt.Sprintf("%08d-web-frontend", i), fmt.Sprintf("host.site-%08d.example.com", i)} {
			short := ShortName(long)
			if checkDaemonName(short) != nil || len(short) > MaxNameLength || seen[short] != "" {
				t.Fatalf("%s is called %s, as is %q", long, short, seen[short])
			}
			seen[short] = long
		}
	}
}

// TestLongNames: a long name works wherever an operator writes it, and is explained once.
func TestLongNames(t *testing.T) {
	const pod, short = "evensong-7d9c5b8f6d-x2x4q", "evenso~fqpbyo~x2x4q"
	podName := func() (string, error) { return pod + ".evensong.svc", nil }
	for _, args := range [][]string{
		nil,
		{"--peer=other=10.0.0.2"},
		{"--name=" + pod},
		{"--name=" + short, "--peer=" + pod + "=10.0.0.1,other=10.0.0.2"},
	} {
		c, err := Assemble(nil, flags(t, args...), env(nil), podName)
		if err != nil || c.Daemons[0].Name != short || c.Local.Name != short || len(c.Daemons) > 2 {
			t.Errorf("%v: %v, daemons %v", args, err, c.Names())
		}
		if explained := len(c.Warnings) == 1 && strings.Contains(c.Warnings[0].Text, pod+`" becomes `+short); explained != (len(args) < 2) {
			t.Errorf("%v: warnings %v", args, c.Warnings)
		}
	}

	file := mustParse(t, "Spread_Segment unicast {\n "+pod+" 10.0.0.1\n evensong-7d9c5b8f6d-9zz4q 10.0.0.2\n a-host-with.a-long-domain.example.com\n third-long-name-of-many 10.0.0.4 }")
	if len(file.Warnings) != 1 || !strings.HasSuffix(file.Warnings[0].Text, "and 1 more") {
		t.Errorf("warnings %v", file.Warnings)
	}
	for _, flag := range []string{pod, short, ""} {
		var args []string
		if flag != "" {
			args = append(args, "--name="+flag)
		}
		c, err := Assemble(&file, flags(t, args...), env(nil), podName)
		if err != nil {
			t.Fatal(err)
		}
		id, err := Identify(&c, c.Local.Name, func() (Host, error) {
			return Host{Name: pod, Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}, nil
		})
		if err != nil || id.Index != 0 || len(c.Warnings) != 1 {
			t.Errorf("%q: %+v, %v, warnings %v", flag, id, err, c.Warnings)
		}
	}
}

func TestFindName(t *testing.T) {
	for _, r := range []struct{ list, name, want string }{
		{"DB1 db1", "db1", "db1"},
		{"db1.example.test db1", "db1", "db1"},
		{"db1 db2", "DB2", "db2"},
		{"db1 db2", "db2.example.test.", "db2"},
		{"db1.x db1.y", "DB1.Y", "db1.y"},
		{"till.shop.example.com", "till~avminj", "till.shop.example.com"},
		{"till~avminj", "till.shop.example.com", "till~avminj"},
		{"db1 db1", "DB1", "db1"},
		{"db1.x", "db1.y", ""},
		{"10.0.0.1", "10", ""},
		{"db1.x db1.y", "db1", "ambiguous"},
		{"DB1 Db1", "db1", "ambiguous"},
	} {
		list := strings.Fields(r.list)
		got := ""
		i, err := FindName(list, r.name)
		if err != nil {
			got = "ambiguous"
		} else if i >= 0 {
			got = list[i]
		}
		if got != r.want {
			t.Errorf("%s in %s: %q, want %q", r.name, r.list, got, r.want)
		}
	}
}

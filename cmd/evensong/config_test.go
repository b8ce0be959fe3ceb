// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testtext"
)

// TestConfigCommand runs the commands like a user and checks their output and exit status.
func TestConfigCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{
		"good.conf":  "Spread_Segment 10.0.0.255 { a 10.0.0.1\n b 10.0.0.2 }\nDebugInitialSequence\n",
		"other.conf": "Spread_Segment 10.0.0.255 { b 10.0.0.2\n a 10.0.0.1 }\n",
		"rules.conf": "Spread_Segment 10.0.0.255 { a 10.0.0.1\n b 10.0.0.2 }\nWindow = 90\nDaemonUser = evensong\nEventTimeStamp\nAccessRules {\n deny join group=x\n}\n",
		"bad.conf":   "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\nWidnow = 1\nTokenTimeout = x\n",
	} {
		testtext.WriteFile(t, name, content)
	}
	testtext.WriteFile(t, "tokens", strings.Repeat("é", 32))
	testcert.New(t).Named("a").Files(t, ".", "a")
	t.Setenv("EVENSONG_CLUSTER", "choir")
	for _, row := range []struct {
		args   string
		status int
		want   []string
	}{
		{"check good.conf", 0, []string{"good.conf:3:1: warning: Evensong ignores", "2     b       10.0.0.2:4803",
			"warning: the daemons have no cluster key: other machines on the network can read and forge their traffic", "no errors, 2 warnings"}},
		{"check good.conf --transport tcp --datagram-path batch", 0, []string{
			"notice: the address 10.0.0.255 of a segment has no effect with Transport = tcp",
			"notice: DatagramPath has no effect", "warning: clients on other machines share TCP port 4803",
		}},
		{"check good.conf --transport tcp -n a", 3, []string{"error: clients on other machines share TCP port 4803"}},
		{"check -c good.conf", 0, []string{"broadcast", "a voter refuses updates", "2 notices"}},
		{"check good.conf --state-dir s", 0, []string{"1 notice"}},
		{"check good.conf --data-durability memory", 0, []string{"1 notice"}},
		{"check good.conf --tls-certificate a.crt --tls-key a.key --tls-client-ca a.crt", 0, []string{"implies TLS"}},
		{"check good.conf -n a --admin-listen 127.0.0.1:1 --admin-token-file tokens", 3, []string{"printable ASCII"}},
		{"check bad.conf", 3, []string{"bad.conf:2:1: error", "did you mean Window?", "bad.conf:3:16: error", "2 errors"}},
		{"check bad.conf --window=0", 3, []string{"bad.conf:2:1: error", "--window: error", "3 errors"}},
		{"check missing.conf", 3, []string{"missing.conf"}},
		{"check good.conf -c bad.conf", 2, nil},
		{"check good.conf -o yaml", 2, nil},
		{"show -c good.conf --origin --token-timeout=250ms", 0, []string{"--token-timeout", "250ms", "EVENSONG_CLUSTER", "choir"}},
		{"show good.conf --origin", 0, []string{"2     b       10.0.0.2:4803", "EVENSONG_CLUSTER"}},
		{"show good.conf -c bad.conf", 2, nil},
		{"show --peer=b=10.0.0.2 -n a", 0, []string{"b       10.0.0.2:4803"}},
		{"diff good.conf good.conf", 0, []string{"are equivalent"}},
		{"diff good.conf other.conf", 1, []string{"order of daemons differs: good.conf lists a as the 1st, other.conf as the 2nd"}},
		{"diff good.conf rules.conf", 1, []string{"a reload applies:\n", "  Window: 90 instead of default (rules.conf:3)\n", "  EventTimeStamp: ",
			"  access rules: 1 instead of 0\na restart applies:\n  DaemonUser: evensong instead of default (rules.conf:4)\n"}},
		{"diff other.conf rules.conf -o json", 1, []string{`"order of daemons differs: `, `"at_restart": [`}},
		{"diff good.conf bad.conf", 3, nil},
	} {
		t.Run(row.args, func(t *testing.T) {
			status, out, stderr := evensong(strings.Fields("config " + row.args)...)
			if status != row.status {
				t.Errorf("status %d, want %d: %s", status, row.status, stderr)
			}
			for _, want := range row.want {
				if !strings.Contains(out, want) {
					t.Errorf("no %q in:\n%s", want, out)
				}
			}
		})
	}
}

// TestNoFile: a check and a start say first that there is no file. Under the name of Spread's daemon that is an error.
func TestNoFile(t *testing.T) {
	t.Chdir(t.TempDir())
	old := config.SearchPath
	config.SearchPath = []string{"spread.conf", "etc/spread.conf"}
	t.Cleanup(func() { config.SearchPath = old })
	for _, row := range []struct{ args, want string }{
		{"config check", "warning: no configuration file found; the daemon runs alone\n    choose a file with -c, or create one of spread.conf, etc/spread.conf\n"},
		{"config check --peer=b=10.0.0.2", "notice: no configuration file found; using the daemons of --peer\n"},
		{"config show", "warning: no configuration file found"},
		{"config show --peer=b=10.0.0.2", "RANK"},
	} {
		var out, stderr bytes.Buffer
		if status := run(append([]string{"evensong"}, strings.Fields(row.args)...), nil, &out, &stderr); status != 0 || !strings.HasPrefix(out.String(), row.want) {
			t.Errorf("%s: status %d, want %q first\n%s%s", row.args, status, row.want, out.String(), stderr.String())
		}
	}
	for _, args := range []string{"-n a", "-n a -c wrong.conf"} {
		var stderr bytes.Buffer
		status := run(append([]string{"/usr/sbin/spread"}, strings.Fields(args)...), nil, nil, &stderr)
		want := "spread.conf, etc/spread.conf"
		if strings.Contains(args, "wrong") {
			want = "wrong.conf"
		}
		if status != cli.ExitConfig || !strings.Contains(stderr.String(), want) {
			t.Errorf("spread %s: status %d, %s", args, status, stderr.String())
		}
	}
	c, err := config.Read("", nil, os.LookupEnv, os.Hostname)
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	noteSource(&c, slog.New(slog.NewTextHandler(&log, nil)))
	if !strings.Contains(log.String(), `level=WARN msg="no configuration file found; the daemon runs alone" reason="no file is set with -c, and none of these exists: spread.conf, etc/spread.conf"`) {
		t.Errorf("first line of the log: %s", log.String())
	}
}

func TestConfigCheckJSON(t *testing.T) {
	name := testtext.TempFile(t, "bad.conf", "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\nWidnow = 1\n")
	code, out, _ := evensong("config", "check", "-o", "json", name)
	if code == 0 {
		t.Error("no error")
	}
	var got struct {
		Valid    bool
		Problems []struct {
			Line, Column         int
			Severity, Text, Hint string
		}
	}
	err := json.Unmarshal([]byte(out), &got)
	if err != nil || got.Valid || len(got.Problems) != 1 ||
		got.Problems[0].Line != 2 || got.Problems[0].Severity != "error" {
		t.Errorf("%v: %s", err, out)
	}
}

// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"evensong/internal/proto/session"
	"evensong/internal/server/password"
)

// TestNetworksFile: what an access file means, and each mistake with its place.
func TestNetworksFile(t *testing.T) {
	const file = "\ufeff# who may come\n\n  unix   # this machine\nlocal\r\n\n10.0.0.7\n10.1.0.0/16\nfd00::/8\t# ours\n::1\n::ffff:10.9.9.9\n0.0.0.0/32"
	list, problems := parseNetworks("f", []byte(file))
	if len(problems) != 1 || !strings.Contains(problems.Error(), "f:3:1: warning: the Spread toolkit ignores lines below a blank line, but Evensong reads this line (also in 7 more lines)") {
		t.Fatal(problems)
	}
	for addr, want := range map[string]bool{
		"0.0.0.0": true, "127.3.3.3": true, "::1": true, "10.0.0.7": true, "10.0.0.8": false, "10.1.255.255": true, "10.2.0.0": false,
		"fd00::5": true, "fe80::5": false, "10.9.9.9": true, "192.0.2.1": false,
	} {
		if got := list.Contains(netip.MustParseAddr(addr)); got != want {
			t.Errorf("%s: %v", addr, got)
		}
	}
	for _, row := range []struct{ file, want string }{
		{"10.0.0.1\n\n  10.0.0\n", "f:3:3: error: \"10.0.0\" is not an address"},
		{"Local", "f:1:1: error: \"Local\" is not an address, a network, unix or local; did you mean local?"},
		{"unix local", "f:1:1: warning: the line has several entries; the daemon uses \"unix\" and ignores \"local\"; write each entry on its own line"},
		{"10.0.0.1, 10.0.0.2", "f:1:1: warning: the line has several entries; the daemon uses \"10.0.0.1\" and ignores \"10.0.0.2\""},
		{"10.0.0.1 the till\n10.0.0.2; desk", "f:1:1: notice: Evensong ignores text after an address (also in 1 more line)"},
		{"\n 0.0.0.0/0 # all", "f:2:2: error: network \"0.0.0.0/0\" looks like all hosts, but the Spread toolkit admits none; to admit every IPv4 host, write 0.0.0.0/1 and 128.0.0.0/1"},
		{"10.0.0.0/0", "looks like all hosts"},
		{"10.0.0.0/00", "looks like all hosts"},
		{"10.0.0.0 /24", "write 10.0.0.0/24"},
		{"10.0.0.0 255.255.255.0", "the prefix length of a network is a number of bits, not 255.255.255.0; write 10.0.0.0/24"},
		{"10.0.0.0/255.255.0.0", "write 10.0.0.0/16"},
		{"fd00::1/64", "f:1:1: warning: Evensong reads \"fd00::1/64\" as the network fd00::/64; write fd00::/64"},
		{"10.0.0.0/33", "f:1:1: error: network \"10.0.0.0/33\": use a prefix length of 0 to 32"},
		{"10.0.0.0/", "the prefix length after the / is missing"},
		{"fd00::/200", "0 to 128"},
		{"x/8", "is not a network"},
		{"::ffff:10.0.0.0/104", "write the address in IPv4 form"},
		{"fe80::1%eth0", "remove the zone after the %"},
		{"10.0.0.1/8", "f:1:1: error: network \"10.0.0.1/8\" has host bits set, so the Spread toolkit admits no host; write 10.0.0.0/8 for the network, or 10.0.0.1 for the host"},
		{"10.0.0.1x", "is not an address"},
		{"# nobody\n", "f:1:1: warning: the file lists no "},
		{"", "lists no "},
		{"a\x00b", "zero bytes"},
		{strings.Repeat("10.0.0.1\n", maxAccessEntries+1), "f:10001:1: error: more than 10000 entries"},
		{strings.Repeat("#", MaxFileSize+1), "larger than"},
	} {
		_, problems := parseNetworks("f", []byte(row.file))
		if len(problems) != 1 || !strings.Contains(problems.Error(), row.want) {
			t.Errorf("%.40q: got %v, want %s", row.file, problems, row.want)
		}
	}
	_, problems = parseNetworks("f", []byte(strings.Repeat("x\n", 1000)))
	if len(problems) != maxErrors+1 {
		t.Errorf("%d problems of a hopeless file", len(problems))
	}
}

// TestNetworksOfTheOriginal: lines that Spread reads although they hold more than an address.
func TestNetworksOfTheOriginal(t *testing.T) {
	for _, row := range []struct{ line, in, out string }{
		{"localhost", "127.0.0.1", "0.0.0.0"},
		{"localhost.localdomain # me", "127.9.9.9", "10.0.0.1"},
		{"unixsocket", "0.0.0.0", "127.0.0.1"},
		{"10.0.0.7 till", "10.0.0.7", "10.0.0.8"},
		{"10.0.0.7#till", "10.0.0.7", "10.0.0.8"},
		{"10.0.0.7\ttill, in the shop", "10.0.0.7", "10.0.0.8"},
		{"010.000.000.010", "10.0.0.10", "8.0.0.8"},
		{"010.001.000.000/016", "10.1.2.3", "10.2.0.1"},
		{"0.0.0.0/1", "10.0.0.1", "192.0.2.1"},
	} {
		list, problems := parseNetworks("f", []byte(row.line))
		if problems.Errors() > 0 || !list.Contains(netip.MustParseAddr(row.in)) || list.Contains(netip.MustParseAddr(row.out)) {
			t.Errorf("%q: %v, %v", row.line, list, problems)
		}
	}
}

// newHash is a bcrypt hash of "patroni-Xk29fq71".
const newHash = "$2b$05$abcdefghijklmnopqrstuuDk3grtahsgrDuEx7//9UhN5fy6aYzUW"

func TestPasswordsFile(t *testing.T) {
	long := strings.Repeat("u", 128)
	users, problems := parsePasswords("f", []byte("# users\n\n"+long+":"+newHash+"\nbob:x/cjcjzF3wSII   # secret\n"))
	if len(users) != 2 || users[long] != newHash || users["bob"] != "x/cjcjzF3wSII" {
		t.Errorf("users: %v", users)
	}
	if len(problems) != 1 || !strings.Contains(problems.Error(), `f:4:1: warning: user "bob" has an old crypt hash`) {
		t.Errorf("problems: %v", problems)
	}
	for _, row := range []struct{ file, want string }{
		{"alice", "f:1:1: error: the line has no colon between user and hash"},
		{":abJnggxhB/yWI", "the user name has 0 bytes; use 1 to 128"},
		{strings.Repeat("u", 129) + ":abJnggxhB/yWI", "129 bytes"},
		{" alice:abJnggxhB/yW", "f:1:8: error: user \"alice\": not a traditional crypt hash: its length is 12, not 13"},
		{"alice:$6$abc$def", "not a bcrypt hash"},
		{"alice:$2b$15" + newHash[6:], "too high: 15; use at most 14"},
		{"alice:*", "remove the line to refuse this user"},
		{"alice:", "remove the line to refuse this user"},
		{"alice:abJnggxhB/yWI:0", "its length is 15"},
		{"a:" + newHash + "\n\na:abJnggxhB/yWI", "f:3:1: error: user \"a\" is already on line 1"},
		{"", "lists no "},
	} {
		_, problems := parsePasswords("f", []byte(row.file))
		if len(problems) != 1 || !strings.Contains(problems.Error(), row.want) {
			t.Errorf("%q: got %v, want %s", row.file, problems, row.want)
		}
	}
}

// FuzzAccessFiles: no text makes a parser panic. Each problem is one line, and points into the text. Accepted entries
// are within the bounds.
func FuzzAccessFiles(f *testing.F) {
	f.Add([]byte("# c\nunix\nlocal\n10.0.0.1/8\nfd00::/8\nalice:abJnggxhB/yWI\n\tx # y\n"))
	f.Add([]byte("localhost x\n010.0.0.1/08\n\n1.2.3.4 255.255.0.0, 5.6.7.8\n0.0.0.0/0\nunix;\n1.2.3.0 /24"))
	f.Add([]byte("::ffff:1.2.3.4/96\nfe80::1%x\n\ufeffa:b:c\n:\n1.2.3.4/\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		list, problems := parseNetworks("f", data)
		users, more := parsePasswords("f", data)
		lines := strings.Count(plainText(data), "\n") + 1
		for _, p := range append(problems, more...) {
			if p.Line < 0 || p.Line > lines || p.Text == "" || strings.Contains(p.String(), "\n") {
				t.Errorf("problem %q", p)
			}
		}
		if len(list) > 2*maxAccessEntries || len(users) > maxAccessEntries {
			t.Errorf("%d networks, %d users", len(list), len(users))
		}
		for user, hash := range users {
			if err := password.Validate(hash); err != nil {
				t.Errorf("user %q: %v", user, err)
			}
		}
		list.Contains(netip.IPv4Unspecified())
	})
}

// inDir runs the test in an empty directory with another one in place of /etc, and returns both. SearchPath has only
// the file in the first one.
func inDir(t *testing.T) (here, etc string) {
	t.Helper()
	here, etc = t.TempDir(), t.TempDir()
	t.Chdir(here)
	oldDir, oldPath := accessDir, SearchPath
	accessDir, SearchPath = etc, []string{"spread.conf"}
	t.Cleanup(func() { accessDir, SearchPath = oldDir, oldPath })
	return here, etc
}

func write(t *testing.T, path, text string) {
	t.Helper()
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

func names(ms []session.AuthMethod) string {
	var out []string
	for _, m := range ms {
		s := m.Name
		if m.Required {
			s += "!"
		}
		if m.Unlisted {
			s += "-"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

// TestLoadAccess: which methods a daemon offers and requires, and where it looks for their files.
func TestLoadAccess(t *testing.T) {
	here, etc := inDir(t)
	const head = "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\n"
	load := func(text string) (*Access, error) {
		t.Helper()
		return LoadAccess(new(mustParse(t, head+text)))
	}
	for _, row := range []struct{ text, want string }{
		{"", "NULL"},
		{"AllowedAuthMethods = NULL", "NULL"},
		{`RequiredAuthMethods = "   " AllowedAuthMethods = NULL`, "NULL"}, // as in files of Spread
		{`RequiredAuthMethods = "" AllowedAuthMethods = NULL`, "NULL"},
		{"RequiredAuthMethods = NULL AllowedAuthMethods = NULL", "NULL!"},
	} {
		if a, err := load(row.text); err != nil || names(a.Methods) != row.want || a.Rules != nil {
			t.Errorf("%q: %+v, %v", row.text, a, err)
		}
	}
	_, err := load(`RequiredAuthMethods = IP AllowedAuthMethods = "PWORD NULL"`)
	problems, _ := errors.AsType[Problems](err)
	const noFile = "test.conf:2: error: authentication method IP needs the file spread.access_ip"
	if len(problems) != 2 || !strings.Contains(problems[0].String(), noFile) ||
		!strings.Contains(problems[1].String(), "AccessPasswordFile") {
		t.Errorf("without files: %v", err)
	}

	if a, err := load(`AllowedAuthMethods = "NULL PWORD"`); err != nil || a.Methods[1].HasFile {
		t.Errorf("a missing password file would end the sessions of its users: %+v, %v", a, err)
	}

	// An optional method without its file refuses all clients. The daemon still starts.
	if a, err := load(`AllowedAuthMethods = "NULL IP PWORD"`); err != nil || names(a.Methods) != "NULL IP PWORD" || len(a.Warnings) != 2 ||
		a.Methods[1].Check(netip.MustParseAddr("127.0.0.1"), nil) || a.Methods[2].Hash("alice") != "" {
		t.Errorf("allowed without files: %+v, %v", a, err)
	}

	write(t, filepath.Join(etc, "spread.access_ip"), "local\n")
	write(t, filepath.Join(here, "spread.access_pword"), "alice:"+newHash+"\n")
	a, err := load(`RequiredAuthMethods = IP AllowedAuthMethods = "PWORD NULL"`)
	if err != nil || names(a.Methods) != "NULL IP!- PWORD" || a.NetworksFile != filepath.Join(etc, "spread.access_ip") || a.PasswordsFile != "spread.access_pword" {
		t.Fatalf("%+v, %v", a, err)
	}
	s := session.Config{Daemon: "a", Methods: a.Methods}
	if err := s.Validate(); err != nil {
		t.Error(err)
	}
	ip, pword := a.Methods[1], a.Methods[2]
	if !ip.Check(netip.MustParseAddr("127.0.0.1"), nil) || ip.Check(netip.IPv4Unspecified(), nil) {
		t.Error("IP does not follow its file")
	}
	if pword.Hash("alice") != newHash || pword.Hash("bob") != "" || pword.CredentialBytes != 40 || !pword.Answer {
		t.Error("PWORD does not follow its file")
	}
	// The working directory comes first; a file that is named is the only one.
	write(t, filepath.Join(here, "spread.access_ip"), "unix\n")
	if a, err := load("AllowedAuthMethods = IP"); err != nil || a.NetworksFile != "spread.access_ip" || a.Methods[0].Check(netip.MustParseAddr("127.0.0.1"), nil) {
		t.Errorf("%+v, %v", a, err)
	}
	_, err = load("AllowedAuthMethods = IP AccessIPFile = nowhere")
	if err == nil || !strings.Contains(err.Error(), "test.conf:2: error: authentication method IP: open nowhere") {
		t.Error(err)
	}
	write(t, filepath.Join(here, "bad"), "lokal\n")
	if _, err := load("AllowedAuthMethods = IP AccessIPFile = bad"); err == nil || !strings.Contains(err.Error(), "bad:1:1: error:") {
		t.Error(err)
	}
	if a, err := load("AccessControlPolicy = DENY"); err != nil || a.Rules == nil || !a.Rules.Deny {
		t.Errorf("%+v, %v", a, err)
	}
	if runtime.GOOS != "windows" {
		if err := os.Chmod(filepath.Join(here, "spread.access_pword"), 0o644); err != nil {
			t.Fatal(err)
		}
		if a, err := load("AllowedAuthMethods = PWORD"); err != nil || len(a.Warnings) != 1 || !strings.Contains(a.Warnings[0].Text, "can read the hashes (mode 0644)") {
			t.Errorf("%+v, %v", a, err)
		}
	}
}

// TestReadLoadsAccess: Read reports mistakes in access files together with all others, and the report names the files
// in use.
func TestReadLoadsAccess(t *testing.T) {
	here, _ := inDir(t)
	write(t, filepath.Join(here, "c.conf"), "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\nWindow = 0\nAllowedAuthMethods = IP\n")
	_, err := Read("c.conf", nil, env(nil), hostAlpha)
	if err == nil || !strings.Contains(err.Error(), "out of range") || !strings.Contains(err.Error(), "needs the file spread.access_ip") {
		t.Errorf("got %v", err)
	}
	write(t, filepath.Join(here, "c.conf"), "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\nAllowedAuthMethods = IP\n")
	write(t, filepath.Join(here, "spread.access_ip"), "fd00::1/8\n")
	c, err := Read("c.conf", nil, env(nil), hostAlpha)
	if err != nil || c.Access == nil || len(c.Warnings) != 1 {
		t.Fatalf("%v %v", err, c.Warnings)
	}
	var b strings.Builder
	if err := NewReport(&c, nil).WriteText(&b, TextOptions{Origin: true}); err != nil {
		t.Fatal(err)
	}
	fields := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"AccessIPFile decided: default path spread.access_ip", "spread.access_ip:1:1: warning"} {
		if !strings.Contains(fields, want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}

// TestAuthFlags: flags replace the lists of the file.
func TestAuthFlags(t *testing.T) {
	file := mustParse(t, "Spread_Segment unicast { a 10.0.0.1 }\nAllowedAuthMethods = NULL\n")
	c := mustAssemble(t, &file, "--allowed-auth", "IP,NULL", "--required-auth", "IP", "--access-ip", "x",
		"--access-policy", "DENY", "--unix-mode", "0660", "--unix-group", "wheel")
	if got := c.Auth; strings.Join(got.Allowed, " ") != "IP NULL" || strings.Join(got.Required, " ") != "IP" || got.NetworksFile != "x" || got.Policy != "DENY" {
		t.Errorf("%+v", got)
	}
	if c.Local.UnixMode != 0o660 || c.Local.UnixGroup != "wheel" {
		t.Errorf("%+v", c.Local)
	}
}

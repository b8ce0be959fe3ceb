// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/tls"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// TestTLSFlags: commands with a session use TLS if the address or a flag requests it. Mistakes end with advice and the
// right exit status.
func TestTLSFlags(t *testing.T) {
	testlong.Test(t, "many runs of the command")
	dir := t.TempDir()
	ca := testcert.New(t)
	ca.File(dir)
	pair := ca.Sign(nil)
	ca.Named("alice").Files(t, dir, "alice")
	testcert.New(t).Named("mallory").Files(t, dir, "mallory")
	testtext.WriteFile(t, dir+"/text", "no PEM\n")
	secure := &tls.Config{Certificates: []tls.Certificate{pair.TLS}, ClientCAs: ca.Pool, ClientAuth: tls.RequireAndVerifyClientCert}
	addr := testdaemon.Listening(t, daemon.Config{
		TLS: secure, TLSRequired: true, AccessRules: "allow open cert=alice\ndeny open",
	})
	plain := startDaemon(t)
	_, port, _ := strings.Cut(plain, ":")
	const alice = " --ca ca.crt --cert alice.crt --key alice.key "
	inEnv := []string{"EVENSONG_CA=ca.crt", "EVENSONG_CERT=alice.crt", "EVENSONG_KEY=alice.key"}
	clientNames := []string{"spuser", "sptuser", "flush_user", "spflooder"} // of Spread, which have no flags for TLS
	for _, row := range []struct {
		command string // S is replaced by the address of the daemon with TLS, P by that of the one without, N by its port
		env     []string
		status  int
		want    string
	}{
		{"pub -s evensongs://S" + alice + "chat hello", nil, 0, ""},
		{"pub -s S --tls" + alice + "chat hello", nil, 0, ""},
		{"pub -s evensong://S --tls" + alice + "chat hello", nil, 0, ""},
		{"pub -s evensongs://S chat hello", inEnv, 0, ""},
		{"pub -s P chat hello", inEnv, 0, ""},
		{"user -s evensongs://S", inEnv, 0, ""},
		{"spuser -s evensongs://S -u bob", inEnv, 0, ""},
		{"sptuser -s P", inEnv, 0, ""},
		{"flush_user -s evensongs://S", inEnv, 0, ""},
		{"spflooder -s evensongs://S -m 10", inEnv, 0, "completed, 10 messages"},
		{"spuser -s evensongs://S", nil, 5, "EVENSONG_CA) to the certificate authority"},
		{"spflooder -s evensongs://S -m 10", inEnv[:1], 5, "EVENSONG_CERT and EVENSONG_KEY) to a certificate"},
		{"sub -s evensongs://S" + alice + "--count 1 --timeout 50ms chat", nil, 1, ""},
		{"flood -s evensongs://S" + alice + "-m 10", nil, 0, ""},
		{"flood -s evensongs://S" + alice + "-m 2 --bytes 200000", nil, 0, ""},
		{"bench -s evensongs://S" + alice + "--time 100ms --warm 10ms", nil, 0, ""},
		{"pub -s evensongs://S chat hello", nil, 5, "set --ca FILE (or EVENSONG_CA) to the certificate authority that signed the daemon's certificate"},
		{"pub -s evensongs://S --ca ca.crt chat hello", nil, 5, "set --cert FILE and --key FILE (or EVENSONG_CERT and EVENSONG_KEY) to a certificate that the daemon accepts"},
		{"pub -s evensongs://S --ca ca.crt --cert mallory.crt --key mallory.key chat hello", nil, 5, "set --cert FILE and --key FILE (or EVENSONG_CERT and EVENSONG_KEY) to a certificate that the daemon accepts"},
		{"pub -s S chat hello", nil, 5, "if this daemon requires TLS, use evensongs://HOST:PORT. For an authority that your system does not know, also set --ca FILE or EVENSONG_CA"},
		{"pub -s evensong://S chat hello", nil, 5, "if this daemon requires TLS, use evensongs://HOST:PORT. For an authority that your system does not know, also set --ca FILE or EVENSONG_CA"},
		{"pub -s evensongs://P --ca ca.crt chat hello", nil, 1, "the daemon does not offer TLS"},
		{"pub -s evensongs://P --ca ca.crt chat hello", nil, 1, "\nwithout TLS, connect to HOST:PORT or"},
		{"pub -s evensongs://S --ca mallory.crt chat hello", nil, 5, "none of the authorities in mallory.crt (--ca, EVENSONG_CA) has signed"},
		{"pub -s S --ca ca.crt chat hello", nil, 2, "use an evensongs:// address, or add --tls"},
		{"pub -s evensongs://S --ca nowhere chat hello", nil, 2, "--ca: open nowhere"},
		{"pub -s evensongs://S --ca text chat hello", nil, 2, "--ca text: the file has no certificate"},
		{"pub -s evensongs://S --cert alice.crt chat hello", nil, 2, "set both --cert and --key"},
		{"pub -s evensongs://S --cert alice.crt --key mallory.key chat hello", nil, 2, "private key does not match"},
		{"pub -s evensongs://N --ca ca.crt chat hello", nil, 2, "TLS does not work over the Unix socket"},
	} {
		args := strings.Fields(row.command)
		for i := range args {
			args[i] = strings.NewReplacer("://S", "://"+addr, "://P", "://"+plain, "://N", "://"+port).Replace(args[i])
			switch args[i] {
			case "S":
				args[i] = addr
			case "P":
				args[i] = plain
			}
		}
		program := "evensong"
		if slices.Contains(clientNames, args[0]) {
			program, args = args[0], args[1:]
		}
		cmd := exec.CommandContext(testwait.Context(t), program, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), row.env...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != row.status || !strings.Contains(string(out), row.want) {
			t.Errorf("%s: %v, want status %d with %q:\n%s", row.command, err, row.status, row.want, out)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/proto/frame"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testport"
)

// Each command for data says so in its hello. Otherwise it would exempt its daemon from roll calls.
func TestDataCommandsSaySo(t *testing.T) {
	file := filepath.Join(t.TempDir(), "backup")
	at := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}}).ListenAddrs()[0].String()
	wantRun(t, 0, "", "kv", "put", "-s", at, "m/k", "1")
	wantRun(t, 0, "", "data", "export", "-s", at, "--all", "-f", file)
	for _, line := range []string{
		"kv get @ m/k", "kv put @ m/k 1", "kv delete @ m/k", "kv delete @ --machine m", "kv add @ n", "kv transact @ add_n",
		"kv list @", "kv watch @ m", "locks @", "lock @ --break l", "elect @ --break l",
		"data spaces @", "data export @ --all", "data import @ FILE", "data stores copies @ m 2",
	} {
		wantHello(t, line, file, frame.NativeCapData)
	}
}

// A command that prints events asks whether its daemon is primary.
func TestWatchAsksForPrimary(t *testing.T) {
	wantHello(t, "sub @ Küche", "", frame.NativeCapPrimary, frame.NativeCapReceipt)
}

// wantHello checks that a command fails at a daemon that refuses it, after a hello with these capabilities.
func wantHello(t *testing.T, line, file string, want ...string) {
	l := testport.Listen(t)
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.NewReplacer("@", "--server="+l.Addr().String(), "FILE", file, "_", " ").Replace(args[i])
	}
	hello := make(chan frame.NativeHello)
	go func() { hello <- refuseHello(l) }()
	code, _, stderr := evensong(args...)
	_ = l.Close()
	got := (<-hello).Capabilities
	if code == 0 || slices.ContainsFunc(want, func(c string) bool { return !slices.Contains(got, c) }) {
		t.Errorf("%s: status %d after a hello with the capabilities %q: %s", line, code, got, stderr)
	}
}

// refuseHello returns the hello of the first client, and refuses it in a way that it does not retry.
func refuseHello(l net.Listener) (h frame.NativeHello) {
	conn, err := l.Accept()
	if err != nil {
		return h
	}
	defer conn.Close()
	b := make([]byte, frame.MaxNativeHello)
	for have, size := 0, 0; size == 0 && err == nil; {
		var n int
		n, err = conn.Read(b[have:])
		have += n
		h, size, _ = frame.ParseNativeHello(b[:have])
	}
	code := frame.ErrRejectAuth
	_, _ = conn.Write([]byte{byte(code)})
	return h
}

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
		l := testport.Listen(t)
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.NewReplacer("@", "--server="+l.Addr().String(), "FILE", file, "_", " ").Replace(args[i])
		}
		hello := make(chan frame.NativeHello)
		go func() { hello <- refuseHello(l) }()
		_, _, stderr := evensong(args...)
		_ = l.Close()
		if h := <-hello; !slices.Contains(h.Capabilities, frame.NativeCapData) {
			t.Errorf("%s: the hello has the capabilities %q: %s", line, h.Capabilities, stderr)
		}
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

// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"evensong/internal/testing/testcluster"
)

// TestUnixSocketOwner: the socket gets the configured group, by number or name. An unknown group is an error.
func TestUnixSocketOwner(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("no groups of files")
	}
	forEachLoop(t, func(t *testing.T, cfg Config) {
		path := filepath.Join(testcluster.ShortDir(t), "4803")
		cfg.Unix, cfg.UnixMode, cfg.UnixGroup = []string{path}, 0o660, strconv.Itoa(os.Getgid())
		h := start(t, cfg, &echo{})
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o660 {
			t.Errorf("%v %v", info.Mode(), err)
		}
		h.Close()
		cfg.UnixGroup = "there is no such group"
		if h, err := Start(cfg, buildEcho); !errors.Is(err, ErrBind) {
			t.Errorf("%v", err)
			if err == nil {
				h.Close()
			}
		}
		if _, err := os.Lstat(path); err == nil {
			t.Error("a socket is left")
		}
	})
}

// TestUserOfUnixSocket: the machine learns the user at the other end before any byte, and nothing for TCP.
func TestUserOfUnixSocket(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the system does not tell")
	}
	forEachLoop(t, func(t *testing.T, cfg Config) {
		path := filepath.Join(testcluster.ShortDir(t), "s")
		cfg.Unix = []string{path}
		m := &echo{}
		h := start(t, cfg, m)
		for network, addr := range map[string]string{"unix": path, "tcp": h.ListenAddrs()[0].String()} {
			c := Connect(t, network, addr)
			wantEcho(t, c, "x")
			c.Close()
		}
		var users []uint32
		do(t, h, func() { users = slices.Clone(m.users) })
		if !slices.Equal(users, []uint32{uint32(os.Getuid())}) {
			t.Errorf("users %v, want %d", users, os.Getuid())
		}
	})
}

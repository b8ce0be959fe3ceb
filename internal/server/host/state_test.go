// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/proto/replica"
	"evensong/internal/server/statedir"
	"evensong/internal/testing/testtext"
)

func TestStableStorage(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		dir := filepath.Join(t.TempDir(), "state")
		cfg.StateDir = dir
		m := &echo{}
		h := start(t, cfg, m)
		if _, err := Start(cfg, buildEcho); err == nil || !strings.Contains(err.Error(), "another daemon") {
			t.Errorf("two daemons with one state: %v", err)
		}
		u := dialUDP(t, h)
		for range 5 {
			if _, err := u.Write([]byte("store")); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, h, "stored", func() bool { return len(m.stored) == 5 })
		do(t, h, func() {
			for id, err := range m.stored {
				if err != nil {
					t.Errorf("store %d: %v", id, err)
				}
			}
		})
		// A failing disk is reported, not hidden.
		var err error
		if os.Getuid() == 0 {
			err = os.Rename(dir, dir+".gone") // a removal would race with the daemon's other files
		} else {
			err = os.Chmod(dir, 0o500)
			t.Cleanup(func() { _ = os.Chmod(dir, 0o700) }) // otherwise the removal of the directory fails
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := u.Write([]byte("store")); err != nil {
			t.Fatal(err)
		}
		eventually(t, h, "failed", func() bool { return m.stored[6] != nil })
		if h.Stats().StateDir.Errors.Load() != 1 {
			t.Errorf("StoreErrors = %d", h.Stats().StateDir.Errors.Load())
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestStoredNumberComesBack(t *testing.T) {
	dir := t.TempDir()
	testtext.WriteFile(t, filepath.Join(dir, statedir.RingFile), ringFileWith(t, 41))
	testtext.WriteFile(t, filepath.Join(dir, "ring.tmp123"), "torn")
	var boot Boot
	h, err := Start(Config{Transport: local(LoopAuto).Transport, StateDir: dir}, func(b Boot) (Machine, error) {
		boot = b
		return buildEcho(b)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if boot.RingSeq != 41 || !boot.Stable || boot.Addr != h.Addr() {
		t.Errorf("boot %+v", boot)
	}
	if _, err := os.Stat(filepath.Join(dir, "ring.tmp123")); err == nil {
		t.Error("the torn file is still there")
	}
}

// TestStateDirectoryMade: a wrong path of the state directory does not go unnoticed.
func TestStateDirectoryMade(t *testing.T) {
	var log bytes.Buffer
	cfg := local(LoopAuto)
	cfg.StateDir, cfg.Logger = filepath.Join(t.TempDir(), "a", "typo"), slog.New(slog.NewTextHandler(&log, nil))
	for _, want := range []bool{true, false} {
		log.Reset()
		start(t, cfg, &echo{}).Close()
		if got := strings.Contains(log.String(), "state directory created") && strings.Contains(log.String(), "path="+cfg.StateDir); got != want {
			t.Errorf("said: %v, want %v\n%s", got, want, &log)
		}
	}
}

// ringFileWith returns the content of a ring file with this number.
func ringFileWith(t *testing.T, seq uint64) []byte {
	t.Helper()
	path := t.TempDir()
	dir, err := statedir.Open(statedir.Config{Path: path, Repaired: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Abandon()
	dir.RestoreRing(replica.RingNumbers{Highest: seq})
	content := testtext.ReadFile(t, filepath.Join(path, statedir.RingFile))
	return content
}

// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
)

// The number of schedules of each profile: 260 with this source alone, and 20 beside the previous release.
var (
	replayed = map[string]uint64{
		"mixed": 40, "partition": 20, "restart": 25, "asym": 10, "reload": 20, "primary": 20, "strangers": 40,
		"path": 10, "wide": 3, "delay": 30, "starved": 20, "lifecycle": 15, "disk": 4, "big": 2, "large": 1,
	}
	replayedWithRelease = map[string]uint64{"mixed": 7, "restart": 5, "delay": 8}
)

// TestReplay checks that a change keeps the behavior of daemons. EVENSONG_REPLAY is the absolute path of a folder. The
// first run records the digests of its schedules there, and later runs compare theirs.
func TestReplay(t *testing.T) {
	folder := os.Getenv("EVENSONG_REPLAY")
	if folder == "" {
		t.Skip("EVENSONG_REPLAY is not set")
	}
	if hasRelease() {
		replay(t, folder, replayedWithRelease)
		return
	}
	t.Run("source", func(t *testing.T) {
		t.Parallel()
		replay(t, folder, replayed)
	})
	t.Run("released", func(t *testing.T) {
		t.Parallel()
		program := testrelease.BuildTest(t, "-overlay", releasedOverlay(t), "./internal/sim")
		cmd := exec.Command(program, "-test.run", "^TestReplay$")
		cmd.Env = append(cmd.Environ(), "EVENSONG_REPLAY="+filepath.Join(folder, "released"))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

// replay records or compares a file of digests for each profile.
func replay(t *testing.T, folder string, schedules map[string]uint64) {
	arena := Arena{Unchecked: true}
	for _, profile := range slices.Sorted(maps.Keys(schedules)) {
		t.Run(profile, func(t *testing.T) {
			var lines []string
			for i := range schedules[profile] {
				lines = append(lines, digestOf(t, &arena, i+1, profile))
			}
			file := filepath.Join(folder, profile+".txt")
			recorded, err := os.ReadFile(file)
			if errors.Is(err, fs.ErrNotExist) {
				t.Log("recording", file)
				recorded = []byte(strings.Join(lines, ""))
				err = errors.Join(os.MkdirAll(folder, 0o755), os.WriteFile(file, recorded, 0o644))
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, line := range lines {
				if !strings.Contains(string(recorded), line) {
					t.Errorf("differs from %s: %s", file, line)
				}
			}
		})
	}
}

// digestOf runs a schedule. It returns a line with a digest of the packets, notes and deadline after each input.
func digestOf(t *testing.T, arena *Arena, seed uint64, profile string) string {
	digest := crc32.NewIEEE()
	var b []byte
	arena.observe = func(h *host) {
		b = binary.AppendVarint(b[:0], int64(h.i))
		b = binary.AppendVarint(b, int64(h.w.now))
		b = binary.AppendVarint(b, int64(h.node.Deadline()))
		for _, s := range h.fx.Sends {
			for _, to := range s.To {
				b = to.AppendTo(b)
			}
			b = append(b, s.Bytes...)
		}
		for _, n := range h.fx.Notes {
			b = fmt.Append(b, n)
		}
		digest.Write(b)
	}
	r, err := arena.Run(seed, profile)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("seed %d: %d inputs, digest %08x\n", seed, r.Counters.Inputs, digest.Sum32())
}

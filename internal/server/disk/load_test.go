// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"os"
	"path/filepath"
	"testing"
)

// The sizes of the files tell whether a daemon may read them, and the memory that it names is enough.
func TestFilesNeed(t *testing.T) {
	for _, x := range []struct {
		name          string
		files         map[string]int64 // in MiB
		memory, needs int64
	}{
		{"no data", nil, 16, 0},
		{"unknown memory", map[string]int64{"snapshot-1": 900, "log-1": 60}, 0, 0},
		{"the default limit", map[string]int64{"snapshot-1": 64, "log-1": 32, "log-2": 32}, 256, 0},
		{"a large snapshot", map[string]int64{"snapshot-1": 120, "log-1": 1}, 256, 484},
		{"a long log", map[string]int64{"log-1": 64, "log-2": 64, "log-3": 64}, 256, 768},
		{"old entries", map[string]int64{"snapshot-1": 1, "log-1": 64, "log-2": 5}, 128, 0},
		{"a segment that is too long to read", map[string]int64{"snapshot-1": 1, "log-1": 63}, 64, 256},
		{"an unfinished snapshot", map[string]int64{"snapshot-1.new": 200, "snapshot-2": 1, "log-1": 1}, 256, 0},
	} {
		state := t.TempDir()
		err := os.Mkdir(filepath.Join(state, DataDir), 0o700)
		for name, size := range x.files {
			path := filepath.Join(state, DataDir, name)
			if err == nil {
				err = os.WriteFile(path, nil, 0o600)
			}
			if err == nil {
				err = os.Truncate(path, size<<20) // it takes no space
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		needs := FilesNeed(state, x.memory<<20)
		if needs != x.needs<<20 || FilesNeed(state, needs) != 0 {
			t.Errorf("%s: %d MiB, want %d", x.name, needs>>20, x.needs)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package windows

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"evensong/replicated"
)

// TestThreeDaemons: acknowledged updates survive snapshots, the kill of all daemons, and a damaged log. Old files go.
func TestThreeDaemons(t *testing.T) {
	c := newCluster(t, "a", "b", "c")
	c.start("a", "b", "c")
	keys := []string{"first"}
	c.put("a", "first")
	c.use("a", func(ctx context.Context, m *replicated.Map[[]byte]) {
		value, seen := make([]byte, 300_000), map[string]bool{}
		c.await("three snapshots", func() bool {
			rand.Read(value)
			c.must(m.Put(ctx, "big", value))
			for _, path := range c.files("a", `data\snapshot-*`) {
				if !strings.HasSuffix(path, ".new") {
					seen[path] = true
				}
			}
			return len(seen) >= 3
		})
		c.await("the removal of old files", func() bool {
			c.must(m.Put(ctx, "big", nil))
			return len(c.files("a", `data\snapshot-*`)) == 1 && len(c.files("a", `data\log-*`)) <= 2
		})
	})
	for round, name := range []string{"a", "b", "c"} {
		c.use(name, func(ctx context.Context, m *replicated.Map[[]byte]) {
			for i := range 50 {
				key := fmt.Sprint(round, "-", i)
				c.must(m.Put(ctx, key, []byte(key)))
				keys = append(keys, key)
			}
		})
		c.kill("a", "b", "c")
		c.configure("a", "b", "c")
		c.start("a", "b", "c")
		c.has(name, keys...)
	}

	c.has("c", keys...)
	c.closeConsole("c")
	c.must(os.Truncate(slices.Max(c.files("c", `data\log-*`)), 10))
	c.start("c")
	c.awaitLog("c", "on disk is whole again")
	if len(c.files("c", `data.damaged-*\log-*`)) == 0 {
		t.Error("c has no copy of its damaged files")
	}
	c.has("c", keys...)
	c.wroteAll()
}

// TestClosedConsole: a daemon stops in order when its console closes, so data that it keeps in memory survives. An
// export replaces its file.
func TestClosedConsole(t *testing.T) {
	t.Setenv("EVENSONG_DATA_DURABILITY", "memory")
	c := newCluster(t, "a")
	c.start("a")
	c.put("a", "kept")
	c.closeConsole("a")
	c.awaitLog("a", `"msg":"stopped"`)

	c.must(os.WriteFile(c.path("backup"), []byte("old"), 0o600))
	out, err := exec.Command(c.program, "data", "export", "--dir", c.path("a"), "-f", c.path("backup")).CombinedOutput()
	if backup, _ := os.ReadFile(c.path("backup")); err != nil || !strings.Contains(string(backup), "kept") {
		t.Errorf("export: %v, %s; the file has %q", err, out, backup)
	}
	c.start("a")
	c.has("a", "kept")
	c.wroteAll()
}

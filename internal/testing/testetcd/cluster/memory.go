// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"evensong/internal/testing/testcluster"
)

// newMemoryGroup makes a control group with a memory limit, as a child of this process's group. It needs root.
func newMemoryGroup(t testing.TB, mib int) string {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	parent := "/sys/fs/cgroup" // in version 2, only a group without processes can have children with limits
	limit := "memory.max"
	for line := range strings.Lines(string(own)) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && slices.Contains(strings.Split(f[1], ","), "memory") {
			parent = "/sys/fs/cgroup/memory" + f[2]
			limit = "memory.limit_in_bytes"
		}
	}
	group := filepath.Join(parent, testcluster.NewName())
	err = os.Mkdir(group, 0o755)
	if err == nil {
		t.Cleanup(func() { _ = os.Remove(group) })
		err = os.WriteFile(filepath.Join(group, limit), []byte(strconv.Itoa(mib<<20)), 0o644)
	}
	if err != nil {
		t.Fatalf("a limit of the memory needs root and a control group: %v", err)
	}
	return group
}

// inGroup returns a command line whose process joins a control group first.
func inGroup(group string, line []string) []string {
	return append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}, line...)
}

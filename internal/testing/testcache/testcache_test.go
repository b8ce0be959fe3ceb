// SPDX-License-Identifier: Apache-2.0

package testcache

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/testing/testwait"
)

// The test runs itself with the log from which the go command makes the key of its cache.
func TestDependOnSource(t *testing.T) {
	const child = "EVENSONG_TESTCACHE_CHILD"
	if os.Getenv(child) != "" {
		DependOnSource(t)
		return
	}
	file := filepath.Join(t.TempDir(), "log")
	cmd := exec.CommandContext(testwait.Context(t), os.Args[0], "-test.testlogfile="+file)
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	log, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, folder := range []string{"testing/testcache", "testing/testwait", "testdata/folder"} {
		if !strings.Contains(string(log), filepath.FromSlash(folder)+"\n") {
			t.Errorf("the log lacks %s:\n%s", folder, log)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package kubestorage

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
)

// build returns the command with one change: progress_notify sends every second. The suite waits only 30 s for it.
func build(t *testing.T) string {
	source, err := filepath.Abs("../../../../etcdapi/watch.go")
	outside.Check(t, err)
	text, err := os.ReadFile(source)
	outside.Check(t, err)
	constant := regexp.MustCompile(`notifyTime += 10 \* time.Minute`)
	if !constant.Match(text) {
		t.Fatalf("%s lacks %s", source, constant)
	}
	dir := t.TempDir()
	changed, list := filepath.Join(dir, "watch.go"), filepath.Join(dir, "overlay.json")
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{source: changed}})
	outside.Check(t, err)
	outside.Check(t, os.WriteFile(changed, constant.ReplaceAll(text, []byte("notifyTime = time.Second")), 0o600))
	outside.Check(t, os.WriteFile(list, overlay, 0o600))
	return cluster.Build(t, dir, "-overlay", list)
}

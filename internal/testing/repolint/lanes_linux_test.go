// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
)

// Each step belongs to a lane, and the budgets of nightly add up to at most two hours.
func TestLanes(t *testing.T) {
	files := repository(t).byPath
	listed := []string{"skips"} // ends each lane
	nightly := 0
	entry := regexp.MustCompile(`(\w+):(\d+)`)
	for line := range strings.Lines(string(files[".ci/lanes"].data)) {
		for _, match := range entry.FindAllStringSubmatch(line, -1) {
			listed = append(listed, match[1])
			minutes, _ := strconv.Atoi(match[2])
			if strings.HasPrefix(line, "lanes[nightly]") {
				nightly += minutes
			}
		}
	}
	if nightly == 0 || nightly > 120 {
		t.Errorf("the budgets of nightly add up to %d minutes", nightly)
	}
	var defined []string
	for _, match := range regexp.MustCompile(`(?m)^step_(\w+)\(`).FindAllSubmatch(files[".ci/steps"].data, -1) {
		defined = append(defined, string(match[1]))
	}
	slices.Sort(defined)
	slices.Sort(listed)
	listed = slices.Compact(listed)
	if !slices.Equal(listed, defined) {
		t.Errorf("the lanes have the steps\n%v\nbut .ci/steps defines\n%v", listed, defined)
	}
}

// TestResume runs .ci/run with two steps of its own. The second one runs the command in $B.
func TestResume(t *testing.T) {
	testlong.Test(t, "bash and git")
	dir := t.TempDir()
	shell := func(script string) (string, error) {
		cmd := exec.Command("bash", "-c", script)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=/nonexistent", "B=true"}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	err := os.CopyFS(filepath.Join(dir, ".ci"), os.DirFS("../../../.ci"))
	if err != nil {
		t.Fatal(err)
	}
	out, err := shell(`echo 'declare -A lanes=([quick]="a:1 b:1")' >.ci/lanes
		echo 'step_a() { :; }; step_b() { eval "$B"; }; step_skips() { :; }' >.ci/steps
		touch old && git init -q && git add . && git -c user.name=test -c user.email=test commit -qm first`)
	if err != nil {
		t.Fatal(err, out)
	}
	started := regexp.MustCompile(`(?m)^=== [ab]$`)
	for _, row := range []struct {
		script, steps string
		isGreen       bool
	}{
		{`B='kill $$' .ci/run quick`, "ab", false},
		{`B=false .ci/run resume quick`, "b", false},
		{`.ci/run resume quick`, "b", true},
		{`.ci/run resume quick`, "", true},
		{`CI=true .ci/run resume quick`, "", false},
		{`.ci/run quick`, "ab", true},
		{`echo 1 >old; .ci/run resume quick`, "ab", true},
		{`echo 1 >new; .ci/run resume quick`, "ab", true},
		{`echo 2 >new; .ci/run resume quick`, "ab", true},
		{`EVENSONG_SEEDS=1 .ci/run resume quick`, "ab", true},
		{`B='echo 2 >old' .ci/run quick`, "ab", true},
		{`echo 1 >old; .ci/run resume quick`, "b", true}, // b has passed on another tree
	} {
		out, err = shell(row.script)
		steps := strings.ReplaceAll(strings.Join(started.FindAllString(out, -1), ""), "=== ", "")
		if steps != row.steps || (err == nil) != row.isGreen {
			t.Fatalf("%s: got the steps %q and %v, want %+v:\n%s", row.script, steps, err, row, out)
		}
	}
}

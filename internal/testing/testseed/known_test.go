// SPDX-License-Identifier: Apache-2.0

package testseed

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// knownFailures has the seeds that fail because of an entry of docs/known-issues.md. Each error of the test must
// contain the text. Remove a row with the fix. If another change makes a seed pass, search for one that still fails.
var knownFailures = []struct{ issue, pkg, test, seeds, text string }{
	{"Late daemons", "evensongtest", "TestLateAtRandom", "263415148-263415148", "the healthy daemons have parted"},
	{"Late daemons", "evensongtest", "TestLateAtRandom", "271444271-271444271", "the healthy daemons have parted"},
	{"Loss on all links", "internal/proto/membership", "TestSchedules", "924458917-924458917", "heal: not within 3s"},
	{"Tiny packets", "internal/proto/membership", "TestJoinsOnVeryShortPaths/all/512", "1016-1016",
		"LIVE-1: not within 30s"},
}

// TestKnownFailures fails if a known failure passes, or fails for another reason.
func TestKnownFailures(t *testing.T) {
	testlong.Test(t, "the tests of other packages")
	page := testtext.ReadFile(t, "../../../docs/known-issues.md")
	for _, k := range knownFailures {
		t.Run(k.test+"/"+k.seeds, func(t *testing.T) {
			if !bytes.Contains(page, []byte("**"+k.issue+".**")) {
				t.Errorf("docs/known-issues.md lacks the entry %q", k.issue)
			}
			cmd := exec.CommandContext(t.Context(), "go", "test", "-json", "-count=1", "-vet=off",
				"-run", Pattern(k.test), "evensong/"+k.pkg)
			cmd.Env = append(cmd.Environ(), "EVENSONG_LONG=all", variable+"="+k.seeds)
			out, err := cmd.CombinedOutput()
			if err == nil {
				t.Fatalf("the test passes or does not exist: remove its row if %q is fixed", k.issue)
			}
			if all, isKnown := judgeFailure(out, k.text); !isKnown {
				t.Errorf("the test fails for another reason than %q:\n%s", k.text, all)
			}
		})
	}
}

// judgeFailure returns the text of go test -json, and whether it has no panic, and only errors with a known text.
func judgeFailure(events []byte, known string) (all string, isKnown bool) {
	var text strings.Builder
	hasOther := false
	for line := range bytes.Lines(events) {
		var event struct{ Output, OutputType string }
		if json.Unmarshal(line, &event) != nil {
			event.Output = string(line) // a message of the go command
		}
		text.WriteString(event.Output)
		isError := event.OutputType == "error" || strings.HasPrefix(event.Output, "panic: ")
		if isError && strings.Contains(event.Output, known) {
			isKnown = true
		} else if isError {
			hasOther = true
		}
	}
	return text.String(), isKnown && !hasOther
}

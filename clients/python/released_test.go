// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testtext"
)

// TestReleasedSurface: what programs can use of the previous release is still there. To list it anew:
//
//	git archive COMMIT evensong | tar -xO | python3 testdata/surface.py | sort >testdata/COMMIT.txt
func TestReleasedSurface(t *testing.T) {
	files, err := filepath.Glob("evensong/*.py")
	if err != nil {
		t.Fatal(err)
	}
	var source []byte
	for _, file := range files {
		text := testtext.ReadFile(t, file)
		source = append(source, text...)
	}
	cmd := python(t, "testdata/surface.py")
	cmd.Stdin, cmd.Stderr = bytes.NewReader(source), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	today := strings.Split(string(out), "\n")
	for line := range strings.SplitSeq(string(out), "\n") {
		today = append(today, options.ReplaceAllString(line, ")"))
		for lastOption.MatchString(line) { // a release may have the first options only
			line = lastOption.ReplaceAllString(line, "$1)")
			today = append(today, line)
		}
	}
	exported := strings.Fields(command(t, interpreter(t), "-B", "-S", "-c", "import evensong; print(*dir(evensong))"))
	released := testtext.ReadFile(t, "testdata/"+testrelease.Previous[:8]+".txt")
	for line := range strings.Lines(string(released)) {
		line = strings.TrimSuffix(line, "\n")
		if !slices.Contains(today, line) {
			t.Errorf("removed or changed: %s", line)
		}
		name := topName.FindStringSubmatch(line)[1]
		if !slices.Contains(exported, name) {
			t.Errorf("the package does not export %s", name)
		}
	}
}

// options finds the keyword-only parameters of a function, if all have defaults. They change no existing call.
var options = regexp.MustCompile(`, \*(, \w+=[^,]+)+\)$`)

// lastOption finds the last of several keyword-only parameters, if it has a default.
var lastOption = regexp.MustCompile(`(, \*, .+), \w+=\w+\)$`)

// topName finds the class, function or constant that a line of the list belongs to.
var topName = regexp.MustCompile(`^(?:async )?(?:def |class )?(\w+)`)

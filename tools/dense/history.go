// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"math"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

// anchor is the file whose first commit separates old lines from new ones. A hash would not survive a rebase.
const anchor = "tools/dense/forms.go"

// git runs a command in the repository, and returns its output without the last newline.
func git(root string, args ...string) (string, error) {
	var problem strings.Builder
	cmd := exec.Command("git", append([]string{"-C", root, "-c", "core.quotePath=false"}, args...)...)
	cmd.Stderr = &problem
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, problem.String())
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

// baseCommit returns the commit that added the anchor.
func baseCommit(root string) (string, error) {
	shallow, err := git(root, "rev-parse", "--is-shallow-repository")
	if err != nil {
		return "", err
	}
	if shallow == "true" { // its first commit seems to add all files, so all lines would be old
		return "", errors.New("the clone lacks its history: run git fetch --unshallow")
	}
	log, err := git(root, "log", "--follow", "--diff-filter=A", "--format=%H", "--", anchor)
	if err != nil {
		return "", err
	}
	commits := strings.Fields(log)
	if len(commits) == 0 {
		return "", errors.New("no commit adds " + anchor)
	}
	return commits[len(commits)-1], nil
}

// A span is the lines from first up to, but without, end.
type span struct{ first, end int }

// hunk matches the head of a change in a diff. Its groups are the first new line, and the number of new lines.
var hunk = regexp.MustCompile(`^@@ -\S+ \+(\d+)(?:,(\d+))? @@`)

// newLines returns the lines of Go files that have changed since a commit, by path. Uncommitted changes and new files
// count. Changes of white space, and renamed files, do not.
func newLines(root, base string) (map[string][]span, error) {
	diff, err := git(root, "diff", "--unified=0", "--inter-hunk-context=0", "--ignore-all-space", "--find-renames",
		"--no-color", "--no-ext-diff", "--dst-prefix=b/", "--output-indicator-new=>", base, "--", "*.go")
	if err != nil {
		return nil, err
	}
	spans := map[string][]span{}
	path := ""
	for line := range strings.Lines(diff) {
		name, beginsFile := strings.CutPrefix(line, "+++ b/")
		if beginsFile {
			path = strings.TrimSpace(name)
		}
		numbers := hunk.FindStringSubmatch(line)
		if numbers == nil {
			continue
		}
		first, _ := strconv.Atoi(numbers[1])
		count, err := strconv.Atoi(numbers[2])
		if err != nil { // git omits the number 1
			count = 1
		}
		spans[path] = append(spans[path], span{first, first + count})
	}
	untracked, err := git(root, "ls-files", "--others", "--exclude-standard", "--", "*.go")
	for line := range strings.Lines(untracked) {
		spans[strings.TrimSpace(line)] = []span{{1, math.MaxInt}}
	}
	return spans, err
}

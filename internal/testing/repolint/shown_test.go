// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"bytes"
	"fmt"
	"regexp"
	"testing"
)

// shown is a fenced block that shows a part of a file, which the comment above it names.
var shown = regexp.MustCompile("(?ms)^<!-- shows (\\S+) -->\n+```\\w*\n(.*?)^```")

// checkShown requires such a block to be a part of that file, letter by letter. There it can be indented.
func checkShown(t *tree) []problem {
	var out []problem
	for _, f := range t.markdown() {
		for _, m := range shown.FindAllSubmatchIndex(f.data, -1) {
			name := string(f.data[m[2]:m[3]])
			line := 1 + bytes.Count(f.data[:m[4]], []byte("\n"))
			if from := t.byPath[name]; from == nil {
				out = append(out, problem{f.path, line, "shows " + name + ", which does not exist"})
			} else if !isPart(from.data, f.data[m[4]:m[5]]) {
				out = append(out, problem{f.path, line, fmt.Sprintf("the block differs from %s", name)})
			}
		}
	}
	return out
}

func isPart(file, block []byte) bool {
	for range 4 {
		if bytes.Contains(file, block) {
			return true
		}
		block = startOfLine.ReplaceAll(block, []byte("\t$0"))
	}
	return false
}

// startOfLine is the first character of a line that is not empty.
var startOfLine = regexp.MustCompile(`(?m)^.`)

func TestShown(t *testing.T) {
	report(t, checkShown(repository(t)))
	page := "<!-- shows a.go -->\n```go\nvar a int\n```\n"
	object(t, checkShown, []row{
		{"fine", made("a.md", page, "a.go", "package a\n\nvar a int\n\nvar b int\n"), nil},
		{"indented", made("a.md", page+"\n"+page, "a.go", "package a\n\nfunc f() {\n\tvar a int\n}\n"), nil},
		{"changed", made("a.md", page, "a.go", "package a\n\nvar a string\n"), []string{"a.md:3: the block differs from a.go"}},
		{"gone", made("a.md", page), []string{"does not exist"}},
	})
}

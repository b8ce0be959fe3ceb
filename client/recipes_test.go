// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// TestRecipes: each piece of Go in docs/client-go.md is part of an example that is compiled and run.
func TestRecipes(t *testing.T) {
	flat := func(text string) string { // without indentation
		lines := strings.Split(strings.TrimSpace(text), "\n")
		for i := range lines {
			lines[i] = strings.TrimSpace(lines[i])
		}
		return strings.Join(lines, "\n")
	}
	var examples strings.Builder
	for _, file := range []string{"example_test.go", "../evensongtest/example_test.go"} {
		examples.WriteString(flat(string(testtext.ReadFile(t, file))))
	}
	pieces := strings.Split(string(testtext.ReadFile(t, "../docs/client-go.md")), "```go\n")[1:]
	if len(pieces) < 4 {
		t.Errorf("found %d pieces of Go", len(pieces))
	}
	for _, p := range pieces {
		p, _, _ = strings.Cut(p, "```")
		if !strings.Contains(examples.String(), flat(p)) {
			t.Errorf("no example has this piece of docs/client-go.md:\n%s", p)
		}
	}
}

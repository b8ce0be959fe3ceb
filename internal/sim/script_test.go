// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// TestScripts runs the schedules of testdata/scripts. Those named p.. are the pitfalls of docs/protocol/rules.md,
// section 9.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/scripts/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			isLarge := strings.Contains(file, "timeout-by-size") || strings.Contains(file, "many-start-together")
			testlong.Case(t, isLarge, "a long simulation")
			t.Parallel()
			text := testtext.ReadFile(t, file)
			var log strings.Builder
			err := RunScript(string(text), &log)
			if err != nil {
				t.Errorf("%s: %v", file, err)
				name := filepath.Join(t.ArtifactDir(), "events.txt")
				if err := os.WriteFile(name, []byte(log.String()), 0o644); err == nil {
					t.Logf("events: %s (go test -artifacts keeps it)", name)
				}
			}
			if testing.Verbose() {
				t.Log(log.String())
			}
		})
	}
}

// TestScriptErrors: an error in a script names its line.
func TestScriptErrors(t *testing.T) {
	const head = "daemons a b\nclients x@a\nstart all\nuntil conf a b\nadvance 100ms\n"
	for _, x := range []struct{ text, want string }{
		{"fly a\n", "line 1: fly a: no such command"},
		{"daemons a timeout=soon\n", "line 1:"},
		{head + "crash z\n", `no daemon is called "z"`},
		{head + "send x nowhere agreed\n", `no group is called "nowhere"`},
		{head + "send x g urgent\n", `no service is called "urgent"`},
		{head + "drop pigeon a b 1\n", `no kind of packet is called "pigeon"`},
		{head + "on token a in bed do crash a\n", `no state is called "bed"`},
		{head + "expect conf a = a\n", "a has [a b]"},
		{head + "until received x 1 within 10ms\n", "not within 10ms: x has 0"},
	} {
		if err := RunScript(x.text, nil); err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("script %q: got error %v, want one with %q", x.text, err, x.want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package spec

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// needSpin skips the test unless EVENSONG_SPEC is set, and returns that variable.
func needSpin(t *testing.T) string {
	t.Helper()
	size := os.Getenv("EVENSONG_SPEC")
	if size == "" {
		t.Skip("it needs spin and gcc: set EVENSONG_SPEC=small")
	}
	if size != "small" && size != "large" {
		t.Fatalf("unknown EVENSONG_SPEC %q: use small or large", size)
	}
	return size
}

func bySize[T any](t *testing.T, small, large T) T {
	t.Helper()
	if needSpin(t) == "large" {
		return large
	}
	return small
}

// A model is a folder with a copy of the specification.
type model struct {
	t   *testing.T
	dir string
}

// newModel copies the specification, and replaces a text in it unless that is empty.
func newModel(t *testing.T, text, replacement string) model {
	t.Helper()
	m, found := model{t, t.TempDir()}, 0
	for _, name := range []string{"choice.pml", "log.pml", "inputs.pml"} {
		source := testtext.ReadFile(t, name)
		found += strings.Count(string(source), text)
		edited := strings.Replace(string(source), text, replacement, 1)
		testtext.WriteFile(t, filepath.Join(m.dir, name), edited)
	}
	if text != "" && found != 1 {
		t.Fatalf("the specification has %q %d times", text, found)
	}
	return m
}

func run(t *testing.T, dir string, environment []string, program string, arguments ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, arguments...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), environment...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, arguments, err, out[max(len(out)-4000, 0):])
	}
	return string(out)
}

// A verifier is the path of a program that searches one file of the specification.
type verifier string

// build compiles a verifier. It stores whole states, so no hash can hide one.
func (m model) build(file string, s shape, gccFlags string) verifier {
	m.t.Helper()
	needSpin(m.t)
	run(m.t, m.dir, nil, "spin", fmt.Sprint("-DN=", s.daemons), fmt.Sprint("-DRINGS=", s.rings), "-o2", "-a", file)
	flags := "-w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=4096 " + gccFlags + " -o pan pan.c"
	run(m.t, m.dir, nil, "gcc", strings.Fields(flags)...)
	return verifier(filepath.Join(m.dir, "pan"))
}

// A result is the outcome of one search.
type result struct {
	t      *testing.T
	output string
	replay func() string
}

func (v verifier) search(t *testing.T, b bounds, options ...string) result {
	t.Helper()
	dir := t.TempDir()
	options = append([]string{"-n", "-b", "-w22"}, options...) // -b makes the limit of the depth an error
	replay := func() string { return run(t, dir, b.environment(), string(v), "-r") }
	return result{t, run(t, dir, b.environment(), string(v), options...), replay}
}

// isProof reports whether a search has visited all states without an error. The exit status does not tell.
func (r result) isProof() bool {
	return strings.Contains(r.output, "errors: 0\n") && !strings.Contains(r.output, "Search not completed")
}

func (r result) states() string { return regexp.MustCompile(`\S+ states, stored`).FindString(r.output) }

// counterexample returns the steps to the error, and the last state.
func (r result) counterexample() string {
	if !strings.Contains(r.output, "pan: wrote ") {
		return ""
	}
	return r.replay()
}

func (r result) wantViolation(property string) {
	r.t.Helper()
	violation := "assertion violated " + property
	if !strings.Contains(r.output, violation) || !strings.Contains(r.counterexample(), violation) {
		r.t.Errorf("the search finds no violation of %s:\n%s", property, r.output)
	}
}

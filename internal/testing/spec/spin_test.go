// SPDX-License-Identifier: Apache-2.0

package spec

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The sets of first voters.
const (
	one   = 0b001
	two   = 0b011
	three = 0b111
)

// bounds are those of log.pml. The default is three voters and two rings.
type bounds struct{ voters, rings, updates, changes, outages, losses, damages, restores, wipes int }

func (b bounds) flags() string {
	return fmt.Sprintf("-DVOTERS=%d -DRINGS=%d -DUPDATES=%d -DCHANGES=%d -DOUTAGES=%d -DLOSSES=%d -DDAMAGES=%d "+
		"-DRESTORES=%d -DWIPES=%d", cmp.Or(b.voters, three), cmp.Or(b.rings, 2), b.updates, b.changes, b.outages,
		b.losses, b.damages, b.restores, b.wipes)
}

func (b bounds) String() string {
	return regexp.MustCompile(` -D\w+=0|-D`).ReplaceAllString(b.flags(), "")
}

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
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		found += strings.Count(string(source), text)
		edited := strings.Replace(string(source), text, replacement, 1)
		err = os.WriteFile(filepath.Join(m.dir, name), []byte(edited), 0o600)
		if err != nil {
			t.Fatal(err)
		}
	}
	if text != "" && found != 1 {
		t.Fatalf("the specification has %q %d times", text, found)
	}
	return m
}

func (m model) run(program, arguments string) string {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), program, strings.Fields(arguments)...)
	cmd.Dir = m.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s %s: %v\n%s", program, arguments, err, out[max(len(out)-4000, 0):])
	}
	return string(out)
}

// search builds the verifier, and returns its output. The verifier stores whole states, so no hash can hide one.
func (m model) search(file string, b bounds, gccFlags string) string {
	m.t.Helper()
	needSpin(m.t)
	m.run("spin", b.flags()+" -o2 -a "+file)
	m.run("gcc", "-w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=4096 "+gccFlags+" -o pan pan.c")
	return m.run("./pan", "-n -b -w22") // -b makes the limit of the depth an error
}

// isProof reports whether a search has visited all states without an error. The exit status does not tell.
func isProof(output string) bool {
	return strings.Contains(output, "errors: 0\n") && !strings.Contains(output, "Search not completed")
}

// counterexample returns the steps to the error, and the last state.
func (m model) counterexample() string {
	m.t.Helper()
	trails, err := filepath.Glob(filepath.Join(m.dir, "*.trail"))
	if err != nil || len(trails) == 0 {
		return ""
	}
	return m.run("./pan", "-r")
}

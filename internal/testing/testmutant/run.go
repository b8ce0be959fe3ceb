// SPDX-License-Identifier: Apache-2.0

package testmutant

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// The variables of the test program.
const (
	planted = "EVENSONG_MUTANT"         // switches a mutant on
	subject = "EVENSONG_MUTANT_SUBJECT" // names the mutant for Planted, also in its control
)

// The bounds of the search for a seed. Some errors show only in one of thousands of runs.
const (
	maxSeeds  = 40_000
	timeLimit = "10m"
)

// Planted returns the mutant that this process tests. In the control it is switched off. Without a mutant, Planted
// skips the test.
func Planted(t *testing.T) *Mutant {
	t.Helper()
	name := os.Getenv(subject)
	if name == "" {
		t.Skip("no mutant is switched on")
	}
	return read(t, name)
}

// Run builds the package's tests with its mutants, and switches on one after the other. The mutant's test must fail by
// one of its rules. The same test and seed must pass without the mutant, which is the control. A mutant without a test
// of its own gets the usual one.
//
// Run needs EVENSONG_MUTANTS: "all", or a part of the names. With EVENSONG_RESEED=1, it searches beyond a mutant's
// number of schedules, and writes the seed that it finds into the mutant's file.
func Run(t *testing.T, usual string) {
	t.Helper()
	RunBuilt(t, usual, func(overlay string) (string, []string) { return build(t, overlay), nil })
}

// RunBuilt is Run for mutants in a program that the tests start. compile builds that program with the overlay. It
// returns the test program, and further variables for it.
func RunBuilt(t *testing.T, usual string, compile func(overlay string) (program string, env []string)) {
	t.Helper()
	part := os.Getenv("EVENSONG_MUTANTS")
	if part == "" {
		t.Skip("EVENSONG_MUTANTS is not set")
	}
	if part == "all" {
		part = ""
	}
	reseed := os.Getenv("EVENSONG_RESEED")
	if reseed != "" && reseed != "1" {
		t.Fatalf("unknown EVENSONG_RESEED=%s: use 1, or leave it unset", reseed)
	}
	all := readAll(t, part)
	program, env := compile(writeOverlay(t, all))
	j := judge{reseeds: reseed != "", test: func(m *Mutant, isOn bool, s seeds) (string, error) {
		cmd := exec.Command(program, "-test.run=^"+cmp.Or(m.test, usual)+"$", "-test.timeout="+timeLimit)
		cmd.Env = slices.Concat(os.Environ(), env, []string{subject + "=" + m.Name, s.String(), "EVENSONG_LONG=all"})
		if isOn {
			cmd.Env = append(cmd.Env, planted+"="+m.Name)
		}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}}
	for _, m := range all {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			violation, err := j.catch(m)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%.200s", violation)
		})
	}
}

// seeds is a range of seeds, with both ends.
type seeds struct{ first, last uint64 }

func (s seeds) String() string { return fmt.Sprintf("EVENSONG_SEEDS=%d-%d", s.first, s.last) }

// A judge decides whether tests catch their mutants. Its methods may run concurrently.
type judge struct {
	test     func(m *Mutant, isOn bool, s seeds) (output string, failure error)
	reseeds  bool     // the judge writes new seeds into the mutants' files
	controls sync.Map // has a func() error for each control, because many mutants share one
}

// catch returns the line in which the test reports the mutant, or the reason why the mutant does not count as caught.
func (j *judge) catch(m *Mutant) (string, error) {
	all := seeds{m.from, m.from + m.schedules - 1}
	if j.reseeds {
		all.last = m.from + maxSeeds - 1
	}
	// The recorded seed runs alone first. Otherwise each subtest that cannot see the mutant would try all seeds.
	for tried := (seeds{m.from, m.from}); tried.first <= all.last; tried = (seeds{tried.last + 1, all.last}) {
		out, err := j.test(m, true, tried)
		if err == nil {
			continue
		}
		violation, rest := findViolation(out, m.Rules)
		if violation != "" {
			return violation, j.confirm(m, failingSeeds(rest, tried))
		}
		if strings.Contains(out, "panic: test timed out") {
			return "", fmt.Errorf("the test has not caught the mutant within %s, with %v", timeLimit, tried)
		}
		if !j.reseeds || !repeatedSeed.MatchString(out) {
			return "", fmt.Errorf("want a violation of one of %v:\n%s", m.Rules, tail(out))
		}
		tried = failingSeeds(out, tried) // this seed breaks another rule, so the search continues behind it
	}
	if j.reseeds {
		return "", fmt.Errorf("the mutant survives %v: it is harmless, or its checker needs a repair", all)
	}
	return "", fmt.Errorf("the mutant survives %v; repair its checker, or find a seed with EVENSONG_RESEED=1", all)
}

// confirm runs the control for the seeds with which the mutant has failed, and records a new seed.
func (j *judge) confirm(m *Mutant, s seeds) error {
	err := j.control(m, s)
	isNew := s.first == s.last && s.first != m.from
	if err == nil && j.reseeds && isNew {
		return writeSeed(m.Name, s.first)
	}
	return err
}

// repeatedSeed matches the command that package testseed prints after a failure.
var repeatedSeed = regexp.MustCompile(`EVENSONG_SEEDS=(\d+)-`)

// failingSeeds returns the first seed that the output names. Without one, any of the tried seeds may have failed.
func failingSeeds(out string, tried seeds) seeds {
	match := repeatedSeed.FindStringSubmatch(out)
	if match == nil {
		return tried
	}
	seed, _ := strconv.ParseUint(match[1], 10, 64)
	return seeds{seed, seed}
}

// findViolation returns the first line that names one of the rules, and the output after it.
func findViolation(out string, rules []string) (line, rest string) {
	for out != "" {
		line, out, _ = strings.Cut(out, "\n")
		if slices.ContainsFunc(rules, func(rule string) bool { return strings.Contains(line, ": "+rule+":") }) {
			return strings.TrimSpace(line), out
		}
	}
	return "", ""
}

// control runs the mutant's test without the mutant.
func (j *judge) control(m *Mutant, s seeds) error {
	key := fmt.Sprint(m.test, s)
	if len(m.Words) > 0 { // the test reads the mutant's file
		key += fmt.Sprint(m.Words, m.Rules)
	}
	run, _ := j.controls.LoadOrStore(key, sync.OnceValue(func() error {
		out, err := j.test(m, false, s)
		if err != nil {
			return fmt.Errorf("the test also fails without the mutant, with %v; fix that first:\n%s", s, tail(out))
		}
		return nil
	}))
	return run.(func() error)()
}

func tail(out string) string { return out[max(0, len(out)-3000):] }

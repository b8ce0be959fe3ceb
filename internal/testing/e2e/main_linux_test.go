// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"evensong/internal/testing/testcluster"
)

// setup is what all tests share; it is complete before the first one runs.
var setup struct {
	off    string // not empty: why nothing runs
	noNet  string // not empty: the reason for missing namespaces
	binary string
}

var spins uint64 // by a busy loop

func TestMain(m *testing.M) {
	if os.Getenv("EVENSONG_E2E_SPIN") != "" { // we are a busy loop
		runtime.GOMAXPROCS(1)
		for {
			spins++
		}
	}
	if os.Getenv(carrier) != "" {
		carry(os.NewFile(3, "link"))
		return
	}
	if os.Getenv(candidateRole) != "" {
		runCandidate(os.Args[1:])
		return
	}
	os.Exit(testcluster.Main(func() int { return prepare(m) }))
}

func prepare(m *testing.M) int {
	want := os.Getenv("EVENSONG_E2E")
	if want == "" || want == "0" {
		setup.off = "END-TO-END TESTS NOT RUN: they take minutes; EVENSONG_E2E=1 runs them (network namespaces need root), EVENSONG_E2E=loopback a part"
		fmt.Fprintln(os.Stderr, setup.off)
		return m.Run()
	}
	switch {
	case want == "loopback":
		setup.noNet = "EVENSONG_E2E=loopback"
	case os.Geteuid() != 0:
		setup.noNet = "network namespaces need root"
	default:
		setup.noNet = probeNamespaces()
	}
	if setup.noNet != "" {
		fmt.Fprintln(os.Stderr, "ONLY A PART OF THE END-TO-END TESTS RUNS, on the loopback interface: "+setup.noNet)
	}
	var err error
	setup.binary, err = testcluster.Program()
	if err != nil {
		fmt.Fprintln(os.Stderr, "build the daemon:", err)
		return 1
	}
	code := m.Run()
	figures.print()
	return code
}

// enabled skips a test that was not requested.
func enabled(t *testing.T) {
	t.Helper()
	if setup.off != "" {
		t.Skip(setup.off)
	}
}

// cables skips a test that cannot do without network namespaces.
func cables(t *testing.T) {
	t.Helper()
	enabled(t)
	if setup.noNet != "" {
		t.Skip("NOT RUN: needs network namespaces: " + setup.noNet)
	}
}

// number is a positive number from the environment.
func number(t *testing.T, name string, def int) int {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return def
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		t.Fatalf("%s=%s: want a number from 1", name, s)
	}
	return n
}

// runs is how often times are measured.
func runs(t *testing.T) int { return number(t, "EVENSONG_E2E_RUNS", 5) }

// figures collects the measurements for the table at the end.
var figures table

type table struct {
	mu   sync.Mutex
	rows [][]string
}

func (f *table) add(row ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rows = append(f.rows, row)
}

func (f *table) print() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.rows) == 0 {
		return
	}
	load, _ := os.ReadFile("/proc/loadavg")
	fmt.Printf("figures (%d processors, load %s):\n", runtime.NumCPU(), strings.TrimSpace(string(load)))
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintln(w, "figure\truns\tmin\tmedian\tmax\tbar")
	for _, r := range f.rows {
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
}

// samples are times of repeated measurements.
type samples []time.Duration

func (s samples) median() time.Duration {
	c := slices.Sorted(slices.Values(s))
	return c[len(c)/2]
}

// report adds a row to the table. A bar of zero is none.
func (s samples) report(t *testing.T, what string, bar time.Duration) {
	t.Helper()
	if len(s) == 0 {
		return
	}
	limit := "-"
	if bar > 0 {
		limit = "< " + bar.String()
		if s.median() >= bar {
			limit += "  MISSED"
		}
	}
	row := []string{what, strconv.Itoa(len(s)), ms(slices.Min(s)), ms(s.median()), ms(slices.Max(s)), limit}
	figures.add(row...)
	all := ""
	if len(s) > 1 && len(s) <= 20 {
		all = fmt.Sprintf("; all: %v", []time.Duration(s))
	}
	t.Logf("%s: %s%s", row[0], strings.Join(row[1:], "  "), all)
}

func ms(d time.Duration) string { return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond)) }

// measured runs a measurement several times and compares the median with a bar. After a miss, it repeats everything
// once, because the machine may have been busy. once returns several times, which belong to names. bars[i] belongs to
// the i-th, and zero means that it is only reported.
func measured(t *testing.T, names []string, bars []time.Duration, once func(run int) []time.Duration) {
	t.Helper()
	n := runs(t)
	for attempt := range 2 {
		all := make([]samples, len(names))
		for run := range n {
			for i, d := range once(run + attempt*n) {
				all[i] = append(all[i], d)
			}
		}
		missed := ""
		for i := range all {
			what := names[i]
			if attempt > 0 {
				what += " (again)"
			}
			all[i].report(t, what, bars[i])
			if bars[i] > 0 && all[i].median() >= bars[i] {
				missed = fmt.Sprintf("%s: the median of %d runs is %v, the bar is %v", names[i], n, all[i].median(), bars[i])
			}
		}
		if missed == "" {
			return
		}
		if attempt > 0 {
			t.Error(missed)
			return
		}
		t.Log(missed + "; measured again")
	}
}

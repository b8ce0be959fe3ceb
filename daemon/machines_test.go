// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/replicated"
)

// bugs are the faults of a program's release.
type bugs struct {
	panics, differs, panicsInRestore bool
	cannotSave                       atomic.Bool
}

// stock is a state machine that sums the lengths of its operations.
type stock struct {
	n    int
	bugs *bugs
}

// hostileText has a flag that must stay unchanged, and a terminal code.
const hostileText = "private --name \x1b[2J"

func (m *stock) Apply(_ replicated.Moment, operation string) int {
	if m.bugs.panics {
		panic(hostileText)
	}
	if !m.bugs.differs {
		m.n += len(operation)
	}
	return m.n
}

func (m *stock) Snapshot(w io.Writer) error {
	if m.bugs.cannotSave.Load() {
		return errors.New("private failure")
	}
	_, err := fmt.Fprint(w, m.n)
	return err
}

func (m *stock) Restore(r io.Reader) error {
	if m.bugs.panicsInRestore {
		panic(hostileText)
	}
	_, err := fmt.Fscan(r, &m.n)
	return err
}

// watched is a member whose log the test reads.
type watched struct {
	*Daemon
	t     *testing.T
	log   lockedLog
	space *replicated.Space
}

// watch runs a test with one member, in virtual time.
func watch(t *testing.T, test func(*watched)) {
	synctest.Test(t, func(t *testing.T) {
		w := &watched{t: t}
		w.Daemon = newService(t, "").startWith("a", "a", func(c *Config) {
			c.Logger = w.log.logger()
			c.DataLimit = 8 << 20
		})
		w.space = must(w.Open(t.Context(), "shop"))
		test(w)
	})
}

func (w *watched) openStock(b *bugs) (*replicated.Object[*stock, string, int], error) {
	return replicated.OpenMachine(w.t.Context(), w.space, "stock", func() *stock { return &stock{bugs: b} })
}

// wantProblem checks the status, the metric and the probes for one problem of a kind, or for none if kind is empty.
func (w *watched) wantProblem(kind, part string) {
	w.t.Helper()
	synctest.Wait()
	status := must(w.Status(w.t.Context()))
	isListed := len(status.Problems) == min(len(kind), 1) && strings.Contains(fmt.Sprint(status.Problems), part)
	if !isListed || !status.Complete {
		w.t.Errorf("PROBLEMS: Complete is %v with %q, want %q of kind %q", status.Complete, status.Problems, part, kind)
	}
	h := w.MetricsHandler()
	counts := map[string]int{kind: 1}
	public := ""
	for _, k := range []string{"stopped", "snapshot", "capacity"} {
		public += wantAnswer(w.t, h, "", "GET /metrics", 200, fmt.Sprintf("machine_problems{kind=%q} %d", k, counts[k]))
	}
	for _, released := range []string{"livez", "readyz", "readyz?data=true&first=false"} {
		wantAnswer(w.t, h, "", "GET /"+released, 200, "ok")
	}
	code := 200
	if kind == "stopped" || kind == "snapshot" {
		code = 503
	}
	public += wantAnswer(w.t, h, "", "GET /readyz?machines=true", code, "")
	public += wantAnswer(w.t, h, "", "GET /readyz?data=true&first=false&machines=true", code, "")
	if strings.Contains(public, "private") || strings.Contains(public, "stock") {
		w.t.Error("HTTP: an answer without a token has text of the program")
	}
}

// wantLogged checks that one new line about the state machine has all parts. Without parts, there must be no line.
func (w *watched) wantLogged(parts ...string) {
	w.t.Helper()
	lines := w.log.Take()
	ok := strings.Count(lines, "space=shop machine=stock") == min(len(parts), 1)
	for _, part := range parts {
		ok = ok && strings.Contains(lines, part)
	}
	if !ok {
		w.t.Errorf("LOG: want %q in\n%s", parts, lines)
	}
}

// A panic is visible until the program has a working copy again.
func TestPanicIsVisible(t *testing.T) {
	watch(t, func(w *watched) {
		m := must(w.openStock(&bugs{panics: true}))
		w.wantProblem("", "")
		_, err := m.Do(w.t.Context(), "x")
		w.wantLogged("level=ERROR", "(*stock).Apply", "private --name")
		if !errors.Is(err, replicated.ErrStopped) || strings.Contains(err.Error(), "goroutine") {
			w.t.Errorf("Do returns %v", err)
		}
		w.wantProblem("stopped", `private --name \u001b[2J`)

		_, _ = w.openStock(&bugs{panics: true}) // fails in the same way
		w.wantProblem("stopped", `"stock" in space "shop"`)
		w.wantLogged()

		must(w.openStock(&bugs{}))
		w.wantProblem("", "")
	})
}

// The broken release of a rolling restart never gets a copy. The problem ends with the space or the state machine.
func TestPanicAtOpenIsVisible(t *testing.T) {
	for method, b := range map[string]*bugs{"Apply": {panics: true}, "Restore": {panicsInRestore: true}} {
		watch(t, func(w *watched) {
			ctx := w.t.Context()
			must(must(w.openStock(&bugs{})).Do(ctx, "x"))
			for range 2 {
				check(w.space.Close())
				w.wantProblem("", "")
				w.space = must(w.Open(ctx, "shop"))
				_, _ = w.openStock(b)
				w.wantLogged("(*stock)." + method)
				check(must(w.Open(ctx, "shop")).Close()) // has no effect on the other space
				w.wantProblem("stopped", "panic at machines_test.go")
			}
			check(w.space.DeleteMachine(ctx, "stock"))
			w.wantProblem("", "")
		})
	}
}

func TestDivergedCopyIsVisible(t *testing.T) {
	watch(t, func(w *watched) {
		ctx := w.t.Context()
		healthy := must(w.openStock(&bugs{}))
		w.space = must(w.Open(ctx, "shop"))
		diverged := must(w.openStock(&bugs{differs: true}))
		must(healthy.Do(ctx, "x"))
		must(healthy.Do(ctx, "x"))
		<-diverged.Done()
		time.Sleep(time.Second) // the healthy copy writes a snapshot
		w.wantProblem("stopped", "another result")
		w.wantLogged("another result")
		must(w.openStock(&bugs{}))
		w.wantProblem("", "")
	})
}

// Failing snapshots are logged once, and fail the probe until a snapshot succeeds.
func TestFailingSnapshotsAreVisible(t *testing.T) {
	watch(t, func(w *watched) {
		b := &bugs{}
		m := must(w.openStock(b))
		write := func(operations int) {
			for range operations {
				must(m.Do(w.t.Context(), strings.Repeat("x", 600<<10)))
				time.Sleep(time.Second)
			}
		}
		b.cannotSave.Store(true)
		write(4)
		w.wantProblem("snapshot", "private failure")
		w.wantLogged("level=ERROR", "private failure")
		b.cannotSave.Store(false)
		write(2)
		w.wantProblem("", "")
	})
}

// heap is a state machine that keeps its operations.
type heap struct{ Items []string }

func (m *heap) Apply(_ replicated.Moment, item string) int {
	m.Items = append(m.Items, item)
	return len(m.Items)
}

// The warning about capacity passes the probe, and ends with the state machine.
func TestLowCapacityIsVisible(t *testing.T) {
	watch(t, func(w *watched) {
		ctx := w.t.Context()
		m := must(replicated.OpenMachine(ctx, w.space, "stock", func() *heap { return &heap{} }))
		for len(must(w.Status(ctx)).Problems) == 0 {
			must(m.Do(ctx, strings.Repeat("x", 128<<10)))
			time.Sleep(100 * time.Millisecond)
		}
		w.wantProblem("capacity", "raise DataLimit")
		w.wantLogged("level=WARN", "raise DataLimit")
		check(w.space.DeleteMachine(ctx, "stock"))
		w.wantProblem("", "")
	})
}

func TestIntendedStopsAreNoProblems(t *testing.T) {
	watch(t, func(w *watched) {
		ctx := w.t.Context()
		_, err := replicated.OpenMachine(within(w.t, 0), w.space, "stock", func() *sum { return &sum{} })
		wantError(w.t, err, "deadline")
		w.wantProblem("", "")

		other := must(w.Open(ctx, "shop"))
		var backup bytes.Buffer
		for _, stop := range []func() error{
			func() error { return other.DeleteMachine(ctx, "stock") },
			func() error { return w.Import(ctx, &backup, ImportOptions{Exact: true}) },
			func() error { return w.Import(ctx, &backup, ImportOptions{Replace: true}) },
			w.space.Close,
		} {
			m := must(w.openStock(&bugs{}))
			backup.Reset()
			check(w.Export(ctx, &backup, ExportOptions{}))
			must(m.Do(ctx, "x"))
			check(stop())
			<-m.Done()
			w.wantProblem("", "")
		}
		w.space = other
		must(w.openStock(&bugs{}))
		w.Close()
		w.wantLogged()
	})
}

// A program with a separate daemon logs to the default logger.
func TestProblemWithSeparateDaemon(t *testing.T) {
	log := captureLog(t)
	watch(t, func(w *watched) {
		w.space = openAsSocket(w.t.Context(), w.Daemon)
		defer w.space.Close()
		_, _ = must(w.openStock(&bugs{panics: true})).Do(w.t.Context(), "x")
		if !strings.Contains(log.Take(), "(*stock).Apply") {
			w.t.Error("LOG: the default logger has no stack")
		}
	})
}

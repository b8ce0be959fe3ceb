// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
)

// GOMAXPROCS is raised while daemons run, as far as their configurations say, and has its former value afterwards.
// The log says that a daemon has changed it.
func TestMaxProcs(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	logs := map[int]*lockedLog{-1: {}, 0: {}, 5 * before: {}} // by MaxProcs
	start := func(n int) *Daemon {
		t.Helper()
		cfg := Config{Name: "x", Bind: loopback, MaxProcs: n, Logger: logs[n].logger()}
		return startWithDefaultTimers(t.Context(), t, cfg)
	}
	want := func(when string, n int) {
		t.Helper()
		if got := runtime.GOMAXPROCS(0); got != n {
			t.Errorf("%s: GOMAXPROCS is %d, want %d", when, got, n)
		}
	}
	left := start(-1)
	want("with -1", before)
	a, b := start(0), start(0)
	want("with two daemons", 3*before)
	c := start(5 * before)
	want("with a value of the program", 5*before)
	a.Close()
	c.Close()
	want("with one left", 5*before)
	b.Close()
	want("afterwards", before)
	left.Close()
	for n, log := range logs {
		if strings.Contains(log.String(), "GOMAXPROCS is raised") != (n >= 0) {
			t.Errorf("with MaxProcs %d, the log is:\n%s", n, log)
		}
	}

	d := start(0)
	runtime.GOMAXPROCS(before + 1) // the program decides
	d.Close()
	want("after a change by the program", before+1)
	runtime.GOMAXPROCS(before)
}

// Busy goroutines raise GOMAXPROCS. With an explicit MaxProcs it stays, and the log says what helps.
func TestBusyGoroutines(t *testing.T) {
	testlong.Test(t, "seconds of computation")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const goroutines = 8
	for procs, want := range map[int]string{0: "because busy goroutines", 1: "set Config.MaxProcs above"} {
		var log lockedLog
		logger := slog.New(slog.NewTextHandler(&log, nil))
		d := startWithDefaultTimers(t.Context(), t, Config{Name: "x", Bind: loopback, MaxProcs: procs, Logger: logger})
		var busy sync.WaitGroup
		var stop atomic.Bool
		for range goroutines {
			busy.Go(func() {
				for !stop.Load() {
					continue
				}
			})
		}
		lines := ""
		for end := time.Now().Add(time.Minute); !strings.Contains(lines, want) && time.Now().Before(end); {
			time.Sleep(50 * time.Millisecond)
			lines += log.Take()
		}
		got := runtime.GOMAXPROCS(0)
		stop.Store(true)
		busy.Wait()
		d.Close()
		if !strings.Contains(lines, want) || (got > goroutines) != (procs == 0) {
			t.Errorf("with MaxProcs %d, GOMAXPROCS is %d, and the log is:\n%s", procs, got, lines)
		}
	}
}

// The program holds copies of the data beside the daemon's, so the data gets an eighth of their memory.
func TestDefaultDataLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	synctest.Test(t, func(t *testing.T) {
		d := newService(t, "").startWith("a", "a", func(*Config) {})
		time.Sleep(5 * time.Second)
		if limit := must(d.Status(t.Context())).Limit; limit != 128<<20 {
			t.Errorf("the limit is %d MiB, want 128", limit>>20)
		}
	})
}

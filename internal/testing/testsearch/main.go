// SPDX-License-Identifier: Apache-2.0

// Testsearch runs the seeded tests with fresh seeds for some minutes. It continues after a failure, and prints the
// command that repeats it. The table in weights.go divides the time. From the root of the repository:
//
//	go run ./internal/testing/testsearch MINUTES [PATTERN]
//
// The minutes begin when the tests are compiled. The pattern is a regular expression for "PACKAGE TEST". The exit code
// is 1 if a test has failed, and 2 if the search could not run or was interrupted. A fault of docs/known-issues.md is a
// failure too, because a new bug can have the same symptom: compare it with testseed/known_test.go.
//
// The search prints ten failures of each test, and counts further ones. It uses all processors, so do not run tests
// with a real clock beside it. The script of CI starts it at a low priority:
//
//	.ci/run search 2 membership
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

var errFound = errors.New("the search has found failures")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, err)
	if errors.Is(err, errFound) {
		os.Exit(1)
	}
	os.Exit(2)
}

func run(ctx context.Context, args []string) error {
	length, only, err := parseArgs(args)
	if err != nil {
		return err
	}
	plan, err := newSchedule(weights, only)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "search")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	programs, err := compile(ctx, plan, dir)
	if err != nil {
		return err
	}
	workers := runtime.GOMAXPROCS(0)
	fmt.Printf("searching for %v with %d processors\n", length, workers)
	limited, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	commands := search(limited, os.Stdout, plan, workers, func(b batch) result { return b.run(limited, programs[b.dir]) })
	return errors.Join(summarize(os.Stdout, plan, commands), context.Cause(ctx))
}

func parseArgs(args []string) (time.Duration, *regexp.Regexp, error) {
	if len(args) < 1 || len(args) > 2 {
		return 0, nil, errors.New("usage: search MINUTES [PATTERN]")
	}
	length, err := time.ParseDuration(args[0] + "m")
	if err != nil || length <= 0 {
		return 0, nil, fmt.Errorf("%q is not a number of minutes: use one such as 10 or 0.5", args[0])
	}
	only, err := regexp.Compile(strings.Join(args[1:], ""))
	if err != nil {
		return 0, nil, fmt.Errorf("use a regular expression as the pattern: %w", err)
	}
	return length, only, nil
}

// compile builds the test programs in a directory, and returns their paths by package.
func compile(ctx context.Context, plan schedule, dir string) (map[string]string, error) {
	programs := map[string]string{}
	args := []string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-o", dir + "/"}
	for _, s := range plan {
		for _, t := range s.targets {
			if programs[t.dir] == "" {
				programs[t.dir] = filepath.Join(dir, filepath.Base(t.dir)+".test")
				args = append(args, "./"+t.dir)
			}
		}
	}
	fmt.Println("compiling the tests")
	out, err := exec.CommandContext(ctx, "go", args...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("compile the tests: %w\n%s", err, out)
	}
	return programs, nil
}

// search runs batches until the context ends. It prints each failure at once, and returns the commands for all.
func search(ctx context.Context, out io.Writer, plan schedule, workers int, run func(batch) result) (all []string) {
	var mu sync.Mutex // guards plan, out and all
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			for ctx.Err() == nil {
				mu.Lock()
				b := plan.next()
				mu.Unlock()
				r := run(b)
				mu.Lock()
				b.end(r)
				all = append(all, report(out, b, r)...)
				mu.Unlock()
			}
		})
	}
	group.Wait()
	return all
}

// maxReports is the number of failed batches that the search prints for one test. It only counts further ones.
const maxReports = 10

// report prints a batch that has failed, and returns the commands that repeat its failures.
func report(out io.Writer, b batch, r result) []string {
	if r.failure == nil || b.failures > maxReports {
		return nil
	}
	commands := b.commands(r.output)
	if r.stopped {
		if r.wall > 6*longBatch { // the test may hang, or the machine may be busy
			fmt.Fprintf(out, "unfinished after %.0f s, with %.0f s of CPU time: %s\n",
				r.wall.Seconds(), r.cpu.Seconds(), commands[0])
		}
		return nil
	}
	fmt.Fprintf(out, "FAILED %v, after %.0f s of CPU time: %v\n%.1500s\n", b.target, r.cpu.Seconds(), r.failure, r.output)
	fmt.Fprintf(out, "to repeat:\n    %s\n", strings.Join(commands, "\n    "))
	return commands
}

// summarize prints how far the search has come in each row, and returns its verdict.
func summarize(out io.Writer, plan schedule, commands []string) error {
	var total uint64
	fmt.Fprintln(out, "weight  CPU time  passed seeds  failures  tests tried  one of these tests")
	for _, s := range plan {
		var sum target
		tried := 0
		for _, t := range s.targets {
			sum.spent += t.spent
			sum.seeds += t.seeds
			sum.failures += t.failures
			if t.spent > 0 {
				tried++
			}
		}
		total += sum.seeds
		fmt.Fprintf(out, "%6d %7.0f s %13d %9d %6d of %2d  %v\n",
			s.weight, sum.spent.Seconds(), sum.seeds, sum.failures, tried, len(s.targets), s.targets[0])
	}
	switch {
	case len(commands) > 0:
		return fmt.Errorf("%w; to repeat them:\n    %s", errFound, strings.Join(commands, "\n    "))
	case total == 0:
		return errors.New("no test has ended in this time: give the search more minutes")
	}
	fmt.Fprintln(out, "no test has failed")
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"evensong/internal/testing/testseed"
)

// maxCPUSeconds ends a batch that loops for ever. A limit of wall time would also end a batch on a busy machine.
const maxCPUSeconds = 300

// A batch is one process that runs a test with consecutive seeds.
type batch struct {
	*target
	first, count uint64
}

type result struct {
	cpu, wall time.Duration
	output    string
	failure   error
	stopped   bool // the search ended before the batch
}

func (b batch) last() uint64 { return b.first + b.count - 1 }

// run runs the batch in the test program of its package, on one processor.
func (b batch) run(ctx context.Context, program string) result {
	limited := fmt.Sprintf(`ulimit -t %d && exec "$0" "$@"`, maxCPUSeconds)
	cmd := exec.CommandContext(ctx, "sh", "-c", limited, program, "-test.run="+testseed.Pattern(b.test))
	cmd.Dir = b.dir
	seeds := fmt.Sprintf("EVENSONG_SEEDS=%d-%d", b.first, b.last())
	cmd.Env = append(cmd.Environ(), seeds, "EVENSONG_LONG=all", "GOMAXPROCS=1")
	cmd.WaitDelay = 10 * time.Second // a child of a stopped test may hold the pipe
	began := time.Now()
	out, err := cmd.CombinedOutput()
	r := result{wall: time.Since(began), output: string(out), failure: err}
	r.stopped = err != nil && ctx.Err() != nil && !strings.Contains(r.output, "--- FAIL")
	if cmd.ProcessState != nil {
		r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	if strings.Contains(r.output, "no tests to run") {
		r.failure = errors.New("the test does not exist: correct the table of weights")
	}
	return r
}

// repeatLine matches the commands that package testseed and the simulator print after a failure.
var repeatLine = regexp.MustCompile(`repeat: (EVENSONG_LONG=.*|evensong sim .*)`)

// commands returns the commands that repeat the failures in a batch's output.
func (b batch) commands(output string) (all []string) {
	for _, match := range repeatLine.FindAllStringSubmatch(output, -1) {
		command := strings.Replace(match[1], "evensong sim ", "go run ./cmd/evensong sim ", 1)
		if !slices.Contains(all, command) {
			all = append(all, command)
		}
	}
	if all == nil { // the test has named no seed
		return []string{testseed.Command("./"+b.dir, b.test, b.first, b.last())}
	}
	return all
}

// SPDX-License-Identifier: Apache-2.0

//go:build unix

// Testpause runs a test program, and pauses it at seeded moments, as a busy machine would. A test that fails with it
// races against a deadline. The children of the program keep running.
//
//	go build -o /tmp/testpause ./internal/testing/testpause
//	go test -exec '/tmp/testpause -seed 7' ./client
//
// The seed and the program's name decide the moments. The speed of the machine decides which test they hit. So repeat a
// single test with -run and -count, until it has met many pauses.
//
// # Find flaky tests
//
// The steps "pauses" and "mac" run "go test work", and pause each test process for 1.5 s about every 2 s. A package
// that fails prints the command that repeats it.
//
//	PAUSE_SEEDS=7 .ci/run pauses    # one pass; by default three, with the seeds of the day
//	PAUSE_SEEDS=7 .ci/run mac       # also with the loopback, path lengths and descriptor limit of macOS; needs root
//	.ci/as-mac go test ./client     # only those limits
//
// To stay within the limits of macOS, put Unix sockets into testcluster.ShortDir, and call testport.NeedAddrs before
// you bind an address other than 127.0.0.1.
package main

import (
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

// A schedule says when a program pauses.
type schedule struct {
	seed  uint64
	pause time.Duration
	gap   time.Duration // the mean time between two pauses
}

func main() {
	var s schedule
	flag.Uint64Var(&s.seed, "seed", 1, "selects the moments of the pauses")
	flag.DurationVar(&s.pause, "pause", 1500*time.Millisecond, "the length of each pause")
	flag.DurationVar(&s.gap, "gap", 2*time.Second, "the mean time between two pauses")
	flag.Parse()
	if flag.NArg() == 0 || s.gap <= 0 {
		fmt.Fprintln(os.Stderr, "usage: testpause [-seed N] [-pause TIME] [-gap TIME] PROGRAM [ARGUMENT...]")
		os.Exit(2)
	}
	cmd := exec.Command(flag.Arg(0), flag.Args()[1:]...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	os.Exit(s.run(cmd, os.Stderr))
}

// run runs a program with pauses, and returns an exit status. After a failure, it tells log how to repeat the run.
func (s schedule) run(cmd *exec.Cmd, log io.Writer) int {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP)
	defer signal.Stop(signals)
	err := cmd.Start()
	if err != nil {
		fmt.Fprintln(log, "testpause:", err)
		return 2
	}
	pauses, err := s.disturb(cmd, signals)
	if err == nil {
		return 0
	}
	dir, _ := os.Getwd() // only for the advice
	fmt.Fprintf(log, "testpause: %v, after %d pauses. To repeat:\n", err, pauses)
	fmt.Fprintln(log, "\tgo build -o /tmp/testpause evensong/internal/testing/testpause")
	fmt.Fprintf(log, "\tgo test -exec '/tmp/testpause -seed %d -pause %v -gap %v' %q\n", s.seed, s.pause, s.gap, dir)
	return max(cmd.ProcessState.ExitCode(), 1)
}

// disturb pauses a running program until it ends, and forwards signals to it between the pauses. It returns the number
// of pauses, and the program's result.
func (s schedule) disturb(cmd *exec.Cmd, signals <-chan os.Signal) (pauses int, err error) {
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	send := func(sig os.Signal) { _ = cmd.Process.Signal(sig) } // it fails only after the program's end
	name := crc32.ChecksumIEEE([]byte(filepath.Base(cmd.Path)))
	random := rand.New(rand.NewPCG(s.seed, uint64(name)))
	draw := func() time.Duration { return time.Duration(random.Int64N(int64(s.gap))) }
	// Many programs end within a second, so the first pause comes early.
	for wait := draw() / 8; ; wait = s.gap/2 + draw() {
		select {
		case err = <-ended:
			return pauses, err
		case sig := <-signals:
			send(sig)
		case <-time.After(wait):
			pauses++
			send(syscall.SIGSTOP)
			time.Sleep(s.pause)
			send(syscall.SIGCONT)
		}
	}
}

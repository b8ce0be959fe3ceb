// SPDX-License-Identifier: Apache-2.0

// Package run has what consensus and peers share: the main function with its flags, child processes, rings of
// daemons, members that send and receive, and reports.
package run

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"evensong/internal/cli"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
)

// A Program measures something. Main calls the methods in this order.
type Program interface {
	// Flags declares the flags of this program. Bench has those that all programs share.
	Flags(f *flag.FlagSet)
	// Check validates the flags.
	Check() error
	// Measure returns the tables. After an error, they have the complete figures.
	Measure(ctx context.Context, b *Bench) ([]Table, error)
}

// A Role is a part that a child process plays. The child is the same program, and its first argument is the role's
// name.
type Role struct {
	Args int // number of further arguments
	// Run ends when its input does.
	Run func(ctx context.Context, args []string, in io.Reader, out io.Writer) error
}

// Bench is one run of a program.
type Bench struct {
	Log   io.Writer // for progress and notes
	Quiet bool
	Dir   string // for files of this run; Main removes it

	output, binary string
	ports          []io.Closer // the reservations last until the program ends
}

// Main is the main function of a measuring program. It ends the process with status 2 for wrong arguments, and 1 for
// other errors.
func Main(name string, p Program, roles map[string]Role) {
	if len(os.Args) > 1 && roles[os.Args[1]].Run != nil {
		os.Exit(play(name, roles[os.Args[1]]))
	}
	b := &Bench{Log: os.Stderr}
	if err := b.Parse(p, os.Args[1:], os.Stderr); errors.Is(err, flag.ErrHelp) {
		return
	} else if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(2)
	}
	if err := b.run(p, name); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}

// play is the life of a child. It returns the exit status.
func play(name string, r Role) int {
	signal.Ignore(syscall.SIGTERM) // Child.Stop also ends the input
	args := os.Args[2:]
	err := fmt.Errorf("%s itself starts this role", name)
	if len(args) == r.Args {
		err = r.Run(context.Background(), args, os.Stdin, os.Stdout)
	}
	if err == nil {
		return 0
	}
	fmt.Fprintf(os.Stderr, "%s %s: %v\n", name, os.Args[1], err)
	if errors.Is(err, ErrChanged) {
		return exitChanged
	}
	return 1
}

// Parse reads the flags of p and the common ones.
func (b *Bench) Parse(p Program, args []string, stderr io.Writer) error {
	f := flag.NewFlagSet("", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.StringVar(&b.output, "o", "text", "output: text or markdown")
	f.StringVar(&b.binary, "binary", "", "evensong program to measure (default: built from this checkout)")
	f.BoolVar(&b.Quiet, "quiet", false, "no progress")
	p.Flags(f)
	if err := f.Parse(args); err != nil {
		return err
	}
	switch {
	case f.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	case b.output != "text" && b.output != "markdown":
		return fmt.Errorf("-o %s: want text or markdown", b.output)
	}
	return p.Check()
}

func (b *Bench) run(p Program, name string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if b.Dir, err = os.MkdirTemp("", "evsb"); err != nil { // the paths of sockets are short
		return err
	}
	defer os.RemoveAll(b.Dir)
	o := from(ctx, name)
	tables, err := p.Measure(ctx, b)
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if len(tables) > 0 {
		_, writeErr := io.WriteString(os.Stdout, o.report(b.output, tables))
		err = errors.Join(writeErr, err)
	}
	return err
}

// Binary returns the evensong program to measure. It builds the program if there is no flag -binary.
func (b *Bench) Binary(ctx context.Context) (string, error) {
	if b.binary != "" {
		return b.binary, nil
	}
	b.Say("building evensong")
	program, err := testcluster.BuildCheckout(ctx, b.Dir)
	if err == nil {
		b.binary = program
	}
	return program, err
}

// Port reserves a port of the loopback interface for a daemon.
func (b *Bench) Port() (int, error) {
	port, guard, err := testport.Claim()
	b.ports = append(b.ports, guard)
	return port, err
}

// List declares a flag with values between commas. parse reads one of them.
func List[T any](f *flag.FlagSet, to *[]T, name, value, usage string, parse func(string) (T, error)) {
	set := func(text string) error {
		*to = nil
		seen := map[string]bool{}
		for part := range strings.SplitSeq(text, ",") {
			v, err := parse(part)
			if err != nil {
				return err
			}
			if seen[fmt.Sprint(v)] {
				return fmt.Errorf("%s is there twice", part)
			}
			seen[fmt.Sprint(v)] = true
			*to = append(*to, v)
		}
		return nil
	}
	if err := set(value); err != nil {
		panic("run: flag -" + name + ": " + err.Error())
	}
	f.Func(name, usage+" (default "+value+")", set)
}

// Between parses a number for List.
func Between(low, high int) func(string) (int, error) {
	return func(text string) (int, error) {
		n, err := strconv.Atoi(text)
		if err != nil || n < low || n > high {
			return 0, fmt.Errorf("want numbers from %d to %d", low, high)
		}
		return n, nil
	}
}

// OneOf parses one of some words for List.
func OneOf(words ...string) func(string) (string, error) {
	return func(text string) (string, error) {
		if !slices.Contains(words, text) {
			return "", fmt.Errorf("want some of %s", strings.Join(words, ","))
		}
		return text, nil
	}
}

// Turns gives each side a turn in each round. The first side of a round changes, so that a busy machine slows all sides
// alike.
func Turns(rounds, sides int) iter.Seq2[int, int] {
	return func(yield func(round, side int) bool) {
		for round := range rounds {
			for turn := range sides {
				if !yield(round, (round+turn)%sides) {
					return
				}
			}
		}
	}
}

// Attempts bounds the tries of a measurement. An election or a missed token on a busy machine must not cost a run.
const Attempts = 3

// Retry repeats a measurement after each error that mayRepeat accepts, and reports these errors. Nil accepts all.
func (b *Bench) Retry(ctx context.Context, mayRepeat func(error) bool, measure func() error) error {
	for attempt := 1; ; attempt++ {
		err := measure()
		isLast := attempt == Attempts || ctx.Err() != nil
		if err == nil || isLast || (mayRepeat != nil && !mayRepeat(err)) {
			return err
		}
		b.Note("repeating with new clusters: %v", err)
	}
}

// Pause waits, or fails when ctx ends.
func Pause(ctx context.Context, d time.Duration) error { return cli.Pause(ctx, d) }

// Background calls work in a goroutine. stop ends the context of work, and returns its result.
func Background(ctx context.Context, work func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- work(ctx) }()
	return sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
}

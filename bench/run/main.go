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

	"golang.org/x/term"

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
	// Measure returns the figures. After an error, it returns the complete ones, or nil.
	Measure(ctx context.Context, b *Bench) (Result, error)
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
	Progress
	Dir    string // for files of this run; Main removes it
	Origin Origin

	output, binary string
	rings          int         // started so far
	ports          []io.Closer // the reservations last until the program ends
}

// Main is the main function of a measuring program. It ends the process with status 2 for wrong arguments, and 1 for
// other errors.
func Main(name string, p Program, roles map[string]Role) {
	if len(os.Args) > 1 && roles[os.Args[1]].Run != nil {
		os.Exit(play(name, roles[os.Args[1]]))
	}
	b := &Bench{}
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
	f.BoolVar(&b.Off, "quiet", false, "no progress")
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
	b.W, b.terminal = os.Stderr, term.IsTerminal(int(os.Stderr.Fd()))
	b.Origin = from(ctx, name)
	r, err := p.Measure(ctx, b)
	b.done()
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if r != nil {
		err = errors.Join(Write(os.Stdout, b.output, r), err)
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
	l := &list{set: func(text string) error {
		var all []T
		seen := map[string]bool{}
		for part := range strings.SplitSeq(text, ",") {
			v, err := parse(part)
			if err != nil {
				return err
			}
			if key := fmt.Sprint(v); seen[key] {
				return fmt.Errorf("%s is there twice", part)
			} else {
				seen[key] = true
			}
			all = append(all, v)
		}
		*to = all
		return nil
	}}
	if err := l.Set(value); err != nil {
		panic("run: flag -" + name + ": " + err.Error())
	}
	f.Var(l, name, usage)
}

// list implements [flag.Value].
type list struct {
	text string
	set  func(string) error
}

func (l *list) String() string { return l.text }

func (l *list) Set(text string) error {
	l.text = text
	return l.set(text)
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

// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/cli"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// TestMain is also the command of the tests: its argument selects the behavior.
func TestMain(m *testing.M) {
	if os.Getenv(TokenVariable) == "" || len(os.Args) < 2 {
		os.Exit(m.Run())
	}
	switch os.Args[1] {
	case "print":
		fmt.Print("token ", os.Getenv(TokenVariable))
	case "fail":
		os.Exit(3)
	case "end": // with SIGTERM
		fmt.Println("ready")
		time.Sleep(time.Minute)
	case "obey": // and exit in an orderly way
		c := make(chan os.Signal, 1)
		signal.Notify(c, syscall.SIGTERM)
		fmt.Println("ready")
		<-c
		os.Exit(4)
	case "third": // end on its own in the third term
		if os.Getenv(TokenVariable) != "3" {
			fmt.Println("ready")
			time.Sleep(time.Minute)
		}
	case "survive": // SIGTERM in the first term, and end on its own in the second one
		if os.Getenv(TokenVariable) == "1" {
			c := make(chan os.Signal, 1)
			signal.Notify(c, syscall.SIGTERM)
			fmt.Println("ready")
			<-c
			fmt.Println("survived")
			time.Sleep(time.Minute)
		}
	case "ignore":
		signal.Ignore(syscall.SIGTERM)
		fmt.Println("ready")
		time.Sleep(3 * time.Minute) // longer than a test waits for its end
	case "holder": // holder of a lock, runs a script
		j := Job{Command: []string{os.Args[0], "script"}, Stdout: os.Stdout, Stderr: os.Stderr}
		_ = j.Run(context.Background(), &space{})
	case "script", "leave": // start a program that ignores SIGTERM, and wait for it or not
		c := exec.Command(os.Args[0], "ignore")
		out, _ := c.StdoutPipe()
		c.Stderr = os.Stderr
		_ = c.Start()
		_, _ = out.Read(make([]byte, 1))
		fmt.Println("ready")
		if os.Args[1] == "script" {
			_ = c.Wait()
		}
	}
}

// space grants locks and elections at once, and again after each loss.
type space struct {
	status replicated.Status
	calls  int
	wait   bool          // another program has the lock
	delay  time.Duration // of the first attempt
	cancel context.CancelFunc
	newAt  time.Time // the status shows new data from then on; zero: never
}

func (s *space) Status() replicated.Status {
	status := s.status
	status.LocksWait = !s.newAt.IsZero() && !time.Now().Before(s.newAt)
	return status
}

func (s *space) Lock(ctx context.Context, _ string, f func(context.Context, replicated.Token) error) error {
	if s.wait {
		<-ctx.Done()
		return ctx.Err()
	}
	s.calls++
	held, cancel := context.WithCancel(ctx)
	defer cancel()
	s.cancel = cancel
	err := f(held, replicated.Token(s.calls))
	if held.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", replicated.ErrLost, err)
	}
	return err
}

func (s *space) Lead(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error {
	for {
		if err := s.Lock(ctx, name, f); !errors.Is(err, replicated.ErrLost) {
			return err
		}
	}
}

func (s *space) TryLock(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error {
	if s.wait {
		return replicated.ErrHeld
	}
	if err := cli.Pause(ctx, s.delay); err != nil {
		return err
	}
	return s.Lock(ctx, name, f)
}

func (s *space) TryLead(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error {
	return s.TryLock(ctx, name, f)
}

// output calls ready when the command has written something.
type output struct {
	text  bytes.Buffer // not embedded: io.Copy would call its ReadFrom
	ready func()
}

func (o *output) Write(p []byte) (int, error) {
	if o.ready != nil {
		o.ready()
	}
	return o.text.Write(p)
}

func (o *output) run(t *testing.T, s *space, j Job, what string) (status int, err error) {
	t.Helper()
	j.Name, j.Space, j.Command, j.Stdout = "l", "s", []string{os.Args[0], what}, o
	if j.Stderr == nil {
		j.Stderr = os.Stderr
	}
	err = j.Run(t.Context(), s)
	if e, ok := errors.AsType[*cli.ExitError](err); ok {
		status = e.Code
	}
	return status, err
}

func TestStatus(t *testing.T) {
	var o output
	if status, err := o.run(t, &space{}, Job{}, "print"); err != nil || o.text.String() != "token 1" {
		t.Error(status, err, o.text.String())
	}
	if status, err := o.run(t, &space{}, Job{}, "fail"); status != 3 || err.Error() != "" {
		t.Error(status, err)
	}
	for want, s := range map[string]replicated.Status{
		"evensong locks --space s\" shows":       {Majority: true},
		"no quorum of the daemons: b is missing": {Advice: "b is missing"},
	} {
		if status, err := o.run(t, &space{wait: true, status: s}, Job{Wait: time.Millisecond}, "print"); (status == cli.ExitConflict) != s.Majority || !strings.Contains(err.Error(), want) {
			t.Error(status, err)
		}
	}
	if status, err := o.run(t, &space{}, Job{Wait: time.Hour}, "print"); err != nil {
		t.Error(status, err)
	}
	signals := make(chan os.Signal, 1)
	signals <- os.Interrupt
	if status, err := o.run(t, &space{wait: true}, Job{Signals: signals}, "print"); status != 1 || !strings.Contains(err.Error(), "interrupted") {
		t.Error(status, err)
	}
	signals = make(chan os.Signal, 1)
	signals <- groupSignal(syscall.SIGINT) // Ctrl-C
	if status, err := o.run(t, &space{wait: true}, Job{Signals: signals}, "print"); status != 130 {
		t.Error(status, err)
	}
	j := Job{Command: []string{"no-such-program"}}
	if e, _ := errors.AsType[*cli.ExitError](j.Find()); e == nil || e.Code != 127 {
		t.Error(e)
	}
}

// A command that loses the lock gets a signal, and is killed if it continues.
func TestLost(t *testing.T) {
	for _, what := range []string{"end", "obey", "ignore"} {
		s := &space{}
		o := output{ready: func() { s.cancel() }}
		if status, err := o.run(t, s, Job{killTime: 100 * time.Millisecond}, what); status != 6 || !strings.Contains(err.Error(), "was lost") {
			t.Error(what, status, err)
		}
	}
}

// A signal to this program ends the command, whose exit status shows the signal.
func TestSignal(t *testing.T) {
	if os.PathSeparator == '\\' {
		t.Skip("Windows has no SIGTERM")
	}
	for what, want := range map[string]int{"end": 128 + 15, "obey": 4} {
		signals := make(chan os.Signal, 1)
		o := output{ready: func() { signals <- syscall.SIGTERM }}
		if status, err := o.run(t, &space{}, Job{Signals: signals, Elect: true}, what); status != want {
			t.Error(what, status, err)
		}
	}
}

// The programs that a command has started end before the lock is free: after its loss, after a signal, and when they
// outlive the command.
func TestGroup(t *testing.T) {
	if os.PathSeparator == '\\' {
		t.Skip("Windows has no process groups")
	}
	for _, how := range []string{"lost", "signal", "leave"} {
		r, w, err := os.Pipe() // open for writing as long as one of them lives
		if err != nil {
			t.Fatal(err)
		}
		s, signals, what := &space{}, make(chan os.Signal, 1), "script"
		j := Job{Stderr: w, Signals: signals, killTime: 100 * time.Millisecond}
		o := output{ready: func() { s.cancel() }}
		switch how {
		case "lost":
			j.killTime = time.Hour // is for commands that still have the lock
		case "signal":
			o.ready = func() { signals <- syscall.SIGTERM }
		case "leave":
			o.ready, what = nil, "leave"
		}
		status, err := o.run(t, s, j, what)
		if want := map[string]int{"lost": 6, "signal": 128 + 15}[how]; status != want {
			t.Error(how, status, err)
		}
		w.Close()
		_ = r.SetReadDeadline(testwait.Deadline()) // the program would live longer
		if _, err := io.Copy(io.Discard, r); err != nil {
			t.Errorf("%s: a program works on without the lock: %v", how, err)
		}
		r.Close()
	}
}

// If this program is killed, all programs of its command are killed.
func TestKilled(t *testing.T) {
	if os.PathSeparator == '\\' {
		t.Skip("Windows has no process groups")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	holder := exec.Command(os.Args[0], "holder")
	holder.Env, holder.Stderr = append(os.Environ(), TokenVariable+"=0"), w
	out, err := holder.StdoutPipe()
	if err == nil {
		err = holder.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	w.Close()
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	_ = holder.Process.Kill()
	_ = holder.Wait()
	_ = r.SetReadDeadline(testwait.Deadline())
	if _, err := io.Copy(io.Discard, r); err != nil {
		t.Errorf("a program works on without the lock: %v", err)
	}
}

// A job that waits without a majority prints the reason once.
func TestNoMajority(t *testing.T) {
	synctest.Test(t, testNoMajority) // the report must come before the end of the wait
}

func testNoMajority(t *testing.T) {
	var said bytes.Buffer
	s := &space{wait: true, status: replicated.Status{Advice: "start b"}}
	j := Job{Wait: 100 * time.Millisecond, Stderr: &said, tellTime: time.Millisecond}
	if status, err := new(output).run(t, s, j, "print"); status != 5 || said.String() != "evensong: waiting: no quorum of the daemons: start b\n" {
		t.Errorf("status %d, %v; said %q", status, err, &said)
	}
}

// An elected command starts again after each loss, until it ends on its own. So does a leader that was elected at its
// only attempt.
func TestElectAgain(t *testing.T) {
	for _, once := range []bool{false, true} {
		s := &space{status: replicated.Status{Majority: once}}
		o := output{ready: func() { s.cancel() }}
		if status, err := o.run(t, s, Job{Elect: true, Once: once}, "third"); err != nil || s.calls != 3 {
			t.Error(once, status, err, s.calls)
		}
	}
}

// A leader stands again after a loss if its command has long survived a signal. After a recent signal, the job ends.
func TestElectAgainAfterSignal(t *testing.T) {
	if os.PathSeparator == '\\' {
		t.Skip("Windows has no SIGTERM")
	}
	const short = 10 * time.Millisecond
	for kill, terms := range map[time.Duration]int{short: 2, time.Hour: 1} {
		s, signals := &space{}, make(chan os.Signal, 1)
		var o output
		o.ready = func() {
			signals <- syscall.SIGTERM
			o.ready = func() { time.AfterFunc(2*shutdownFactor*short, s.cancel) }
		}
		status, err := o.run(t, s, Job{Elect: true, Signals: signals, killTime: kill}, "survive")
		if s.calls != terms || (err == nil) != (terms == 2) {
			t.Errorf("kill time %v: %d terms, want %d; status %d, %v", kill, s.calls, terms, status, err)
		}
	}
}

// The first attempt completes, however short the wait is.
func TestFirstAttempt(t *testing.T) {
	majority := replicated.Status{Majority: true}
	for _, j := range []Job{{Once: true}, {Wait: 1}, {Once: true, Elect: true}} {
		free := &space{status: majority, delay: 20 * time.Millisecond}
		if _, err := new(output).run(t, free, j, "print"); err != nil {
			t.Errorf("%+v, free: %v", j, err)
		}
		if status, err := new(output).run(t, &space{status: majority, wait: true}, j, "print"); status != 7 {
			t.Errorf("%+v, taken: %d, %v", j, status, err)
		}
	}
}

// In new data, a positive wait keeps its limit, also if the program learns the reason later. A job names it once.
func TestNewData(t *testing.T) {
	const learned = 2 * time.Second
	for wait, want := range map[time.Duration]string{
		time.Second:      "",
		10 * time.Second: "evensong: waiting: " + newData + "\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			var said bytes.Buffer
			began := time.Now()
			s := &space{status: replicated.Status{Majority: true}, delay: time.Minute, newAt: began.Add(learned)}
			status, err := new(output).run(t, s, Job{Wait: wait, Stderr: &said}, "print")
			late := time.Since(began) - max(wait, learned)
			if status != cli.ExitConflict || !strings.Contains(err.Error(), newData) || late < 0 || late > lookTime {
				t.Errorf("wait %v: status %d, %v, %v late", wait, status, err, late)
			}
			if said.String() != want {
				t.Errorf("wait %v: said %q", wait, &said)
			}
		})
	}
	s := &space{status: replicated.Status{Majority: true}, delay: 5 * lookTime, newAt: time.Now()}
	if status, err := new(output).run(t, s, Job{Once: true}, "print"); err != nil {
		t.Errorf("a single attempt does not outlast the wait: %d, %v", status, err)
	}
}

// Only a job with several addresses gives its space time to find a quorum.
func TestTimeToMove(t *testing.T) {
	for mayMove, want := range map[bool]time.Duration{false: 0, true: moveTime} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			j := Job{Once: true, MayMove: mayMove, tellTime: time.Hour}
			status, err := new(output).run(t, &space{delay: time.Minute}, j, "print")
			if status != cli.ExitRefused || time.Since(began) != want {
				t.Errorf("status %d after %v, want %v: %v", status, time.Since(began), want, err)
			}
		})
	}
}

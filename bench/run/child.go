// SPDX-License-Identifier: Apache-2.0

package run

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/testing/testcluster"
)

const (
	answerTime = 2 * time.Minute // for an answer of a child
	endTime    = 5 * time.Second // for its end, before it is killed
)

// Child is a process that a measuring program started.
type Child struct {
	*testcluster.Process // its log has the standard error
	Name                 string

	in    io.WriteCloser
	lines chan string // of its standard output; closed at the end
}

// Self is the path of this program, for children that play a role.
func Self() string {
	path, err := os.Executable()
	if err != nil {
		return os.Args[0]
	}
	return path
}

// start runs a command with its log in dir. Its environment is that of this process, without variables that would
// configure a daemon, and env.
func start(dir, name string, env []string, args ...string) (*Child, error) {
	cmd := testcluster.Command(args, env...)
	out, childOut, err := os.Pipe() // Wait would close a StdoutPipe, and lose unread lines
	if err != nil {
		return nil, err
	}
	defer childOut.Close()
	cmd.Stdout = childOut
	c := &Child{Name: name, lines: make(chan string, 4)}
	go func() {
		defer out.Close()
		s := bufio.NewScanner(out)
		s.Buffer(nil, 64<<20) // an answer can list the latency of each request
		for s.Scan() {
			c.lines <- s.Text()
		}
		close(c.lines)
	}()
	c.in, err = cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	c.Process, err = testcluster.Start(cmd, filepath.Join(dir, name+".log"))
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Ask writes a command, unless it is empty, and returns the next line of the child.
func (c *Child) Ask(ctx context.Context, command string) (string, error) {
	if err := c.Tell(command); err != nil {
		return "", err
	}
	timer := time.NewTimer(answerTime)
	defer timer.Stop()
	select {
	case line, ok := <-c.lines:
		if !ok {
			return "", c.Problem("it has ended")
		}
		return line, nil
	case <-ctx.Done():
		return "", ctx.Err()
	case <-timer.C:
		return "", c.Problem("no answer to " + command)
	}
}

// Tell writes a command, unless it is empty.
func (c *Child) Tell(command string) error {
	if command == "" {
		return nil
	}
	if _, err := io.WriteString(c.in, command+"\n"); err != nil {
		return c.Problem(err.Error())
	}
	return nil
}

// Ask writes a command to all children, unless it is empty. Then it returns the next line of each.
func Ask(ctx context.Context, children []*Child, command string) ([]string, error) {
	for _, c := range children {
		if err := c.Tell(command); err != nil {
			return nil, err
		}
	}
	var answers []string
	for _, c := range children {
		answer, err := c.Ask(ctx, "")
		if err != nil {
			return nil, fmt.Errorf("%s: %w", command, err)
		}
		answers = append(answers, answer)
	}
	return answers, nil
}

// Reports is Ask for answers in JSON.
func Reports[T any](ctx context.Context, children []*Child, command string) ([]T, error) {
	answers, err := Ask(ctx, children, command)
	if err != nil {
		return nil, err
	}
	all := make([]T, len(answers))
	for i, a := range answers {
		if err := json.Unmarshal([]byte(a), &all[i]); err != nil {
			return nil, fmt.Errorf("%s: %q: %w", children[i].Name, a, err)
		}
	}
	return all, nil
}

// Problem is an error with the end of the child's log. It is ErrChanged if the child ended for this reason.
func (c *Child) Problem(what string) error {
	// A child that has closed its output is about to end.
	if c.EndsWithin(time.Second) && c.Cmd.ProcessState.ExitCode() == exitChanged {
		return fmt.Errorf("%s: %w", c.Name, ErrChanged)
	}
	return fmt.Errorf("%s: %s\n%s", c.Name, what, c.Tail())
}

// Stop asks the child to end, by the end of its input and by a signal, and kills it after endTime. Nil is no child.
func (c *Child) Stop() {
	if c == nil {
		return
	}
	c.in.Close()
	_ = c.Signal(syscall.SIGTERM)
	go func() {
		for range c.lines { // no other goroutine reads them
		}
	}()
	c.EndsWithin(endTime)
	c.Kill()
}

// process is a Child or a Daemon.
type process interface {
	Stop()
	PID() int
	lastLine() string
}

// Stop ends some processes, all at the same time.
func Stop[P process](list []P) {
	var wg sync.WaitGroup
	for _, p := range list {
		wg.Go(p.Stop)
	}
	wg.Wait()
}

// Explain adds the last line of each log to an error.
func Explain[P process](err error, list []P) error {
	if err == nil {
		return nil
	}
	for _, p := range list {
		if last := p.lastLine(); last != "" {
			err = errors.Join(err, errors.New(last))
		}
	}
	return err
}

func (c *Child) lastLine() string {
	if c == nil {
		return ""
	}
	text := c.Tail()
	if text == "" {
		return ""
	}
	return c.Name + ": " + text[strings.LastIndexByte(text, '\n')+1:]
}

// CPU is the user and system time of some processes since their start. It needs Linux.
func CPU[P process](list []P) (sum time.Duration) {
	for _, p := range list {
		var t unix.Timespec
		// The clock is the one that clock_getcpuclockid returns. A process that has ended fails the load.
		_ = unix.ClockGettime(int32(^p.PID()<<3|2), &t)
		sum += time.Duration(t.Nano())
	}
	return sum
}

// Memory is the resident memory of the process in bytes, and its peak. Both are zero without /proc.
func (c *Child) Memory() (now, peak float64) {
	s, _ := c.Status()
	return float64(s["VmRSS"]), float64(s["VmHWM"])
}

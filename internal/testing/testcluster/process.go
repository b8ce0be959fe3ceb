// SPDX-License-Identifier: Apache-2.0

package testcluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// tailBytes bounds the part of a log that explains a failure.
const tailBytes = 4000

// A Process is a started program. A nil Process has never run. It takes Running, Signal, Kill, Output and Tail.
type Process struct {
	Cmd   *exec.Cmd     // its ProcessState is valid after the end
	Log   string        // path
	Ended chan struct{} // closed at the end
}

// Environment returns this process's environment, without the variables that would configure a daemon. It keeps
// EVENSONG_MUTANT, which selects a planted bug.
func Environment() []string {
	return slices.DeleteFunc(os.Environ(), func(s string) bool {
		return strings.HasPrefix(s, "EVENSONG_") && !strings.HasPrefix(s, "EVENSONG_MUTANT=")
	})
}

// Command returns a command with [Environment] and env.
func Command(line []string, env ...string) *exec.Cmd {
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(Environment(), env...)
	return cmd
}

// OrdinaryBuffers returns a command line whose program gets the socket buffers of an ordinary user. On Linux, root
// could exceed the system's limits, which would hide losses that a service has.
func OrdinaryBuffers(line []string) []string {
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return line
	}
	return append([]string{"setpriv", "--bounding-set", "-net_admin", "--inh-caps", "-net_admin"}, line...)
}

// Start starts a command, and appends to the file log each output that has no other destination. On Linux, the process
// dies with this one.
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	file, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if cmd.Stdout == nil {
		cmd.Stdout = file
	}
	if cmd.Stderr == nil {
		cmd.Stderr = file
	}
	dieWithParent(cmd)
	err = cmd.Start()
	if err != nil {
		return nil, err
	}
	p := &Process{Cmd: cmd, Log: log, Ended: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(p.Ended)
	}()
	return p, nil
}

// PID returns the ID of the process.
func (p *Process) PID() int { return p.Cmd.Process.Pid }

// Running reports whether the process has not ended.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.Ended:
		return false
	default:
		return true
	}
}

// Signal sends a signal, unless the process has ended.
func (p *Process) Signal(s os.Signal) error {
	if !p.Running() {
		return nil
	}
	err := p.Cmd.Process.Signal(s)
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return err
}

// EndsWithin waits for the end of the process, and reports whether it came in time.
func (p *Process) EndsWithin(limit time.Duration) bool {
	select {
	case <-p.Ended:
		return true
	case <-time.After(limit):
		return false
	}
}

// Kill kills the process, and waits for its end.
func (p *Process) Kill() {
	if p != nil {
		_ = p.Cmd.Process.Kill() // it may have ended
		<-p.Ended
	}
}

// Output returns the text of the log.
func (p *Process) Output() string {
	if p == nil {
		return ""
	}
	text, _ := os.ReadFile(p.Log) // Start has created it
	return string(text)
}

// Tail returns the end of the log.
func (p *Process) Tail() string {
	text := strings.TrimSpace(p.Output())
	return text[max(0, len(text)-tailBytes):]
}

// Status returns the numbers that Linux has about a running process, such as "VmHWM" and "Threads". Sizes are in bytes.
func (p *Process) Status() (map[string]int, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	numbers := map[string]int{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		value, isSize := strings.CutSuffix(strings.TrimSpace(value), " kB")
		numbers[name], _ = strconv.Atoi(value)
		if isSize {
			numbers[name] <<= 10
		}
	}
	return numbers, err
}

// Run runs a command line with an input until it ends. An error has the output and the input.
func Run(input string, line ...string) error {
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdin = strings.NewReader(input)
	err := Finish(cmd)
	if err != nil {
		return fmt.Errorf("%w %s", err, input)
	}
	return nil
}

// Finish runs a command until it ends. An error has the output.
func Finish(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

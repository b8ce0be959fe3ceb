// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// openTerminal is a new terminal, from the side of its user and from the side of a program.
func openTerminal(t *testing.T, columns uint16) (person, program *os.File) {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	person = os.NewFile(uintptr(fd), "keyboard") // it does not block, so its reads can have a deadline
	t.Cleanup(func() { person.Close() })
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: columns}); err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return person, program
}

var escapes = regexp.MustCompile(`\x1b\[[0-9;]*[A-Za-z]`)

// TestDevKeys: in a terminal, keys break and mend the daemons. Lines fit, and the terminal works as before afterwards.
func TestDevKeys(t *testing.T) {
	for _, end := range []string{"q", "\x03"} {
		const columns = 60
		person, program := openTerminal(t, columns)
		before, err := unix.IoctlGetTermios(int(program.Fd()), unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		ctx := testwait.Context(t)
		cmd := exec.CommandContext(ctx, "evensong", "dev", "--port", strconv.Itoa(testport.Reserve(t)))
		cmd.Env = append(os.Environ(), "TERM=xterm", envRuntimeDir+"="+filepath.Join(testcluster.ShortDir(t), "run"))
		cmd.Stdin, cmd.Stdout, cmd.Stderr = program, program, program
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		seen := &testtext.Buffer{}
		go func() { _, _ = io.Copy(seen, person) }() // it fails when the terminal closes
		for _, row := range []struct{ want, press string }{
			{"Next: kill c (press k, then c)", "k"},
			{"kill which daemon? Press a, b, c", "c"},
			{"Next: start c (press s, then c)", end},
		} {
			if !awaitText(ctx, seen, row.want) {
				t.Fatalf("no %q in\n%s", row.want, seen.String())
			}
			if _, err := person.WriteString(row.press); err != nil {
				t.Fatal(err)
			}
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("end by %q: %v\n%s", end, err, seen.String())
		}
		after, err := unix.IoctlGetTermios(int(program.Fd()), unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(before, after) {
			t.Errorf("end by %q: the terminal was %+v, and is %+v", end, before, after)
		}
		_, talk, _ := strings.Cut(escapes.ReplaceAllString(seen.String(), ""), "new view")
		for _, line := range strings.FieldsFunc(talk, func(r rune) bool { return r == '\r' || r == '\n' }) {
			// On a busy machine, the daemons write log lines.
			if len(line) > columns && !strings.Contains(line, "WARN") {
				t.Errorf("%d columns: %q", len(line), line)
			}
		}
	}
}

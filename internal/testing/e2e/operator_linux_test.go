// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// operator runs commands at a cluster with replicated data on the loopback interface.
type operator struct {
	*keepers
	ctx context.Context
	bin string // the program that runs the commands
}

// newOperator starts a cluster. bin is the program of the daemons; empty: the one under test.
func newOperator(t *testing.T, daemons int, bin string) *operator {
	t.Helper()
	return newKeepers(t, daemons).operate(bin)
}

// operate starts the daemons with a program, as newOperator does.
func (k *keepers) operate(bin string) *operator {
	t := k.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	o := &operator{k, ctx, setup.binary}
	for _, d := range o.daemons {
		d.bin = bin
	}
	o.begin()
	return o
}

// run runs a command, whose words are in line. Commands of operators ask the admin socket, the others connect. The
// output has single spaces between its words.
func (o *operator) run(d *daemon, line string, more ...string) (string, error) {
	args := strings.Fields(line)
	switch {
	case strings.Contains(line, "--dir"):
	case args[0] == "kv" || strings.HasPrefix(line, "lock") || strings.HasPrefix(line, "data export") || strings.HasPrefix(line, "data import"):
		args = append(args, "-s", "unix:"+d.socket())
	default:
		args = append(args, "--admin", d.path(".admin"))
	}
	out, err := exec.CommandContext(o.ctx, o.bin, append(args, more...)...).CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " "), err
}

// until repeats a command until its output has a text, and returns that output. With an empty text, it must succeed.
func (o *operator) until(d *daemon, want, line string, more ...string) string {
	o.t.Helper()
	for last := ""; ; time.Sleep(20 * time.Millisecond) {
		out, err := o.run(d, line, more...)
		if strings.Contains(out, want) && (err == nil || want != "") {
			return out
		}
		if o.ctx.Err() != nil {
			o.logTails()
			o.t.Fatalf("%s at %s: want %q, got:\n%s", line, d.name, want, last)
		}
		last = out
	}
}

// move renames a directory of a daemon that does not run.
func (o *operator) move(d *daemon, from, to string) {
	o.t.Helper()
	if err := os.RemoveAll(d.path(to)); err != nil {
		o.t.Fatal(err)
	}
	if err := os.Rename(d.path(from), d.path(to)); err != nil {
		o.t.Fatal(err)
	}
}

// token takes a lock, and returns its fencing token.
func (o *operator) token(d *daemon) uint64 {
	o.t.Helper()
	out := o.until(d, "token=", "lock report", "--", "sh", "-c", "echo token=$EVENSONG_TOKEN")
	n, err := strconv.ParseUint(out[strings.Index(out, "token=")+len("token="):], 10, 64)
	if err != nil {
		o.t.Fatal(err)
	}
	return n
}

// must runs a command once at the first daemon.
func (o *operator) must(line string, more ...string) {
	o.t.Helper()
	out, err := o.run(o.daemons[0], line, more...)
	if err != nil {
		o.fatalf("%s %q: %v: %s", line, more, err, out)
	}
}

// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"evensong/replicated"
)

// TestDataRecovered: two of three voters lose their state directories, and an operator continues with the data of the
// third. Then a single one is replaced, and votes again without an operator.
func TestDataRecovered(t *testing.T) {
	t.Parallel()
	c := makeCluster(t, 3, false)
	sockets := ""
	for _, d := range c.daemons {
		d.env = []string{"EVENSONG_DATA_VOTERS=d1,d2,d3"}
		d.start()
		sockets += ",unix:" + d.socket()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	tool := func(d *daemon, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, setup.binary, append(args, "--admin", d.path(".admin"))...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	until := func(d *daemon, want string, args ...string) {
		t.Helper()
		for last := ""; ; {
			out, err := tool(d, args...)
			if strings.Contains(out, want) {
				return
			}
			if ctx.Err() != nil {
				c.logTails()
				t.Fatalf("%v: %v\n%s\nwant %q", args, err, last, want)
			}
			last = out
			time.Sleep(20 * time.Millisecond)
		}
	}
	replace := func(d *daemon) {
		t.Helper()
		d.kill()
		if err := os.Rename(d.path(".state"), d.path(".lost")); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(d.path(".lost")); err != nil {
			t.Fatal(err)
		}
		d.start()
	}
	a, b, last := c.daemons[0], c.daemons[1], c.daemons[2]
	all := "VOTER  COMPLETE\nd1     yes\nd2     yes\nd3     yes\n"

	until(a, all, "data", "voters")
	s, err := replicated.Open(ctx, sockets[1:], "main")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	n := s.Counter("n")
	for range 10 {
		if _, err := n.Add(ctx, 1); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := tool(a, "data", "recover", "--from", "d3", "--yes"); err == nil {
		t.Errorf("recovered while updates take effect: %s", out)
	}

	for _, d := range []*daemon{a, b} {
		d.kill()
	}
	replace(a)
	replace(b)
	until(a, "evensong data recover", "status")
	until(b, "newest", "data", "recover", "--from", "d3")
	if out, err := tool(b, "data", "recover", "--from", "d3", "--yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	until(b, all, "data", "voters")
	for err = nil; !errors.Is(err, replicated.ErrStopped); _, err = n.Get(ctx) {
		if ctx.Err() != nil {
			t.Fatalf("a program goes on with another copy: %v", err)
		}
	}
	if v, err := s.Counter("n").Add(ctx, 1); v != 11 || err != nil {
		t.Errorf("the counter is %d (%v), want 11", v, err)
	}

	replace(a)
	until(a, all, "data", "voters") // b may not have noticed yet that d1 was away
	last.kill()                     // the others are a majority only if d1 counts
	if v, err := s.Counter("n").Add(ctx, 1); v != 12 || err != nil {
		t.Errorf("the counter is %d (%v), want 12", v, err)
	}
	until(a, "d3 is no longer a voter", "data", "voters", "remove", "d3")
	last.start()
	until(a, "d3 is a voter", "data", "voters", "add", "d3")
}

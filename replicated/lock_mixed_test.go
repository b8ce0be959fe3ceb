// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/replicated"
)

// TestLockWithRelease: programs of the previous release and of this source take turns at a lock and at an election.
// Each asks while the other one holds. They never hold at once, and the tokens rise.
func TestLockWithRelease(t *testing.T) {
	testlong.Test(t, "the previous release")
	released := testrelease.Program(t, testrelease.Previous, "testdata/contender")
	today := testrelease.Build(t, "./replicated/testdata/contender")
	_, addrs := interop.Cluster(t, 2)
	for _, kind := range []string{"lock", "lead"} {
		t.Run(kind, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			awaitEntry, stop := followQueue(ctx, t, addrs[0], kind+":x")
			defer stop()
			held := filepath.Join(t.TempDir(), "held")
			holder := startContender(ctx, t, released, addrs[0], kind, held)
			waiter := startContender(ctx, t, today, addrs[1], kind, held)
			holder.proceed()
			last := holder.token()
			awaitEntry()
			for turn := range 6 {
				waiter.proceed()
				awaitEntry()
				time.Sleep(50 * time.Millisecond) // a waiter that ignores the holder takes its turn meanwhile
				holder.proceed()
				token := waiter.token()
				if token <= last {
					t.Errorf("turn %d has token %d after %d", turn, token, last)
				}
				holder, waiter, last = waiter, holder, token
			}
			if err := errors.Join(holder.in.Close(), waiter.in.Close(), holder.cmd.Wait(), waiter.cmd.Wait()); err != nil {
				t.Error(err)
			}
		})
	}
}

// followQueue watches the map of a lock. Each call of awaitEntry waits until one more caller has entered the map.
func followQueue(ctx context.Context, t *testing.T, address, name string) (awaitEntry, stop func()) {
	t.Helper()
	s, err := replicated.Open(ctx, address, "mixed")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	m, err := replicated.OpenMap[string](ctx, s, name)
	if err != nil {
		t.Fatal(err)
	}
	next, stop := iter.Pull2(m.Watch(ctx))
	return func() {
		t.Helper()
		for {
			e, err, ok := next()
			if err != nil || !ok {
				t.Fatal("no caller has entered the queue: ", err)
			}
			if !e.Deleted {
				return
			}
		}
	}, stop
}

// contender is a process of testdata/contender.
type contender struct {
	t   *testing.T
	cmd *exec.Cmd
	in  io.WriteCloser
	out io.Reader
}

func startContender(ctx context.Context, t *testing.T, program string, args ...string) *contender {
	t.Helper()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = t.Output()
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // after a failure, the end of ctx kills the process
	return &contender{t, cmd, in, out}
}

// proceed makes the program ask for a turn, or end its turn.
func (c *contender) proceed() {
	c.t.Helper()
	if _, err := fmt.Fprintln(c.in); err != nil {
		c.t.Fatal(err)
	}
}

// token waits until the program has its turn.
func (c *contender) token() (token uint64) {
	c.t.Helper()
	if _, err := fmt.Fscanln(c.out, &token); err != nil {
		c.t.Fatal("the program got no turn: ", err)
	}
	return token
}

// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"context"
	"strconv"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// lockScript takes a lock, once without success and once when the Go program has returned it. Each line on standard
// input is a step.
const lockScript = `
import evensong, sys
with evensong.Space(sys.argv[1], "together") as space:
    try:
        with space.lock("report", timeout=0.1):
            print("two programs have the lock")
    except TimeoutError:
        print(space.get("limits", "eu"), flush=True)
    input()
    with space.lock("report", timeout=20) as lock:
        space.put_ephemeral("limits", "us", {"PerSecond": 7})
        print(lock.token, flush=True)
        input()
`

// TestLockTogether: Go and Python programs share locks, and values.
func TestLockTogether(t *testing.T) {
	testlong.Test(t, "many Python processes")
	_, addrs := interop.Cluster(t, 1)
	s, err := replicated.Open(t.Context(), addrs[0], "together")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	type limit struct{ PerSecond int }
	limits, err := replicated.OpenMap[limit](t.Context(), s, "limits")
	if err != nil {
		t.Fatal(err)
	}
	if err := limits.Put(t.Context(), "eu", limit{100}); err != nil {
		t.Fatal(err)
	}

	cmd, in, line := dialogue(t, lockScript, addrs[0])
	var first replicated.Token
	if err := s.Lock(t.Context(), "report", func(_ context.Context, token replicated.Token) error {
		first = token
		if err := cmd.Start(); err != nil {
			return err
		}
		if got := line(); got != "{'PerSecond': 100}" {
			t.Errorf("while Go has the lock, Python says %q", got)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	in.Write([]byte("\n"))
	second := line()
	if l, err := limits.Get(t.Context(), "us"); err != nil || l.PerSecond != 7 {
		t.Errorf("Python has put %v, %v", l, err)
	}
	in.Write([]byte("\n"))
	if err := s.Lock(t.Context(), "report", func(_ context.Context, third replicated.Token) error {
		if n, err := strconv.ParseUint(second, 10, 64); err != nil || uint64(first) >= n || n >= uint64(third) {
			t.Errorf("tokens %d, %s, %d do not grow", first, second, third)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if _, err := limits.Get(t.Context(), "us"); err == nil {
		t.Error("the ephemeral entry has outlived its program")
	}
}

// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// A program of 0.4.0 can be the successor. As a leader, it ignores the wish.
func TestHandOverWithRelease(t *testing.T) {
	testlong.Test(t, "releases from the history")
	testrelease.Mix(t, testrelease.WithSlots)
	program := testrelease.Program(t, testrelease.WithSlots, "testdata/contender")
	_, addrs := interop.Cluster(t, 1)
	ctx := testwait.Context(t)
	s, err := replicated.Open(ctx, addrs[0], "mixed", replicated.WithName("new"))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	terms := make(chan uint64, 2)
	go func() {
		_ = s.Lead(ctx, "x", func(ctx context.Context, term replicated.Token) error {
			terms <- uint64(term)
			<-ctx.Done()
			return nil
		})
	}()
	first := <-terms
	old := startContender(ctx, t, program, addrs[0], "lead", filepath.Join(t.TempDir(), "held"))
	old.proceed()
	host, _ := os.Hostname()
	name := fmt.Sprintf("%s process %d", host, old.cmd.Process.Pid)
	testwait.Until(t, func() bool { return s.HandOver(ctx, "x", name) == nil }, "the handover")
	second := old.token()

	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	err = s.HandOver(brief, "x", "new")
	if !errors.Is(err, context.DeadlineExceeded) || len(terms) > 0 {
		t.Errorf("the released leader has not stayed: %v", err)
	}
	old.proceed()
	third := <-terms
	if first >= second || second >= third {
		t.Errorf("the tokens are %d, %d and %d", first, second, third)
	}
}

// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"errors"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// nextService is the next release of testdata/service. It lacks Count, limits amounts, and adds Currency.
type nextService struct{ Sum int }

type nextPayment struct {
	Amount   int
	Note     string
	Currency string `json:",omitzero"`
}

func (m *nextService) Apply(_ replicated.Moment, p nextPayment) int {
	m.Sum += min(p.Amount, 5)
	return m.Sum
}

// A program of the previous release gives its state to a changed Apply, reads marked operations, and writes the
// snapshots for a program that lacks one of its fields.
func TestDeployBesideRelease(t *testing.T) {
	testlong.Test(t, "the previous release")
	released := testrelease.Program(t, testrelease.Previous, "testdata/service")
	daemons, addrs := interop.Cluster(t, 1)
	ctx := testwait.Context(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old := startContender(ctx, t, released, addrs[0])
	old.proceed()
	old.token()
	s, err := replicated.Open(ctx, addrs[0], "mixed", replicated.WithEagerSnapshots(1<<20),
		replicated.WithDroppedFields("nextService.Count"))
	check(err)
	defer s.Close()
	m, err := replicated.OpenMachine(ctx, s, "m", func() *nextService { return &nextService{} })
	check(err)
	for range 2 {
		sum, err := m.Do(ctx, nextPayment{Note: strings.Repeat("x", 600<<10)})
		if sum != 10 || err != nil {
			t.Fatalf("ACKNOWLEDGED: the sum is %d: %v", sum, err)
		}
	}
	testwait.Until(t, func() bool {
		var backup strings.Builder
		check(daemons[0].Export(ctx, &backup, daemon.ExportOptions{}))
		return backup.Len() < 100_000
	}, "a snapshot")
	for i, p := range []*contender{startContender(ctx, t, released, addrs[0]), old} {
		p.proceed()
		count := p.token()
		if count != uint64(4+i) {
			t.Errorf("KEPT: program %d counts %d payments", i, count)
		}
		check(errors.Join(p.in.Close(), p.cmd.Wait()))
	}
}

// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"errors"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// versioned is version 2 of the state machine in testdata/versioned.
type versioned struct{ N int }

func (*versioned) Version() int { return 2 }

func (m *versioned) Apply(at replicated.Moment, _ int) int {
	m.N++
	return at.Version
}

// TestHeldVersionWithRelease: programs of a release know no hold. They still wait for Upgrade, and then raise the
// version by their own operations. Each side reads the stored form of the other.
func TestHeldVersionWithRelease(t *testing.T) {
	testlong.Test(t, "releases from the history")
	testrelease.Run(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		released := testrelease.Program(t, commit, "testdata/versioned")
		_, addrs := interop.Cluster(t, 1)
		ctx := testwait.Context(t)
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		follows := func(program *contender) uint64 {
			program.proceed()
			return program.token()
		}
		start := func(version string, want uint64) *contender {
			t.Helper()
			program := startContender(ctx, t, released, addrs[0], version)
			got := follows(program)
			if got != want {
				t.Fatalf("a program of version %s follows version %d, want %d", version, got, want)
			}
			return program
		}
		stop := func(program *contender) { check(errors.Join(program.in.Close(), program.cmd.Wait())) }

		stop(start("1", 1))
		s, err := replicated.Open(ctx, addrs[0], "mixed", eagerSnapshots, replicated.WithHeldVersion())
		check(err)
		defer s.Close()
		m, err := replicated.OpenMachine(ctx, s, "m", func() *versioned { return &versioned{} })
		check(err)
		newer := start("2", 1)
		older := start("1", 1)
		if m.Upgrade(ctx) == nil {
			t.Fatal("Upgrade ignores the older program")
		}
		stop(older)
		testwait.Until(t, func() bool { return m.Upgrade(ctx) == nil }, "the upgrade")
		testwait.Until(t, func() bool { return follows(newer) == 2 }, "the new version at the released program")
		stop(newer)
		stop(start("2", 2))
		version, err := m.Do(ctx, 0)
		if version != 2 || err != nil {
			t.Errorf("this program follows version %d: %v", version, err)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// oddCount is the state machine of testdata/odd with only the operation "count".
type oddCount struct {
	Queue  []*struct{ Runs int }
	ByName map[string]*struct{ Runs int }
	Title  string
	Mean   float64
	Count  int
}

func (s *oddCount) Apply(replicated.Moment, string) any {
	s.Count++
	return s.Count
}

var eagerSnapshots = replicated.WithLimits(replicated.EagerLimits())

// countThrice opens the state machine in this process, and performs three operations together.
func (c *oddCluster) countThrice(opts ...replicated.Option) *replicated.Space {
	ctx := testwait.Context(c.t)
	s, err := replicated.Open(ctx, c.address, "mixed", append(opts, eagerSnapshots)...)
	c.check(err)
	c.t.Cleanup(func() { _ = s.Close() })
	o, err := replicated.OpenMachine(ctx, s, "m", func() *oddCount { return &oddCount{} })
	c.check(err)
	replicated.DoTogether(c.t, o, "count", "count", "count")
	return s
}

// Programs of 0.5.0 cannot read batches, so they must meet none unless the user has asked for them.
func TestBatchesWithRelease(t *testing.T) {
	testlong.Test(t, "releases from the history")
	today := testrelease.Build(t, "./replicated/testdata/odd")
	released := testrelease.Program(t, testrelease.WithLevel, "testdata/odd")
	for name, story := range map[string]func(*oddCluster){
		"killed by default": func(c *oddCluster) {
			p := c.start(today, "json")
			p.want("crowd", "101")
			c.check(p.cmd.Process.Kill())
			c.once(released, "count", "102")
		},
		"beside the release": func(c *oddCluster) {
			old := c.start(released, "json")
			old.want("count", "1")
			c.countThrice(replicated.WithBatchedOperations())
			old.want("count", "5")
		},
		"turned off": func(c *oddCluster) {
			c.check(c.countThrice(replicated.WithBatchedOperations()).Close())
			c.once(released, "count", "open: .*update this program")
			c.once(today, "count", "4")
			c.once(released, "count", "5")
		},
		"exported": func(c *oddCluster) {
			c.check(c.countThrice(replicated.WithBatchedOperations()).Close())
			var backup strings.Builder
			c.check(c.daemon.Export(c.t.Context(), &backup, daemon.ExportOptions{}))
			command := testrelease.Program(c.t, testrelease.WithLevel, testrelease.Daemon)
			c.check(testcluster.Run(backup.String(), command, "data", "import", "--replace", "-s", c.address))
			c.once(released, "count", "4")
		},
	} {
		t.Run(name, func(t *testing.T) {
			daemons, addresses := interop.Cluster(t, 1)
			story(&oddCluster{t, daemons[0], addresses[0], released, today})
		})
	}
}

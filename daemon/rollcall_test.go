// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/shared/inproc"
)

// Sessions for data leave their daemon in the line "roll call" of the status, and a session for groups does not.
func TestDataSessionsKeepRollCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newService(t, "abc"), t.Context()
		c := s.members["c"]
		want := func(after string, isListed bool) {
			time.Sleep(500 * time.Millisecond)
			listed := must(s.members["a"].host.Control().Status(ctx)).FastExclusion
			if slices.Contains(listed, "c") != isListed {
				t.Fatalf("after %s, a roll call may exclude %v", after, listed)
			}
		}
		time.Sleep(20 * time.Second)
		s.add("c", 1, 1)
		want("Open", true)

		var backup bytes.Buffer
		s.check(c.Export(ctx, &backup, ExportOptions{}))
		want("Export", true)
		s.check(c.Import(ctx, &backup, ImportOptions{Exact: true}))
		want("Import", true)

		session := must(kv.OpenFor(ctx, cli.Options{Address: inproc.Address}, false, client.WithDialFunc(c.connect)))
		defer session.Close()
		want("the session of a command", true)

		defer must(c.Dial(ctx)).Close()
		want("Dial", false)
	})
}

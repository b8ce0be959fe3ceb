// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
)

// Cluster starts n daemons that know each other and waits until they are one configuration. It returns their addresses
// for clients.
func Cluster(t testing.TB, n int) ([]*daemon.Daemon, []string) {
	t.Helper()
	names := testdaemon.Names(n)
	all := testdaemon.OnSockets(t).StartAll(names, func(c *daemon.Config) {
		c.Voters = names
		// The lease of sessions grows with the timeout: it is 11 s, and long Python tests wait at most 20 s.
		if testlong.Enabled(t) {
			c.TokenTimeout = 2 * time.Second
		}
	})
	return all, testdaemon.Addresses(all)
}

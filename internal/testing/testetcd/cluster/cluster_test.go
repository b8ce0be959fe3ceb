// SPDX-License-Identifier: Apache-2.0

package cluster

import "testing"

func TestMain(m *testing.M) { Main(m) }

func TestRestart(t *testing.T) {
	c := Start(t, Options{})
	a, b := c.Daemons[0], c.Daemons[1]
	a.Kill()
	a.Start()
	b.Pause()
	a.AwaitReady()
	b.Resume()
	b.AwaitReady()
}

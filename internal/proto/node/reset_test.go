// SPDX-License-Identifier: Apache-2.0

package node

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// A daemon copies the whole log, because it cannot compare its own, which has no entries for its terms. Its
// clients still get their answers.
func TestAnswersAfterReset(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	c.side[0] = 1
	clear(c.Hosts)
	for i := range c.nodes {
		c.restartWith(i, func(cfg *Config) { withRules(t, cfg, 1, update.AppendRegister(nil, 77)) })
	}
	x := c.dialData(0, "x")
	o := update.Operation{Client: c.registration(77), Number: 1, Space: "main", Object: "m"}
	put := func() []string {
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v"))))
		c.Pass(50 * time.Millisecond)
		return c.dataEvents(x)
	}
	put()
	resets := c.nodes[0].m.replica.Resets()
	c.side[0] = 0
	c.Pass(3 * time.Second)
	if c.nodes[0].m.replica.Resets() == resets {
		t.Fatal("the daemon has kept its log")
	}
	if got := put(); !slices.ContainsFunc(got, func(e string) bool { return strings.HasPrefix(e, "answer 1") }) {
		t.Errorf("the client got %q", got)
	}
}

// Package dataserver lags, and offers the snapshot of a log that the replica has replaced.
func TestSnapshotBeforeReset(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b", "c"}
		if cfg.Me.Name == "c" {
			cfg.DataLog = 10
		}
	}, "a", "b", "c")
	c.dialRegistered("x")
	cfg := c.nodes[2].m.cfg
	cfg.DataDurableState, _, _ = c.nodes[2].m.replica.DurableState()
	cfg.DataDurableState.Health = replica.Damaged
	c.Hosts[2] = nil
	c.Pass(2 * time.Second)
	cfg.Me.Inc, cfg.DataLog = 2000, 0
	c.lags = true
	m := c.boot(2, cfg, rand.New(rand.NewPCG(2, 2)))
	for end := c.Now + 10*time.Second; m.replica.Resets() == 0; c.Pass(100 * time.Microsecond) {
		if c.Now > end {
			t.Fatal("the daemon has kept its log")
		}
	}
	c.nodes[2].apply()
	if s := m.replica.Snapshot(); s != nil {
		t.Errorf("the new log has the old snapshot at %d", s.At)
	}
}

// The versions follow the wall clock as it is now, also after a reload.
func TestVersionsFollowTheClock(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	const started = 1 << 50
	for i, n := range c.nodes {
		n.m.SetStarted(started)
		c.reconfigure(i, func(*Config) {})
	}
	c.side[2] = 1
	c.Pass(2 * time.Second)
	if s := c.nodes[0].serve.State(); s.Epoch().Plus(s.At()) < started {
		t.Errorf("the token is %d", s.Epoch().Plus(s.At()))
	}
}

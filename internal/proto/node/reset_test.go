// SPDX-License-Identifier: Apache-2.0

package node

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// withOlder returns a cluster of three voters, in which one daemon does not offer FeatureDataChecks.
func withOlder(t *testing.T, older string, names ...string) *cluster {
	return newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters, cfg.Membership.Features = []string{"a", "b", "c"}, evs.AllFeatures
		if cfg.Me.Name == older {
			cfg.Membership.Features, cfg.DataLog = evs.AllFeatures&^evs.FeatureDataChecks, 10
		}
	}, names...)
}

// A daemon copies the whole log, because it cannot compare its own. Its clients still get their answers.
func TestAnswersAfterReset(t *testing.T) {
	c := withOlder(t, "d", "a", "b", "c", "d")
	x := c.dialData(0, "x")
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	o := update.Operation{Client: c.registration(77), Space: "main", Object: "m"}
	put := func() []string {
		o.Number++
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v"))))
		c.Pass(50 * time.Millisecond)
		return c.dataEvents(x)
	}
	put()
	resets := c.nodes[0].m.replica.Resets()
	c.side[0], c.Hosts[3] = 1, nil
	c.Pass(time.Second)
	c.side[0] = 0
	c.Pass(3 * time.Second)
	if c.nodes[0].m.replica.Resets() == resets {
		t.Fatal("the daemon has kept its log")
	}
	if got := put(); !slices.ContainsFunc(got, func(e string) bool { return strings.HasPrefix(e, "answer 2") }) {
		t.Errorf("the client got %q", got)
	}
}

// Package dataserver lags, and offers the snapshot of a log that the replica has replaced.
func TestSnapshotBeforeReset(t *testing.T) {
	c := withOlder(t, "c", "a", "b", "c")
	c.send(c.dialData(0, "x").testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.Pass(50 * time.Millisecond)
	cfg := c.nodes[2].m.cfg
	cfg.DataDurableState, _, _ = c.nodes[2].m.replica.DurableState()
	c.Hosts[2] = nil
	c.Pass(2 * time.Second)
	cfg.Me.Inc, cfg.DataLog, cfg.Membership.Features = 2000, 0, evs.AllFeatures
	m, err := New(cfg, rand.New(rand.NewPCG(2, 2)), c.Now)
	if err != nil {
		t.Fatal(err)
	}
	c.lags = true
	c.boot(2, m)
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
		if err := n.m.Reconfigure(c.Now, n.m.cfg, &n.fx); err != nil {
			t.Fatal(err)
		}
		c.after(i)
	}
	c.side[2] = 1
	c.Pass(2 * time.Second)
	if s := c.nodes[0].serve.State(); s.Epoch().Plus(s.At()) < started {
		t.Errorf("the token is %d", s.Epoch().Plus(s.At()))
	}
}

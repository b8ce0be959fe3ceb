// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"
	"time"

	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

var ampleSpace = persist.Space{Free: 1 << 50, Slack: persist.Slack}

// freedCluster returns three voters with disks. Each has a log of some entries after a snapshot whose bytes are freed.
func freedCluster(t *testing.T) *cluster {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b", "c"}
		cfg.DataLog = 64 << 10
		cfg.DataID = uint64(cfg.Me.Name[0])
		cfg.DataDurable = true
		cfg.Disk = &persist.Config{Durable: true, Space: ampleSpace}
	}, "a", "b", "c")
	c.Pass(time.Second)
	c.writer()(0, 6, true)
	c.wantFreed("after the writes")
	return c
}

func (c *cluster) wantFreed(when string) {
	c.t.Helper()
	for i, n := range c.nodes {
		s := n.m.replica.Snapshot()
		if !s.IsFreed() || s.State != nil || !n.m.replica.Complete() {
			c.t.Fatalf("%s, daemon %d is %v, and has not freed a snapshot", when, i, n.m.replica.State())
		}
	}
}

func TestFreedSnapshotIsRenewedForCopy(t *testing.T) {
	c := freedCluster(t)
	c.restartWith(2, func(*Config) {})
	c.wantFreed("after the copy")
	got, want := c.nodes[2].serve.State().Bytes(), c.nodes[0].serve.State().Bytes()
	if got != want {
		t.Errorf("the copy has %d bytes, want %d", got, want)
	}
}

// Only the first of several state transfers shortens the log, and lets the donors write a snapshot.
func TestRepeatedTransfersKeepTheLog(t *testing.T) {
	c := freedCluster(t)
	c.restartWith(2, func(*Config) {})
	donors := c.nodes[:2]
	base := donors[0].m.replica.Snapshot().At
	for range 3 {
		c.restartWith(2, func(*Config) {})
		c.wantFreed("after a further copy")
		for i, n := range donors {
			if n.m.replica.Snapshot().At != base || n.m.replica.Committed() == base {
				t.Fatalf("the log of daemon %d begins at %d, want %d", i, n.m.replica.Snapshot().At, base)
			}
		}
	}
}

// The offer for a receiver that never returns keeps old values, so memory pressure drops it.
func TestMemoryPressureDropsAbandonedOffer(t *testing.T) {
	c := freedCluster(t)
	c.restartWith(2, func(*Config) {})
	a, isCut := c.nodes[0], false
	c.Cut = func(from, to int) bool {
		isCut = isCut || a.m.replica.HasOffer()
		return isCut && (from == 2 || to == 2)
	}
	c.restartWith(2, func(*Config) {})
	c.Pass(time.Minute)
	c.update(update.AppendRegister(nil, 78))
	o := update.Operation{Client: c.registration(78), Number: 1, Space: "main", Object: "m"}
	c.update(o.AppendPut(nil, "0", make([]byte, 4<<10)))
	if !a.m.replica.HasOffer() {
		t.Fatal("the donor keeps no offer for the interrupted transfer")
	}
	a.m.HandleMemoryPressure(c.Now, &a.fx)
	c.after(0)
	c.Pass(time.Second)
	if a.m.replica.HasOffer() {
		t.Error("the offer survives memory pressure")
	}
}

func TestFreedSnapshotIsRenewedForRepair(t *testing.T) {
	c := freedCluster(t)
	a := c.nodes[0]
	a.m.HandleDiskDamage(c.Now, &a.fx)
	if len(a.fx.Writes) > 0 {
		t.Fatal("the repair does not wait for a snapshot")
	}
	c.after(0)
	c.Pass(time.Second)
	c.wantFreed("after the repair")
	if a.m.disk.NeedsSnapshot(a.m.replica) {
		t.Error("the files are not repaired")
	}
}

func TestStopWritesNoFreedSnapshot(t *testing.T) {
	c := freedCluster(t)
	a := c.nodes[0]
	a.m.HandleDiskDamage(c.Now, &a.fx)
	last := a.m.StopDisk()
	if last.Change != nil || last.Whole != nil || !last.LacksSnapshot {
		t.Error("the last write replaces the files by a snapshot without bytes, or hides that it cannot repair them")
	}
}

// Daemons whose data has stopped cannot renew their snapshots. Their files still have the data, so no new data begins.
func TestFailedDonorsBeginNoData(t *testing.T) {
	c := freedCluster(t)
	for i, n := range c.nodes[:2] {
		n.m.HandleDataFailed(c.Now, &n.fx)
		c.after(i)
	}
	c.restartWith(2, func(*Config) {})
	c.Pass(time.Minute)
	if c.nodes[0].m.replica.Health() != replica.Damaged {
		t.Error("the donor that was asked has not dropped its replica as damaged")
	}
	if c.nodes[2].m.replica.Epoch() != 0 {
		t.Error("new data has begun")
	}
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"math"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/replica"
)

// listedCluster starts the voters a and b, and c and d without a vote, from one file. Each has 16 GiB.
func listedCluster(t *testing.T, tune func(*Config)) *cluster {
	names := []string{"a", "b", "c", "d"}
	return newTunedCluster(t, func(cfg *Config) {
		cfg.Listed = names
		cfg.DataVoters = names[:2]
		cfg.Memory = 16 << 30
		tune(cfg)
	}, names...)
}

func (c *cluster) restartWithMemory(i int, mebibytes int64) {
	c.restartWith(i, func(cfg *Config) { cfg.Memory = mebibytes << 20 })
}

// The default follows the smallest daemon. A daemon without a vote does not lower it below the first one.
func TestRaisedLimit(t *testing.T) {
	c := listedCluster(t, func(*Config) {})
	c.wantLimit("at the start", 2048)
	steps := []struct{ memory, limit int64 }{{4096, 896}, {256, 512}, {8192, 1920}, {math.MaxInt64 >> 20, 2048}}
	for _, step := range steps {
		c.restartWithMemory(3, step.memory)
		c.wantLimit("a daemon without a vote has other memory", step.limit)
	}
	c.restartWith(3, func(cfg *Config) { cfg.Memory = math.MaxInt64 })
	c.wantLimit("its memory is unknown", 512)
	c.partition(map[string]int{"d": 1}, time.Minute)
	c.Pass(5 * time.Second)
	c.wantLimit("it is absent", 512)
	for i := range 3 {
		c.reconfigure(i, func(next *Config) { next.Listed = slices.Clone(next.Listed[:3]) })
	}
	c.Pass(time.Second)
	c.wantLimit("it has left the file", 2048)
}

// A program also holds copies of the data, so its daemon offers half as much, as a voter and without a vote.
func TestLimitOfEmbeddedMember(t *testing.T) {
	c := listedCluster(t, func(cfg *Config) { cfg.IsEmbedded = true })
	c.restartWithMemory(3, 8192)
	c.wantLimit("a member without a vote has 8 GiB", 896)
	c.resize(1, 1024)
	c.wantLimit("a voter has 1 GiB", 128)
}

// The raise of old rules raises the limit, but not if a daemon has a setting of the same size.
func TestLimitAtRaise(t *testing.T) {
	for setting, want := range map[uint64]int64{0: 2048, data.DefaultBytes: 512} {
		c := listedCluster(t, func(cfg *Config) {
			withRules(t, cfg, 3)
			if cfg.Me.Name == "d" {
				cfg.DataLimit = setting
			}
		})
		c.writer()(0, 1, true)
		c.wantLimit("after the raise", want)
		c.restartWith(3, func(cfg *Config) { cfg.DataLimit = 0 })
		c.resize(1, 1024)
		c.wantLimit("no daemon has the setting, and a voter is small", max(int64(setting>>20), 256))
	}
}

// A daemon gives up data whose sizes would overflow its int, even as the only voter. Only a 32-bit system gets there.
func TestDataBeyondInt(t *testing.T) {
	m := memoryCluster(t, 1, 0).nodes[0].m
	m.data.usage.Bytes = math.MaxInt / 4 * 3
	if m.lacksMemory() != 0 {
		t.Error("MEMORY: the daemon gives up data that it can count")
	}
	m.data.usage.History = math.MaxInt / 5
	if m.lacksMemory() == 0 || canCopy(0, replica.Size{Snapshot: replica.MaxSnapshotBytes}) {
		t.Error("MEMORY: the daemon keeps or copies data that it cannot count")
	}
}

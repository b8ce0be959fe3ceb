// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/testing/testlong"
)

// slowCopy lets c begin a slow copy of 512 KiB, and returns a function that overwrites half of the data.
func slowCopy(t *testing.T, tune func(*Config)) (c *cluster, receiver *Machine, overwrite func()) {
	c = newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b", "c"}
		cfg.DataLog = 64 << 10
		cfg.DataPart = 16
		tune(cfg)
	}, "a", "b", "c")
	write := c.writer()
	write(0, 2, true)
	receiver = c.reboot(2, func(*Config) {})
	return c, receiver, func() { write(0, 1, true) }
}

// The link is so slow that updates outpace a copy. No daemon holds more of them than its limit.
func TestOutpacedCopy(t *testing.T) {
	testlong.Test(t, "large data")
	c, receiver, overwrite := slowCopy(t, func(*Config) {})
	const most = 5*256<<10 + 1<<10 // twice the snapshot, and the update that exceeds that
	queued := 0
	for range 20 {
		overwrite()
		queued = max(queued, receiver.replica.Download.Queued())
		if queued > most || c.nodes[0].m.replica.Bytes() > most {
			t.Fatalf("MEMORY: %d bytes wait at the receiver, and %d at a donor", queued, c.nodes[0].m.replica.Bytes())
		}
	}
	if queued < most/2 || !slices.Contains(c.notes, troubleTexts[replica.Outpaced]) {
		t.Errorf("at most %d bytes have waited, and the notes are %q", queued, c.notes)
	}
	c.Pass(time.Minute)
	if !receiver.replica.Complete() {
		t.Errorf("after the updates, the receiver is %v", receiver.replica.State())
	}
}

// The donors keep more updates than the receiver can hold. It gets a newer snapshot, and does not give up its data.
func TestCopyWithLessMemory(t *testing.T) {
	testlong.Test(t, "large data")
	c, receiver, overwrite := slowCopy(t, func(cfg *Config) {
		cfg.DataLimit = 1 << 20
		if cfg.Me.Name == "c" {
			cfg.Memory = 2500 << 10
		}
	})
	for range 4 {
		overwrite()
	}
	c.Pass(time.Minute)
	if !receiver.replica.Complete() {
		t.Errorf("MEMORY: the receiver says %q", receiver.DataStatus().Text)
	}
}

// A replica that forgets its data must not stay a possible donor of a copy.
func TestDroppedReplicaEndsConfiguration(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	c.Pass(time.Second)
	b := c.nodes[1]
	before := b.m.conf.ID
	b.m.dropReplica()
	c.after(1)
	c.Pass(time.Second)
	if c.nodes[0].m.conf.ID == before {
		t.Error("the other replicas still count on its state")
	}
}

// A daemon without a disk can keep no copy of the data that it gives up. It logs the loss.
func TestReplacedDataInMemoryIsLogged(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"b"}
	}, "a", "b")
	c.writer()(0, 1, true)
	c.restartWith(1, func(cfg *Config) { cfg.DataID = 9 })
	isLoss := func(note string) bool { return strings.Contains(note, "given up the data in its memory") }
	if slices.ContainsFunc(c.notes, isLoss) {
		t.Fatalf("before the command, the notes are %q", c.notes)
	}
	err := c.nodes[1].m.RecoverData(c.Now, "", &c.nodes[1].fx)
	c.after(1)
	c.Pass(time.Second)
	if err != nil || !slices.ContainsFunc(c.notes, isLoss) {
		t.Errorf("the command returns %v, and the notes are %q", err, c.notes)
	}
}

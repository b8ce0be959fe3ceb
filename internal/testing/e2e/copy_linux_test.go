// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/shares"
)

const (
	flapPeriod = 2 * time.Second
	// A copy of smaller data can end within one period. So the membership also changes after each quarter of it.
	leastSizeForPeriod = 200_000_000
	// A copy may take so many times the size of the data from the network, besides the writes. The ring also carries
	// the donor's log, the flapper's copies and retransmissions. A copy that begins again at each change takes more.
	trafficFactor = 10
	// Below this size, the program and its buffers of a fixed size outweigh the data.
	leastSizeForMemory = 64 << 20
	// While a daemon copies, all hold the new updates: up to twice the size of the data, and at least this much.
	leastBacklog = 128 << 20
)

// A wiped voter copies the data beside writes and membership changes. With -v, each round prints that time beside the
// time in a calm cluster.
func TestCopyUnderLoad(t *testing.T) {
	c := newCopiers(t, 3, 1, 2)
	receiver := c.daemons[2]
	var calms, loadeds samples
	for range number(t, "EVENSONG_E2E_RUNS", 1) {
		calm := c.copyTo(receiver, func(*daemon) {})
		c.writers.start()
		before := c.writers.rateDuring(func() { time.Sleep(flapPeriod) })
		var loaded time.Duration
		during := c.writers.rateDuring(func() {
			loaded = c.copyTo(receiver, func(*daemon) { c.flap() })
		})
		t.Logf("calm %.1f s, loaded %.1f s, ratio %.2f; writes before %.1f MB/s, during %.1f MB/s; %d changes",
			calm.Seconds(), loaded.Seconds(), loaded.Seconds()/calm.Seconds(), before, during, c.changes)
		calms = append(calms, calm)
		loadeds = append(loadeds, loaded)
		c.finish()
	}
	calms.report(t, fmt.Sprintf("copy of %d MB, calm", c.size/1e6), 0)
	var bar time.Duration
	if c.size >= leastSizeForPeriod {
		bar = 3 * calms.median()
	}
	loadeds.report(t, fmt.Sprintf("copy of %d MB, under load", c.size/1e6), bar)
}

// A daemon without a vote copies the data under the same load.
func TestCopyToNonVoter(t *testing.T) {
	c := newCopiers(t, 3, 2, 3)
	c.writers.start()
	took := c.copyTo(c.daemons[3], func(*daemon) { c.flap() })
	t.Logf("%.1f s; %d changes", took.Seconds(), c.changes)
	c.finish()
}

// The donor dies in the middle of a copy, and stays away. Of five voters, three remain that have the data.
func TestCopyOutlivesDonor(t *testing.T) {
	c := newCopiers(t, 5, 1, 4)
	c.writers.start()
	took := c.copyTo(c.daemons[4], func(donor *daemon) {
		c.checkMemory(donor)
		donor.kill()
		c.flap()
	})
	t.Logf("%.1f s; %d changes", took.Seconds(), c.changes)
	c.finish()
}

// The voters restart one after the other under the same load. In each round, one of them stays away until the others
// have written a snapshot, so that their logs cannot bring it up to date.
func TestRollingRestartUnderLoad(t *testing.T) {
	c := newCopiers(t, 3, 1, 3)
	c.writers.start()
	c.flap()
	for round := range number(t, "EVENSONG_E2E_ROLLS", 1) {
		begin := time.Now()
		rate := c.writers.rateDuring(func() {
			for i, d := range c.daemons[:3] {
				c.checkMemory(d)
				d.stop()
				if i == round%3 {
					c.awaitSnapshotsBeyond(d)
				}
				d.start()
				c.await(func() string { return c.lacks(d) })
			}
		})
		t.Logf("round %d: %.1f s, writes %.1f MB/s", round+1, time.Since(begin).Seconds(), rate)
	}
	c.finish()
}

// copiers is a cluster with large data. Its last daemon has no vote, and changes the membership.
type copiers struct {
	*keepers
	size    int
	writers *writers

	flapper  *daemon
	nextFlap time.Time // zero: the membership is calm
	changes  int       // by the flapper
}

// newCopiers starts the daemons, and fills them through the first ones.
func newCopiers(t *testing.T, voters, nonVoters, withWriters int) *copiers {
	t.Helper()
	c := &copiers{keepers: newKeepers(t, voters+nonVoters), size: 1e6 * number(t, "EVENSONG_E2E_COPY_MB", 24)}
	c.nonVoters = nonVoters
	c.flapper = c.daemons[len(c.daemons)-1]
	c.begin()
	c.writers = c.addWriters(c.size, c.daemons[:withWriters])
	c.awaitAll()
	return c
}

// flap kills or starts the flapper. await repeats that in each period. The flapper starts without data: loading it
// could take longer than the period.
func (c *copiers) flap() {
	if c.flapper.running() {
		c.flapper.wipe()
	} else {
		c.flapper.start()
	}
	c.changes++
	c.nextFlap = time.Now().Add(flapPeriod)
}

// await waits until a function returns no complaint. Its limit only ends a test that would never end.
func (c *copiers) await(complaint func() string) {
	c.t.Helper()
	limit := time.Minute + time.Duration(c.size/1e6)*time.Second
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		text := complaint()
		if text == "" {
			return
		}
		if time.Since(begin) > limit {
			c.fatalf("after %v and %d changes: %s", time.Since(begin).Round(time.Second), c.changes, text)
		}
		if !c.nextFlap.IsZero() && time.Now().After(c.nextFlap) {
			c.flap()
		}
	}
}

func (c *copiers) awaitAll() {
	c.t.Helper()
	c.start(c.daemons...)
	for _, d := range c.daemons {
		c.await(func() string { return c.lacks(d) })
	}
}

// lacks says why a daemon is not complete, or returns an empty text.
func (c *copiers) lacks(d *daemon) string {
	s, err := d.report()
	incomplete := slices.ContainsFunc(s.Data.Voters, func(v api.DataVoter) bool {
		return v.Name == d.name && !v.Complete
	})
	switch {
	case err != nil:
		return err.Error()
	case s.Data.Unready != "":
		return d.name + ": " + s.Data.Unready
	case s.Data.Bytes < int64(len(c.writers.all)*c.writers.all[0].keys*valueBytes):
		return fmt.Sprintf("%s has %d bytes of data", d.name, s.Data.Bytes)
	case incomplete:
		return d.name + " is no complete voter"
	}
	return ""
}

// copyTo wipes a daemon, and returns the time from its start until it is complete. It calls disturb with the donor
// when the copy is under way.
func (c *copiers) copyTo(receiver *daemon, disturb func(donor *daemon)) time.Duration {
	c.t.Helper()
	begin, donor := c.beginCopy(receiver)
	for attempt := 1; c.lacks(receiver) == ""; attempt++ { // a busy machine can let this test miss the whole copy
		if attempt == 5 {
			c.t.Fatal("the copy ends too soon to be disturbed; raise EVENSONG_E2E_COPY_MB")
		}
		begin, donor = c.beginCopy(receiver)
	}
	disturb(donor)
	atFlap := c.status(receiver).Packets.BytesReceived
	writtenBefore := c.writers.written.Load()
	c.await(func() string {
		s := c.status(receiver)
		traffic := int64(s.Packets.BytesReceived) - (c.writers.written.Load() - writtenBefore)
		if traffic > trafficFactor*int64(c.size) {
			c.fatalf("%s has received %d MB besides the writes, and has no copy", receiver.name, traffic/1e6)
		}
		flapsSooner := !c.nextFlap.IsZero() && c.size < leastSizeForPeriod
		isMember := slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.Name == c.flapper.name })
		switch {
		case !flapsSooner:
		case !c.flapper.running():
			c.flap()
		case isMember && s.Packets.BytesReceived-atFlap > uint64(c.size/4):
			atFlap = s.Packets.BytesReceived
			c.flap()
		}
		return c.lacks(receiver)
	})
	return time.Since(begin)
}

// beginCopy wipes and starts a daemon, and waits until another one has sent a quarter of the size of the data.
func (c *copiers) beginCopy(receiver *daemon) (begin time.Time, donor *daemon) {
	c.t.Helper()
	c.checkMemory(receiver)
	receiver.wipe()
	others := slices.DeleteFunc(slices.Clone(c.daemons), func(d *daemon) bool { return d == receiver })
	before := c.sentBy(others)
	begin = time.Now()
	receiver.start()
	c.await(func() string {
		for i, sent := range c.sentBy(others) {
			if sent-before[i] > int64(c.size/4) {
				donor = others[i]
				return ""
			}
		}
		return "no daemon sends its data to " + receiver.name
	})
	return begin, donor
}

// status returns the status of a daemon that is known to answer.
func (c *copiers) status(d *daemon) api.Status {
	c.t.Helper()
	s, err := d.report()
	if err != nil {
		c.fatalf("the status of %s: %v", d.name, err)
	}
	return s
}

// sentBy returns the bytes that each daemon has sent, beyond the writes of its clients. A write goes to each member.
func (c *copiers) sentBy(daemons []*daemon) (bytes []int64) {
	c.t.Helper()
	for _, d := range daemons {
		s := c.status(d)
		bytes = append(bytes, int64(s.Packets.BytesSent)-int64(s.Clients.BytesReceived)*int64(len(c.daemons)-1))
	}
	return bytes
}

// awaitSnapshotsBeyond waits until each other voter has a snapshot beyond the log of a stopped daemon.
func (c *copiers) awaitSnapshotsBeyond(stopped *daemon) {
	c.t.Helper()
	others := slices.DeleteFunc(slices.Clone(c.daemons[:len(c.voters())]), func(d *daemon) bool { return d == stopped })
	s := c.status(others[0])
	for _, d := range others {
		c.await(func() string {
			if d.snapshotPosition() <= s.Data.Updates {
				return fmt.Sprintf("%s has no snapshot after update %d", d.name, s.Data.Updates)
			}
			return ""
		})
	}
}

// checkMemory compares the peak memory of a running daemon with the bounds of docs/memory.md and docs/limits.md.
func (c *copiers) checkMemory(d *daemon) (peak int) {
	c.t.Helper()
	peak = d.mostMemory()
	backlog := min(int(c.writers.written.Load()), max(2*c.size, leastBacklog))
	bound := int(shares.Data.Needs(int64(max(c.size, leastSizeForMemory)))) + backlog
	if peak > bound {
		c.t.Errorf("%s has taken %d MB of memory, and may take %d MB", d.name, peak/1e6, bound/1e6)
	}
	return peak
}

// finish ends the load, and checks the memory and the data of all daemons.
func (c *copiers) finish() {
	c.t.Helper()
	peaks := ""
	for _, d := range c.daemons {
		if d.running() {
			peaks += fmt.Sprintf(" %s %d MB", d.name, c.checkMemory(d)/1e6)
		}
	}
	c.t.Log("peak memory:" + peaks)
	c.nextFlap = time.Time{}
	c.changes = 0
	c.writers.halt()
	c.awaitAll()
	for _, d := range c.daemons {
		c.writers.verify(d)
	}
}

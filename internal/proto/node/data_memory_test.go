// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// memoryCluster starts daemons a, b, ... with so many MiB of memory. The first ones vote.
func memoryCluster(t *testing.T, voters int, mebibytes ...int64) *cluster {
	names := []string{"a", "b", "c", "d"}[:len(mebibytes)]
	return newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters, cfg.Memory = names[:voters], mebibytes[cfg.Me.Rank]<<20
	}, names...)
}

// restartWith starts daemon i again, without its data, and gives it time to join.
func (c *cluster) restartWith(i int, change func(*Config)) {
	c.reboot(i, change)
	c.Pass(5 * time.Second)
}

func (c *cluster) resize(i int, mebibytes int64) {
	c.reconfigure(i, func(next *Config) { next.Memory = mebibytes << 20 })
	c.Pass(100 * time.Millisecond)
}

// update submits an update at the first daemon.
func (c *cluster) update(b []byte) {
	c.nodes[0].m.Update(c.Now, b, &c.nodes[0].fx)
	c.after(0)
	c.Pass(50 * time.Millisecond)
}

// writer returns a function that gives the keys from one number up to another values of 256 KiB, or deletes them.
func (c *cluster) writer() func(from, end int, put bool) {
	c.update(update.AppendRegister(nil, 77))
	o := update.Operation{Client: c.registration(77), Space: "main", Object: "m"}
	return func(from, end int, put bool) {
		for key := from; key < end; key++ {
			o.Confirmed = o.Number
			o.Number++
			if put {
				c.update(o.AppendPut(nil, fmt.Sprint(key), make([]byte, 256<<10)))
			} else {
				c.update(o.AppendDelete(nil, fmt.Sprint(key)))
			}
		}
	}
}

// wantLimit also checks that the daemons have come to rest.
func (c *cluster) wantLimit(when string, mebibytes int64) {
	c.t.Helper()
	m := c.nodes[0].m
	length := m.replica.Len()
	c.Pass(time.Second)
	if got := c.nodes[0].serve.State().LimitInForce().Bytes; got != mebibytes<<20 || m.replica.Len() != length {
		c.t.Errorf("LIMIT: %s: %d bytes, want %d MiB; %d more updates", when, got, mebibytes, m.replica.Len()-length)
	}
}

// The default limit follows the smallest voter, down and up.
func TestDefaultLimit(t *testing.T) {
	c := memoryCluster(t, 3, 4096, 256, 1024, 64)
	c.wantLimit("at the start", 64)
	c.resize(2, 128)
	c.wantLimit("another voter is smaller", 32)
	c.resize(2, 8192)
	c.wantLimit("it has grown", 64)
	c.partition(map[string]int{"c": 1}, 10*time.Second)
	c.Pass(3 * time.Second)
	c.resize(1, 1024)
	c.wantLimit("a voter is absent", 64)
	c.Pass(15 * time.Second)
	c.wantLimit("it has returned", 256)
	err := c.nodes[0].m.RemoveVoter(c.Now, "b", &c.nodes[0].fx)
	c.after(0)
	c.Pass(time.Second)
	c.wantLimit(fmt.Sprint("the smallest voter is removed: ", err), 512)
	err = c.nodes[0].m.AddVoter(c.Now, "d", &c.nodes[0].fx)
	c.after(0)
	c.Pass(time.Second)
	c.wantLimit(fmt.Sprint("a small voter is added: ", err), 16)
}

// The setting of any daemon replaces the default, also if it equals the greatest default.
func TestSettingReplacesDefault(t *testing.T) {
	for _, setting := range []int64{100, 512} {
		c := memoryCluster(t, 2, 4096, 256)
		c.reconfigure(0, func(next *Config) { next.DataLimit = uint64(setting) << 20 })
		c.Pass(time.Second)
		c.wantLimit("with a setting", setting)
		c.resize(1, 128)
		c.wantLimit("a voter is smaller", setting)
	}
}

// Daemons with enough memory put nothing into the log. Data that exceeds the default keeps its limit.
func TestLimitOfExistingData(t *testing.T) {
	c := memoryCluster(t, 2, 4096, 2048)
	if got, want := c.nodes[0].m.replica.Len(), memoryCluster(t, 2, 0, 0).nodes[0].m.replica.Len(); got != want {
		t.Errorf("LIMIT: the log has %d entries, want %d", got, want)
	}
	c.writer()(0, 20, true)
	c.resize(1, 16)
	c.wantLimit("5 MiB of data", 512)
	c.resize(1, 24)
	c.wantLimit("with more memory", 6)
}

// wantNoData checks that daemon i serves groups, holds no data, and says why.
func (c *cluster) wantNoData(i int, text string) {
	c.t.Helper()
	m := c.nodes[i].m
	s := m.DataStatus()
	if s.Commits || !strings.Contains(s.Text, text) || !slices.Contains(c.notes, s.Text) {
		c.t.Errorf("MEMORY: %+v, want %q, also in the log", s, text)
	}
	if m.replica.Size() != (replica.Size{}) || m.replica.Download.Size() != (replica.Size{}) || len(m.conf.Members) != len(c.nodes) {
		c.t.Errorf("MEMORY: it holds %+v, and has the members %s", m.replica.Size(), c.members(i))
	}
	x := c.dialData(i, fmt.Sprint("x", c.Now.Milliseconds()))
	if x.closed {
		c.t.Errorf("a client is refused: %s", x.reason)
	}
}

// A daemon does not copy data that it cannot hold. With the memory that it names, it does.
func TestTooLargeToCopy(t *testing.T) {
	c := memoryCluster(t, 3, 4096, 4096, 4096)
	c.reconfigure(0, func(next *Config) { next.DataLog = 1 << 20 })
	c.reconfigure(1, func(next *Config) { next.DataLog = 1 << 20 })
	write := c.writer()
	write(0, 16, true)
	c.restartWith(2, func(cfg *Config) { cfg.Memory = 6 << 20 })
	c.wantNoData(2, "MiB of memory, and this daemon has 6 MiB")
	write(0, 1, false)
	if s := c.nodes[0].m.DataStatus(); !s.Commits || c.nodes[0].m.DataUsage().Bytes > 4<<20 {
		t.Errorf("the other daemons: %+v", s)
	}
	needs := c.nodes[2].m.data.memory.needs
	c.restartWith(2, func(cfg *Config) { cfg.Memory = needs })
	if s := c.nodes[2].m.DataStatus(); !s.Commits {
		t.Errorf("with %d bytes: %+v", needs, s)
	}
}

// A daemon gives up data that outgrow it, and its clients stay. A voter without a disk keeps them.
func TestDataOutgrowsDaemon(t *testing.T) {
	c := memoryCluster(t, 2, 4096, 12, 12)
	c.reconfigure(0, func(next *Config) { next.DataLimit = 1 << 30 })
	x, ring := c.connect(2, "x", true), c.nodes[0].m.conf.ID
	c.writer()(0, 40, true)
	c.wantNoData(2, "this daemon has 12 MiB")
	if c.nodes[2].serve.State() != nil {
		t.Error("MEMORY: the state stays in memory")
	}
	if s := c.nodes[1].m.DataStatus(); !s.Commits || x.closed || c.nodes[0].m.conf.ID == ring {
		t.Errorf("MEMORY: the small voter: %+v; the client is closed: %t; the ring was %v", s, x.closed, ring)
	}
}

// New data does not begin beside a daemon that has not loaded its data, and that daemon does not vote.
func TestUnloadedDataStays(t *testing.T) {
	c := memoryCluster(t, 3, 4096, 4096, 4096)
	c.writer()(0, 1, true)
	c.restartWith(2, func(cfg *Config) { cfg.Memory, cfg.DataNeeds = 100<<20, 700<<20 })
	c.wantNoData(2, "needs 700 MiB of memory, and this daemon has 100 MiB")
	err := c.nodes[2].m.RecoverData(c.Now, "", &c.nodes[2].fx)
	if err == nil || !strings.Contains(err.Error(), "needs 700 MiB") {
		t.Errorf("recover: %v", err)
	}
	for _, i := range []int{1, 0} {
		c.restartWith(i, func(*Config) {})
		if s := c.nodes[0].m.DataStatus(); s.Commits || !strings.Contains(s.Text, "needs more memory") {
			t.Errorf("MEMORY: after daemon %d has lost its data: %+v", i, s)
		}
	}
}

// The log of an idle daemon shrinks after deletes, once. Small deletes are not worth a snapshot.
func TestShrink(t *testing.T) {
	c := memoryCluster(t, 1, 0)
	write, r := c.writer(), c.nodes[0].m.replica
	write(0, 24, true)
	for _, x := range []struct{ from, end, kept int }{{0, 3, 24}, {3, 12, 12}, {12, 24, 0}} {
		write(x.from, x.end, false)
		c.Pass(2 * shrinkTime)
		if s := r.Size(); (s.Snapshot+s.Entries)>>18 != x.kept {
			t.Errorf("SHRINK: after %d deletes: %+v, want %d values", x.end, s, x.kept)
		}
	}
	last := r.Snapshot()
	write(0, 1, false)
	c.Pass(time.Minute)
	if r.Snapshot() != last {
		t.Error("SHRINK: another snapshot")
	}
}

func TestMemoryPressure(t *testing.T) {
	c := memoryCluster(t, 1, 0)
	write := c.writer()
	n := c.nodes[0]
	press := func() *replica.Snapshot {
		n.m.HandleMemoryPressure(c.Now, &n.fx)
		c.after(0)
		c.Pass(time.Second)
		return n.m.replica.Snapshot()
	}
	write(0, 4, true)
	first := press()
	size := n.m.replica.Size()
	if first == nil || size.Entries > 1000 {
		t.Errorf("the daemon keeps %+v", size)
	}
	if press() != first {
		t.Error("the daemon takes a snapshot that frees nothing")
	}
}

// A daemon lets go of the log that it has started with.
func TestFirstLogIsFreed(t *testing.T) {
	c := memoryCluster(t, 1, 0)
	c.writer()(0, 1, true)
	memory, _, _ := c.nodes[0].m.replica.DurableState()
	first := weak.Make(memory)
	c.restartWith(0, func(cfg *Config) { cfg.DataDurableState, memory = memory, nil })
	runtime.GC()
	if bytes := c.nodes[0].m.DataUsage().Bytes; bytes == 0 || first.Value() != nil {
		t.Errorf("the data has %d bytes; the first log is in memory: %t", bytes, first.Value() != nil)
	}
}

// The history of etcd's keys takes memory too. While it has the deleted values, a snapshot would free nothing.
func TestHistoryCounts(t *testing.T) {
	c := memoryCluster(t, 1, 0)
	c.update(update.Port{Name: "other", URL: "http://other"}.Append(nil))
	c.update(update.AppendRegister(nil, 77))
	m := c.nodes[0].m
	o := update.Operation{Client: c.registration(77), Space: update.StoreSpace, Object: update.StoreMap}
	for _, put := range []bool{true, false} {
		for key := range 8 {
			o.Confirmed, o.Number = o.Number, o.Number+1
			if put {
				c.update(o.AppendPut(nil, fmt.Sprint(key), make([]byte, 256<<10)))
			} else {
				c.update(o.AppendDelete(nil, fmt.Sprint(key)))
			}
		}
	}
	c.Pass(2 * shrinkTime)
	if u := m.DataUsage(); u.Bytes > 1<<20 || u.Size() < 2<<20 || m.replica.Snapshot() != nil {
		t.Errorf("SHRINK: %+v, and a snapshot: %t", u, m.replica.Snapshot() != nil)
	}
}

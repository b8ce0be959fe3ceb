// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"runtime/debug"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/shares"
)

// An idle process collects no garbage for minutes. So the daemon returns memory to the system when the data has lost a
// quarter of its size, and at least freeBytes. It repeats that after freeTime, when the disk has let go of the log.
const (
	freeBytes = 4 << 20
	freeTime  = 2 * time.Second
)

// dataMemory adapts the memory of the process to the size of the replicated data.
type dataMemory struct {
	hasCalls bool // etcd's clients have called the daemon
	warned   bool // that the memory may be too small
	peak     int  // greatest size of the data since memory was returned
}

// follow takes the effects of package dataserver.
func (m *dataMemory) follow(c *core, out *dataserver.Effects) {
	m.warn(c, out.Usage)
	bytes := out.Usage.Size()
	m.peak = max(m.peak, bytes)
	logIsGone := out.Snapshot != nil || out.Usage.Limit == 0 // without a limit, there is no state either
	if logIsGone && c.cfg.Alone && m.peak-bytes >= max(freeBytes, m.peak/4) {
		m.peak = bytes
		go debug.FreeOSMemory()
		time.AfterFunc(freeTime, debug.FreeOSMemory)
	}
	if !c.cfg.ownMemory {
		return
	}
	if len(out.Calls) > 0 && !m.hasCalls {
		m.hasCalls = true
		go c.collector.FollowCollections(shares.Garbage.Of(c.cfg.Memory.Bytes), c.over)
	}
	c.collector.SetDataSize(bytes)
}

// warn logs once that the data, within their limit, and the history are larger than this daemon's default limit.
func (m *dataMemory) warn(c *core, u dataserver.Usage) {
	memory := c.cfg.Memory
	fits := int64(min(u.Bytes, u.Limit))+int64(u.History) <= shares.Data.Of(memory.Bytes)
	if m.warned || !shares.IsKnown(memory.Bytes) || fits {
		return
	}
	m.warned = true
	c.note(slog.LevelWarn, "the replicated data may need more memory than is available; "+
		"delete entries, compact etcd's history, lower DataLimit, or give the daemon more memory",
		slog.Int("bytes", u.Size()), slog.Int("limit", u.Limit),
		slog.Int64("memory", memory.Bytes), slog.String("reason", memory.By))
}

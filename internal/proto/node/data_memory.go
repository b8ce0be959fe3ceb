// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"math"
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/shares"
)

// The replicated data must fit into the memory of the daemon, or the system would kill the daemon, and end its groups.
// The default limit ensures that (data_limit.go). A daemon that meets larger data all the same continues without them.
// Its files stay as they are, and its replica neither votes nor lets new data begin.

// mostCounted keeps the sizes of the data within an int on a 32-bit system, with room for the updates under way.
const mostCounted = math.MaxInt / 8 * 7

// CanLoad reports whether a daemon with some memory can load a log. For a moment, it has the log and the state that
// the log makes.
func CanLoad(memory int64, s replica.Size) bool {
	snapshot, entries := int64(s.Snapshot), int64(s.Entries)
	return !shares.IsKnown(memory) || snapshot+entries+max(snapshot, entries) <= shares.Loading.Of(memory)
}

// canCopy is CanLoad for a copy. On a 32-bit system, the replica cannot tell the size of a very large snapshot.
func canCopy(memory int64, s replica.Size) bool {
	return s.Snapshot < replica.MaxSnapshotBytes && CanLoad(memory, s)
}

// MemoryFor returns the memory with which a daemon loads a log, and can work with the data.
func MemoryFor(s replica.Size) int64 { return shares.Data.Needs(int64(s.Snapshot) + int64(s.Entries)) }

// memoryState is a node's state about the memory for its data.
type memoryState struct {
	needs int64 // for the data that the daemon does not hold; zero: it holds them
	told  bool  // the daemon has logged that it lacks this memory
}

// checkMemory gives up data that do not fit.
func (m *Machine) checkMemory(now time.Duration, fx *Effects) {
	s := &m.data.memory
	if m.data.fault == dataserver.NoFault {
		s.needs = m.lacksMemory()
	}
	if s.needs == 0 || s.told {
		return
	}
	if m.data.fault == dataserver.NoFault {
		m.stopData(now, dataserver.FaultMemory, fx)
		m.dropReplica()
		m.data.usage = dataserver.Usage{}
		fx.Data = append(fx.Data, dataserver.Input{Kind: dataserver.InputStatus, Status: m.DataStatus()}) // it frees the state
	}
	s.told = true
	fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Text: m.faultText()})
}

// lacksMemory returns the memory that the data need if the daemon cannot hold them; else zero.
func (m *Machine) lacksMemory() int64 {
	memory := m.cfg.Memory
	bytes := int64(m.data.usage.Size())
	if bytes > mostCounted {
		return shares.Data.Needs(bytes)
	}
	if !shares.IsKnown(memory) {
		return 0
	}
	copying := m.replica.State() == replica.StateCopying && !m.replica.Download.Restarts()
	if copying && !canCopy(memory, m.replica.Download.Size()) {
		return MemoryFor(m.replica.Download.Size())
	}
	if bytes <= shares.Data.Of(memory)+data.ReserveBytes {
		return 0
	}
	// The data have outgrown the daemon when state and log leave no room for garbage. Small entries count more bytes
	// than they take, but a state is no larger than its log.
	s := m.replica.Size()
	if min(bytes, int64(s.Snapshot+s.Entries))+int64(s.Entries) <= shares.Outgrown.Of(memory) {
		return 0
	}
	if m.isVoter() && !m.cfg.DataDurable {
		return 0 // it may have the only copy
	}
	return MemoryFor(s)
}

func (m *Machine) isVoter() bool {
	return slices.ContainsFunc(m.replica.VoterList().Voters, func(v replica.Voter) bool { return v.Name == m.cfg.Me.Name })
}

// maybeStartWithoutData drops the replica if the owner has not loaded the data.
func (m *Machine) maybeStartWithoutData() {
	if m.cfg.DataNeeds != 0 {
		m.data.memory.needs, m.data.fault = m.cfg.DataNeeds, dataserver.FaultMemory
		m.dropReplica()
	}
}

// remains returns the memory of a replica that has dropped its data. The data may still be on disk, so new data must
// not begin.
func (m *Machine) remains() *replica.DurableState {
	staysOnDisk := m.replica.Snapshot().IsFreed() && m.data.fault != dataserver.FaultDiffers
	if m.data.fault != dataserver.FaultMemory && !staysOnDisk {
		return nil
	}
	return &replica.DurableState{Health: replica.Damaged}
}

// faultText says why the daemon continues without its data, and what to do.
func (m *Machine) faultText() string {
	if m.data.fault != dataserver.FaultMemory {
		return m.data.fault.String()
	}
	return fmt.Sprintf("the replicated data needs %d MiB of memory, and this daemon has %d MiB. "+
		"It serves groups, and leaves its files as they are. Restart it with more memory",
		(m.data.memory.needs+1<<20-1)>>20, m.cfg.Memory>>20)
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"math"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// raftMember is a member of a cluster of hashicorp/raft with its TCP transport. It keeps a copy of all values.
type raftMember struct {
	raft      *raft.Raft
	log       signalingLog
	forwarder *forwarder // nil if only the leader takes calls
	window    window

	mu      sync.RWMutex
	values  map[string][]byte
	applied atomic.Uint64 // index of the last entry in the copy
}

func newRaftMember() *raftMember {
	return &raftMember{values: map[string][]byte{}}
}

// openRaftKind starts member me of a system of the kinds in rafts. A timeout of zero means the library's defaults.
func openRaftKind(kind, dir string, me int, addresses []string, timeout time.Duration) (store, error) {
	tuning := raftTuning{timeout: timeout}
	if kind == pipelineName {
		tuning.depth = pipelineDepth
	}
	m, err := openRaft(dir, me, addresses, tuning)
	if err != nil || kind == raftName {
		return m, err
	}
	g := newGatherMember(m, max(1, tuning.depth))
	if kind != gatherName {
		l, err := net.Listen("tcp", forwardAddress(addresses[me]))
		if err != nil {
			return nil, err
		}
		g.startForwarding(l, len(addresses))
	}
	return g, nil
}

// raftTuning has the settings in which the systems differ. Zero means the library's default.
type raftTuning struct {
	timeout time.Duration // for heartbeats, elections and the leader's contact with a quorum
	depth   int           // messages in flight to each follower
}

// openRaft starts member me. Without a directory the log is in memory.
func openRaft(dir string, me int, addresses []string, tuning raftTuning) (*raftMember, error) {
	c := raft.DefaultConfig()
	c.LocalID, c.LogLevel, c.NoLegacyTelemetry = raft.ServerID(strconv.Itoa(me)), "ERROR", true
	// Many updates share a message to the followers, and a write to the disk.
	c.BatchApplyCh, c.MaxAppendEntries = true, raftBatch
	c.SnapshotThreshold, c.TrailingLogs = math.MaxUint64, 2*raftBatch // only compact takes snapshots
	if tuning.timeout > 0 {
		c.HeartbeatTimeout = tuning.timeout
		c.ElectionTimeout = tuning.timeout
		c.LeaderLeaseTimeout = tuning.timeout
	}
	network := &raft.NetworkTransportConfig{MaxPool: len(addresses), MaxRPCsInFlight: tuning.depth, Timeout: patience}
	transport, err := raft.NewTCPTransportWithConfig(addresses[me], nil, network)
	if err != nil {
		return nil, err
	}
	memory := raft.NewInmemStore()
	logs, stable := raft.LogStore(memory), raft.StableStore(memory)
	if dir != "" {
		disk, err := wal.Open(dir) // HashiCorp's fastest
		if err != nil {
			return nil, err
		}
		stable = disk
		if logs, err = raft.NewLogCache(4*raftBatch, disk); err != nil {
			return nil, err
		}
	}
	m := newRaftMember()
	m.log = signalingLog{logs, make(chan struct{}, 1)}
	m.raft, err = raft.NewRaft(c, m, m.log, stable, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		return nil, err
	}
	if me == 0 {
		var all raft.Configuration
		for i, a := range addresses {
			all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(strconv.Itoa(i)), Address: raft.ServerAddress(a)})
		}
		err = m.raft.BootstrapCluster(all).Error()
	}
	return m, err
}

const (
	// raftBatch is how many updates a message to a follower has at most.
	raftBatch = 512
	// pipelineDepth is enough that no request at the fixed rate waits for an earlier one, at a round trip of 20 ms.
	pipelineDepth = 32
	// patience bounds a call of the library.
	patience = 10 * time.Second
)

// propose returns when the leader has applied a proposal.
func (m *raftMember) propose(proposal []byte) error {
	if m.forwarder != nil && m.raft.State() != raft.Leader {
		_, err := m.forwarder.updates.ask(m.raft, request{proposal: proposal})
		return err
	}
	return m.raft.Apply(proposal, patience).Error()
}

func (m *raftMember) put(_ context.Context, keys []string, value string) error {
	return m.propose(encode(keys, value))
}

func (m *raftMember) putAsync(_ context.Context, key, value string) error {
	return m.window.add(m.raft.Apply(encode([]string{key}, value), patience))
}

func (m *raftMember) flush(context.Context) error { return m.window.flush() }

// window has the updates that one caller has under way. It holds as many as a space of Evensong does.
type window struct {
	futures [4096]raft.Future
	oldest  int
}

// add waits for the oldest update if the window is full.
func (w *window) add(f raft.Future) error {
	f, w.futures[w.oldest] = w.futures[w.oldest], f
	w.oldest = (w.oldest + 1) % len(w.futures)
	if f == nil {
		return nil
	}
	return f.Error()
}

func (w *window) flush() (err error) {
	for range w.futures {
		err = cmp.Or(err, w.add(nil))
	}
	return err
}

// encode is a proposal: for each key its length, the key and the value.
func encode(keys []string, value string) []byte {
	return appendPuts(make([]byte, 0, len(keys)*(1+len(keys[0])+valueBytes)), keys, value)
}

func appendPuts(b []byte, keys []string, value string) []byte {
	for _, k := range keys {
		b = append(append(append(b, byte(len(k))), k...), value...)
	}
	return b
}

// Apply implements [raft.FSM].
func (m *raftMember) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements [raft.BatchingFSM].
func (m *raftMember) ApplyBatch(logs []*raft.Log) []any {
	for _, l := range logs {
		m.mu.Lock()
		m.applyEntry(l)
		m.mu.Unlock()
	}
	return make([]any, len(logs))
}

// applyEntry applies the puts of an entry, unless a forwarder has done that. The caller holds the lock.
func (m *raftMember) applyEntry(l *raft.Log) {
	if l.Index <= m.applied.Load() {
		return
	}
	for b := l.Data; l.Type == raft.LogCommand && len(b) > 0; {
		n := 1 + int(b[0])
		m.values[string(b[1:n])] = b[n : n+valueBytes]
		b = b[n+valueBytes:]
	}
	m.applied.Store(l.Index)
}

// confirm returns when the copy has all updates that ended before the call. If only the leader takes calls, it asks the
// other members whether this one still leads, as the documentation of VerifyLeader recommends.
func (m *raftMember) confirm() error {
	if m.forwarder != nil {
		return m.forwarder.awaitReadIndex(false)
	}
	return m.raft.VerifyLeader().Error()
}

func (m *raftMember) get(ctx context.Context, key string) (int, error) {
	err := m.confirm()
	if err != nil {
		return 0, err
	}
	return m.peek(ctx, key)
}

func (m *raftMember) withClocks() store { return unconfirmed{m, m, m.askLeaseHolder} }

// askLeaseHolder is like confirm at a follower, but the leader answers without asking a quorum.
func (m *raftMember) askLeaseHolder() error {
	if m.forwarder == nil {
		return raft.ErrNotLeader
	}
	return m.forwarder.awaitReadIndex(true)
}

// unconfirmed is a leader that reads its copy without asking, as a lease would allow. The library has no lease, so
// this leader neither renews one nor reads a clock.
type unconfirmed struct {
	store
	member    *raftMember
	askLeader func() error // brings a follower's copy up to date
}

func (u unconfirmed) get(ctx context.Context, key string) (int, error) {
	if !u.member.leads(ctx) {
		err := u.askLeader()
		if err != nil {
			return 0, err
		}
	}
	return u.member.peek(ctx, key)
}

func (m *raftMember) peek(_ context.Context, key string) (int, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.values[key]), nil
}

func (m *raftMember) leads(context.Context) bool { return m.raft.State() == raft.Leader }

// compact drops old entries of the log, which would otherwise fill the memory.
func (m *raftMember) compact() error { return m.raft.Snapshot().Error() }

// Snapshot implements [raft.FSM].
func (m *raftMember) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return raftSnapshot(maps.Clone(m.values)), nil
}

// Restore implements [raft.FSM].
func (m *raftMember) Restore(r io.ReadCloser) error {
	defer r.Close()
	values := map[string][]byte{}
	err := json.NewDecoder(r).Decode(&values)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.values = values
	return err
}

type raftSnapshot map[string][]byte

// Persist implements [raft.FSMSnapshot].
func (s raftSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

// Release implements [raft.FSMSnapshot].
func (raftSnapshot) Release() {}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/binary"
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
	machine *machine       // not in snapshots: no member restores one while it is measured
	applied atomic.Uint64  // index of the last entry in the copy
	early   map[uint64]any // responses of the entries that a forwarder has applied before the library
}

func newRaftMember() *raftMember {
	return &raftMember{values: map[string][]byte{}, machine: newMachine(), early: map[uint64]any{}}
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

// propose returns the results of a proposal with so many operations, when the leader has applied it.
func (m *raftMember) propose(proposal []byte, operations int) ([]int, error) {
	if m.forwarder != nil && m.raft.State() != raft.Leader {
		return m.forwarder.updates.ask(m.raft, request{operations: operations, proposal: proposal})
	}
	f := m.raft.Apply(proposal, patience)
	err := f.Error()
	if err != nil {
		return nil, err
	}
	list, _ := f.Response().([]int) // nil without operations
	return list, nil
}

func (m *raftMember) put(_ context.Context, keys []string, value string) error {
	_, err := m.propose(encode(keys, value), 0)
	return err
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

func (m *raftMember) do(_ context.Context, op operation) (int, error) {
	return proposeOperation(op, m.propose)
}

func proposeOperation(op operation, propose func([]byte, int) ([]int, error)) (int, error) {
	b, err := encodeOperation(op)
	if err != nil {
		return 0, err
	}
	list, err := propose(b, 1)
	if err != nil {
		return 0, err
	}
	return list[0], nil
}

// encodeOperation is a proposal for the state machine: a zero, the length in two bytes, and JSON.
func encodeOperation(op operation) ([]byte, error) {
	text, err := json.Marshal(op)
	return append(binary.BigEndian.AppendUint16(make([]byte, 1, 3+len(text)), uint16(len(text))), text...), err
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
	responses := make([]any, len(logs))
	for i, l := range logs {
		m.mu.Lock()
		responses[i] = m.applyEntry(l)
		m.mu.Unlock()
	}
	return responses
}

// applyEntry applies an entry unless the copy has it, and returns its response. The caller holds the lock.
func (m *raftMember) applyEntry(l *raft.Log) any {
	if l.Index <= m.applied.Load() {
		response := m.early[l.Index]
		delete(m.early, l.Index)
		return response
	}
	defer m.applied.Store(l.Index)
	if l.Type != raft.LogCommand {
		return nil
	}
	return m.apply(l.Data)
}

// apply applies proposals that follow each other. It returns the results of operations as []int, or nil.
func (m *raftMember) apply(b []byte) any {
	var results []int
	for len(b) > 0 {
		if b[0] == 0 {
			var op operation
			n := 3 + int(binary.BigEndian.Uint16(b[1:]))
			_ = json.Unmarshal(b[3:n], &op) // the caller checks the result
			results, b = append(results, m.machine.apply(op)), b[n:]
			continue
		}
		b = applyPut(m.values, b)
	}
	if results == nil {
		return nil
	}
	return results
}

// applyPut applies the first put of a proposal, and returns the rest.
func applyPut(values map[string][]byte, b []byte) []byte {
	n := 1 + int(b[0])
	values[string(b[1:n])] = b[n : n+valueBytes]
	return b[n+valueBytes:]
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

// SPDX-License-Identifier: Apache-2.0

//go:build bars

package disk

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"math"
	"os"
	"runtime"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"evensong/examples/sqlite/store"
	"evensong/replicated"
)

// A raftMember has the settings of bench/consensus. It takes no snapshot, and does not detect repeated writes.
type raftMember struct {
	raft    *raft.Raft
	store   *store.Store
	waiting chan *request // nil: each write has an entry of its own
}

// A request waits for the entry that concurrent callers share.
type request struct {
	op      store.Statement
	outcome store.Outcome
	done    chan error
}

func openRaft(s *store.Store, me int, addresses []string, gathers bool) (replica, error) {
	c := raft.DefaultConfig()
	c.LocalID, c.LogLevel = raft.ServerID(names[me]), "ERROR"
	c.NoLegacyTelemetry, c.BatchApplyCh = true, true
	c.MaxAppendEntries, c.SnapshotThreshold = 512, math.MaxUint64
	c.LeaderLeaseTimeout = c.HeartbeatTimeout
	if me != 0 { // the first member stays the leader, also on a busy machine
		c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour
	}
	transport, err := raft.NewTCPTransport(addresses[me], nil, len(addresses), patience, os.Stderr)
	if err != nil {
		return nil, err
	}
	disk, err := wal.Open(".")
	if err != nil {
		return nil, err
	}
	logs, err := raft.NewLogCache(2048, disk)
	if err != nil {
		return nil, err
	}
	m := &raftMember{store: s}
	m.raft, err = raft.NewRaft(c, m, logs, disk, raft.NewDiscardSnapshotStore(), transport)
	if err != nil || me != 0 {
		return m, err
	}
	var all raft.Configuration
	for i, a := range addresses {
		all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(names[i]), Address: raft.ServerAddress(a)})
	}
	err = m.raft.BootstrapCluster(all).Error()
	if err != nil {
		return nil, err
	}
	<-m.raft.LeaderCh()
	if gathers {
		m.waiting = make(chan *request, 1024)
		go m.gather()
	}
	return m, nil
}

func (m *raftMember) Latest(context.Context) error { return m.raft.VerifyLeader().Error() }

func (m *raftMember) Do(_ context.Context, op store.Statement) (store.Outcome, error) {
	r := &request{op: op, done: make(chan error, 1)}
	if m.waiting == nil {
		m.propose([]*request{r})
	} else {
		m.waiting <- r
	}
	err := <-r.done
	return r.outcome, err
}

// gather keeps one entry in flight, which makes the largest batches.
func (m *raftMember) gather() {
	for first := range m.waiting {
		runtime.Gosched() // callers that are ready to run join the batch
		batch := []*request{first}
		for range len(m.waiting) {
			batch = append(batch, <-m.waiting)
		}
		m.propose(batch)
	}
}

func (m *raftMember) propose(batch []*request) {
	ops := make([]store.Statement, len(batch))
	for i, r := range batch {
		ops[i] = r.op
	}
	entry, _ := json.Marshal(ops) // they have only strings and numbers
	future := m.raft.Apply(entry, patience)
	err := future.Error()
	for i, r := range batch {
		if err == nil {
			r.outcome = future.Response().([]store.Outcome)[i]
		}
		r.done <- err
	}
}

// ApplyBatch implements [raft.BatchingFSM]. All entries share a transaction.
func (m *raftMember) ApplyBatch(entries []*raft.Log) []any {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	responses := make([]any, len(entries))
	for i, e := range entries {
		var ops []store.Statement
		if e.Type == raft.LogCommand {
			check(json.Unmarshal(e.Data, &ops))
		}
		outcomes := make([]store.Outcome, len(ops))
		for j, op := range ops {
			var err error
			outcomes[j], err = m.store.Apply(replicated.Moment{}, op)
			check(err)
		}
		responses[i] = outcomes
	}
	check(m.store.Commit(strconv.FormatUint(entries[len(entries)-1].Index, 10)))
	return responses
}

func (m *raftMember) Apply(e *raft.Log) any               { return m.ApplyBatch([]*raft.Log{e})[0] }
func (m *raftMember) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (m *raftMember) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

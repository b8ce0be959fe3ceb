// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"evensong/daemon"
	"evensong/internal/server/setup"
	"evensong/internal/shared/jitter"
	"evensong/internal/sim/rig"
	"evensong/replicated"
)

const (
	// logBytes holds about 8 operations, so the stores soon have the only copy of each.
	logBytes = 16 << 10
	// writePause is the longest time between two writes of a member, and callTime limits a write.
	writePause, callTime = 2 * time.Second, 8 * time.Second
)

// An entry is an operation, which appends its ID to the list in each store.
type entry struct {
	ID      int
	Padding string
}

var padding = strings.Repeat("x", 2000)

type database = replicated.DiskObject[entry, int]

// A member is a host whose program embeds a daemon, and has a store. Only the operator changes it.
type member struct {
	*rig.Host
	name   string
	store  *Store[[]int] // the mutex of the scenario guards the pointer
	isAway bool          // the host is being repaired
	run    *memberRun    // nil: the program does not run
}

// A memberRun is a process of a member. It follows the examples of the manual.
type memberRun struct {
	*daemon.Daemon
	stop, kill context.CancelFunc
	done       chan struct{}
	db         atomic.Pointer[database]
	writes     atomic.Int64 // that have succeeded
	isRefused  atomic.Bool  // the store
}

type listStore struct{ *Handle[[]int] }

// Apply implements [replicated.DiskMachine].
func (s listStore) Apply(_ replicated.Moment, e entry) (int, error) {
	ids, err := s.Change(func(ids *[]int) { *ids = append((*ids)[:len(*ids):len(*ids)], e.ID) })
	return len(ids), err
}

// launch starts the program of a member.
func (o *operator) launch(h *rig.Host) {
	m := o.memberAt(h)
	if m.isAway {
		return
	}
	o.end(m, true)
	config := daemon.Config{
		Cluster: "test", Name: m.name, Bind: h.Addr, StateDir: filepath.Join(o.Dir(h), "daemon"), Logger: o.Rig.Logger(m.name),
	}
	for _, other := range o.members {
		config.Peers, config.Voters = append(config.Peers, other.Addr), append(config.Voters, other.name)
	}
	if o.TCP {
		config.Transport = "tcp"
	}
	d, err := daemon.Start(setup.WithEdit(context.Background(), h.Attach), config)
	o.Require(err == nil, "DAEMONS", "start %s: %v", m.name, err)
	r := &memberRun{Daemon: d, done: make(chan struct{})}
	alive, kill := context.WithCancel(context.Background())
	running, stop := context.WithCancel(alive)
	r.stop, r.kill, m.run = stop, kill, r
	store, name := listStore{m.store.Open(alive)}, m.name
	dir, rnd := o.Dir(h), rand.New(rand.NewPCG(o.Rand.Uint64(), 0))
	store.Replacing = func(old, next Content[[]int]) {
		o.ledger.judgeTransfer(name, dir, store.Store, old.State, next.State)
	}
	o.Go(func(context.Context) { o.write(running, r, rnd) })
	o.Go(func(context.Context) {
		defer close(r.done)
		for running.Err() == nil {
			err := r.serve(running, store, dir, o.copies)
			o.Note("the database of %s is closed: %v", name, err)
			r.isRefused.Store(errors.Is(err, replicated.ErrRefused))
			jitter.Sleep(running, 2*time.Second)
		}
	})
}

// serve opens the database, and returns when its copy has stopped.
func (r *memberRun) serve(ctx context.Context, store listStore, dir string, copies int) error {
	s, err := r.Open(ctx, "shop")
	if err != nil {
		return err
	}
	defer s.Close()
	config, err := r.DiskConfig("db", dir)
	if err != nil {
		return err
	}
	config.LogBytes, config.Copies = logBytes, copies
	db, err := replicated.OpenDiskMachine(ctx, s, "db", store, config)
	if err != nil {
		return err
	}
	r.db.Store(db)
	select {
	case <-db.Done():
		return db.Err()
	case <-ctx.Done():
		return db.Close()
	}
}

// write is the workload of a member.
func (o *operator) write(ctx context.Context, r *memberRun, rnd *rand.Rand) {
	for jitter.Sleep(ctx, time.Duration(rnd.Int64N(int64(writePause)))) {
		db := r.db.Load()
		if db == nil || o.isQuiet.Load() {
			continue
		}
		call, cancel := context.WithTimeout(ctx, callTime)
		id := o.ledger.begin()
		if _, err := db.Do(call, entry{id, padding}); err == nil {
			o.ledger.acknowledge(id)
			r.writes.Add(1)
		}
		cancel()
	}
}

// end ends the program of a member with its daemon.
func (o *operator) end(m *member, isKill bool) {
	r := m.run
	if r == nil {
		return
	}
	m.run = nil
	defer r.kill()
	if isKill {
		m.Crash()
		r.kill()
	}
	m.Resume()
	r.stop()
	<-r.done
	if err := r.Close(); err != nil {
		o.Note("%s stops with %v", m.name, err)
	}
}

// kill is [Workload.KillPrograms].
func (o *operator) kill(h *rig.Host, losesPower bool) {
	m := o.memberAt(h)
	if losesPower {
		m.CutPower()
	}
	o.end(m, true)
	if losesPower {
		o.ledger.swap(m, m.store.AfterPowerFailure(), "")
	}
}

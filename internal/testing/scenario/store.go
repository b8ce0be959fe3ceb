// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"evensong/internal/shared/jitter"
)

// A Store keeps a state of the type S for a state machine on disk, and outlasts its program. A feature embeds a [Handle]
// of it, and adds Apply. The zero value is an empty store.
type Store[S any] struct {
	mu                sync.Mutex
	committed, synced Content[S]
	times             Times
}

// Content is one commit of a store.
type Content[S any] struct {
	Mark  string
	State S // Apply must not change memory that an earlier state refers to
}

// Times are the durations of the calls of a store.
type Times struct{ Apply, Commit, Sync, Copy time.Duration }

// Committed returns the last commit.
func (s *Store[S]) Committed() Content[S] {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committed
}

// SetTimes changes the durations of the calls that begin later.
func (s *Store[S]) SetTimes(times Times) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.times = times
}

// AfterPowerFailure returns a store with the commits up to the last Sync.
func (s *Store[S]) AfterPowerFailure() *Store[S] {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Store[S]{committed: s.synced, synced: s.synced, times: s.times}
}

// A Handle is a store that a program has opened. It has the methods of replicated.DiskMachine, except for Apply.
type Handle[S any] struct {
	*Store[S]
	// Replacing is called before Restore replaces the content, unless it is nil.
	Replacing func(old, next Content[S])

	alive context.Context
	open  S
}

// Open opens the store for one run of a program. All calls fail when alive ends, as they do in a killed process.
func (s *Store[S]) Open(alive context.Context) *Handle[S] { return &Handle[S]{Store: s, alive: alive} }

// spend waits for the duration of a call, and then performs its change with the mutex.
func (h *Handle[S]) spend(duration *time.Duration, change func()) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if d := *duration; d > 0 {
		h.mu.Unlock()
		jitter.Sleep(h.alive, d)
		h.mu.Lock()
	}
	if h.alive.Err() == nil {
		change()
	}
	return h.alive.Err()
}

// Change changes the state of the open transaction, for Apply. It returns the result.
func (h *Handle[S]) Change(change func(*S)) (S, error) {
	err := h.spend(&h.times.Apply, func() { change(&h.open) })
	return h.open, err
}

// Resume implements replicated.DiskMachine.
func (h *Handle[S]) Resume() (mark string, err error) {
	last := h.Committed()
	h.open = last.State
	return last.Mark, h.alive.Err()
}

// Commit implements replicated.DiskMachine.
func (h *Handle[S]) Commit(mark string) error {
	return h.spend(&h.times.Commit, func() { h.committed = Content[S]{mark, h.open} })
}

// Sync implements replicated.DiskMachine. It covers only the commits from before its call.
func (h *Handle[S]) Sync() error {
	last := h.Committed()
	return h.spend(&h.times.Sync, func() { h.synced = last })
}

// Freeze implements replicated.DiskMachine.
func (h *Handle[S]) Freeze() func(io.Writer) error {
	last := h.Committed()
	return func(w io.Writer) error {
		if err := h.spend(&h.times.Copy, func() {}); err != nil {
			return err
		}
		return json.NewEncoder(w).Encode(last)
	}
}

// Restore implements replicated.DiskMachine. It does not sync.
func (h *Handle[S]) Restore(r io.Reader) error {
	var next Content[S]
	text, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(text, &next)
	}
	if err != nil {
		return err
	}
	if h.Replacing != nil && h.alive.Err() == nil {
		h.Replacing(h.Committed(), next)
	}
	return h.spend(&h.times.Commit, func() { h.committed, h.open = next, next.State })
}

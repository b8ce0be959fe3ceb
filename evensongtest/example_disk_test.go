// SPDX-License-Identifier: Apache-2.0

package evensongtest_test

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"evensong/evensongtest"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// A tally counts words. It is a [replicated.DiskMachine] that keeps its state in memory, and in one file.
type tally struct {
	path string
	open map[string]int // the counts in the open transaction; nil: there is none

	mu        sync.Mutex
	committed tallyState // its map never changes, so readers and snapshots can share it
}

type tallyState struct {
	Mark   string
	Counts map[string]int
}

func openTally(dir string) (*tally, error) {
	s := &tally{path: filepath.Join(dir, "tally.json"), committed: tallyState{Counts: map[string]int{}}}
	text, err := os.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	return s, json.Unmarshal(text, &s.committed)
}

func (s *tally) state() tallyState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committed
}

func (s *tally) Resume() (string, error) {
	s.open = nil
	return s.state().Mark, nil
}

func (s *tally) Apply(_ replicated.Moment, word string) (int, error) {
	if s.open == nil {
		s.open = maps.Clone(s.state().Counts)
	}
	s.open[word]++
	return s.open[word], nil
}

func (s *tally) Commit(mark string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committed.Mark = mark
	if s.open != nil {
		s.committed.Counts, s.open = s.open, nil
	}
	return nil
}

func (s *tally) Sync() error {
	f, err := os.Create(s.path + ".next")
	if err != nil {
		return err
	}
	err = errors.Join(json.NewEncoder(f).Encode(s.state()), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), s.path) // a real store also syncs the directory
}

func (s *tally) Freeze() func(io.Writer) error {
	state := s.state()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(state) }
}

func (s *tally) Restore(r io.Reader) error {
	var state tallyState
	text, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(text, &state)
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.committed = state
	return nil
}

// The store keeps the rules of a DiskMachine.
func TestTally(t *testing.T) {
	testlong.Test(t, "a long simulation")
	evensongtest.CheckDiskMachine(t, evensongtest.DiskStore[*tally]{
		Open: openTally,
		Read: func(s *tally) (any, error) { return s.state().Counts, nil },
	}, "pear", "apple", "fig", "apple", "kiwi")
}

// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// A storeFlaw is the one rule that a flawedStore breaks.
type storeFlaw string

type wordState struct {
	Mark   string
	Counts map[string]int
	Serial int // counts the operations; Read does not show it
}

func (s wordState) clone() wordState {
	s.Counts = maps.Clone(s.Counts)
	return s
}

// A flawedStore counts words in a file. It refuses the empty word.
type flawedStore struct {
	flaw    storeFlaw
	path    string
	ended   <-chan struct{} // releases calls that hang
	outside *int            // shared by all stores

	mu              sync.Mutex
	open, committed wordState
	isFull          bool
	isFrozen        bool
	letters         int // effects outside of the state
}

func (s *flawedStore) load() {
	s.committed.Counts = map[string]int{}
	text, err := os.ReadFile(s.path)
	if err == nil {
		_ = json.Unmarshal(text, &s.committed)
	}
	switch {
	case s.flaw == "migration at startup" && err == nil:
		s.committed.Counts["migrated"]++
	case s.flaw == "Open forgets a part":
		s.committed.Serial = 0
	case s.flaw == "new store has a mark" && err != nil:
		s.committed.Mark = replicated.Unmarked
	case s.flaw == "new store has a random ID" && err != nil:
		s.committed.Counts["id"] = rand.Int()
	}
	s.open = s.committed.clone()
}

func (s *flawedStore) save(state wordState) error {
	if s.isFull && s.flaw != "Sync hides a full disk" {
		return syscall.ENOSPC
	}
	if s.isFull {
		return nil
	}
	text, _ := json.Marshal(state)
	return os.WriteFile(s.path, text, 0o600)
}

func (s *flawedStore) Close() error {
	if s.isFull {
		return syscall.ENOSPC
	}
	return nil
}

func (s *flawedStore) read() (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.committed.Counts == nil:
		return nil, errors.New("the database is closed")
	case s.flaw == "Read is blind":
		return struct{ counts map[string]int }{s.committed.Counts}, nil
	case s.flaw == "Read is unsorted":
		return slices.Collect(maps.Keys(s.committed.Counts)), nil
	}
	return maps.Clone(s.committed.Counts), nil
}

func (s *flawedStore) Resume() (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch s.flaw {
	case "Resume keeps the transaction":
	case "Resume keeps a cache":
		s.open.Counts = maps.Clone(s.committed.Counts)
	default:
		s.open = s.committed.clone()
	}
	if s.committed.Mark == "" && s.committed.Counts["old"] > 0 && s.flaw != "unmarked data looks empty" {
		return replicated.Unmarked, nil
	}
	return s.committed.Mark, nil
}

type wordOperation struct {
	Word string
	Due  time.Time
}

func (s *flawedStore) Apply(_ replicated.Moment, op wordOperation) (string, error) {
	s.awaitThaw("a snapshot blocks Apply")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.letters++
	if op.Word == "" {
		return s.refuse()
	}
	s.open.Serial++
	s.open.Counts[op.Word]++
	result := fmt.Sprint(s.open.Counts[op.Word], s.open.Serial)
	switch s.flaw {
	case "order of a map":
		result = fmt.Sprint(slices.Collect(maps.Keys(s.open.Counts)))
	case "random data":
		s.open.Counts["dice"] = rand.IntN(2)
	case "shared variable":
		*s.outside++
		result = fmt.Sprint(*s.outside)
	case "clock":
		s.open.Counts["year"] = time.Now().Year()
	case "time zone":
		result = op.Due.AddDate(0, 6, 0).UTC().String()
	case "Apply reads only commits":
		result = fmt.Sprint(s.committed.Counts[op.Word])
	case "outside effect in the result":
		result = fmt.Sprint(s.letters)
	case "data before the mark":
		return result, s.save(s.open)
	case "full disk as a result":
		if s.isFull {
			result = "refused"
		}
	}
	return result, nil
}

func (s *flawedStore) refuse() (string, error) {
	switch s.flaw {
	case "refusal as an error":
		return "", errors.New("constraint violated")
	case "panic":
		panic("no word")
	case "refusal undoes the batch":
		s.open = s.committed.clone()
	}
	return "refused", nil
}

// awaitThaw hangs if the store has a flaw, and is frozen.
func (s *flawedStore) awaitThaw(flaw storeFlaw) {
	s.mu.Lock()
	hangs := s.flaw == flaw && s.isFrozen
	s.mu.Unlock()
	if hangs {
		<-s.ended
	}
}

func (s *flawedStore) Commit(mark string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flaw == "Commit needs an Apply" && s.committed.Mark == markOf(wordCount) {
		return nil
	}
	s.open.Mark = mark
	before := s.committed
	s.committed = s.open.clone()
	switch s.flaw {
	case "mark before the data":
		before.Mark = mark
		return s.save(before)
	case "data before the mark", "none, with durable commits":
		return s.save(s.committed)
	}
	return nil
}

func (s *flawedStore) Sync() error {
	s.awaitThaw("a snapshot blocks Sync")
	s.mu.Lock()
	defer s.mu.Unlock()
	switch s.flaw {
	case "Sync does nothing":
		return nil
	case "Sync stores the transaction":
		return s.save(s.open)
	case "Sync skips a Restore":
		if s.letters < 0 {
			return nil
		}
	}
	return s.save(s.committed)
}

func (s *flawedStore) Freeze() func(io.Writer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.committed.clone()
	s.isFrozen = true
	return func(w io.Writer) error {
		s.mu.Lock()
		switch s.flaw {
		case "Freeze is late":
			state = s.committed.clone()
		case "snapshot lacks the mark":
			state.Mark = ""
		case "snapshot lacks a part":
			state.Serial = 0
		}
		s.mu.Unlock()
		err := json.NewEncoder(w).Encode(state)
		if err != nil && s.flaw == "failed snapshot hangs" {
			<-s.ended
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.isFrozen = false
		return err
	}
}

// beforeRestore has the flaws of a Restore that has not read the snapshot yet.
func (s *flawedStore) beforeRestore() (old wordState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old = s.committed
	switch s.flaw {
	case "Restore clears first":
		s.committed = wordState{Counts: map[string]int{}}
	case "Restore removes the file first":
		_ = os.Remove(s.path)
	case "Restore closes the database":
		s.committed.Counts = nil
	}
	return old
}

func (s *flawedStore) Restore(r io.Reader) (err error) {
	old := s.beforeRestore()
	var state wordState
	if s.flaw == "Restore merges" {
		state = old.clone()
	}
	if s.flaw == "Restore stops before the end" {
		err = json.NewDecoder(r).Decode(&state)
	} else {
		var text []byte
		text, err = io.ReadAll(r)
		if err == nil {
			err = json.Unmarshal(text, &state)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.committed, s.open = state, state.clone()
		if s.flaw == "Sync skips a Restore" {
			s.letters = -wordCount
		}
	case s.flaw == "Restore hides an error":
		return nil
	case s.flaw == "Restore closes the database":
		s.committed = old
	}
	return err
}

const wordCount = 9

// checkFlawed returns the verdict of CheckDiskMachine on a store.
func checkFlawed(t *testing.T, flaw storeFlaw, count int) (err error) {
	var operations []wordOperation
	due := time.Date(2030, 1, 1, 0, 0, 0, 0, time.FixedZone("", 3600))
	for _, word := range [wordCount]string{"pear", "apple", "", "fig", "apple", "apple", "kiwi", "", "fig"} {
		operations = append(operations, wordOperation{word, due})
	}
	synctest.Test(t, func(t *testing.T) {
		outside := 0
		err = checkDiskMachine(t.TempDir(), DiskStore[*flawedStore]{
			Open: func(dir string) (*flawedStore, error) {
				s := &flawedStore{flaw: flaw, path: filepath.Join(dir, "db"), outside: &outside}
				s.ended = t.Context().Done()
				s.load()
				return s, nil
			},
			Read: (*flawedStore).read,
			CreateUnmarked: func(dir string) error {
				return os.WriteFile(filepath.Join(dir, "db"), []byte(`{"Counts": {"old": 1}}`), 0o600)
			},
			FillDisk: func(s *flawedStore) error {
				s.isFull = flaw != "FillDisk does nothing"
				return nil
			},
		}, operations[:count])
	})
	return err
}

func TestCheckDiskMachineAcceptsHealthyStores(t *testing.T) {
	for _, flaw := range []storeFlaw{"none", "none, with durable commits"} {
		for _, count := range []int{1, wordCount} {
			err := checkFlawed(t, flaw, count)
			if err != nil {
				t.Errorf("%s, %d operations: %v", flaw, count, err)
			}
		}
	}
	err := checkFlawed(t, "none", 0)
	if !errors.Is(err, errNoOperation) {
		t.Errorf("no operations: %v", err)
	}
}

func TestCheckDiskMachineFindsFlaws(t *testing.T) {
	causes := map[storeFlaw]string{
		"refusal as an error":            "as a result",
		"panic":                          "no word",
		"Read is blind":                  "exported fields",
		"Read is unsorted":               "Sort its lists",
		"new store has a mark":           "not an empty one",
		"new store has a random ID":      "Open must not store",
		"order of a map":                 "order of a map",
		"random data":                    "random numbers",
		"shared variable":                "variable outside",
		"clock":                          "depends on the clock",
		"Apply reads only commits":       "earlier ones of its transaction",
		"refusal undoes the batch":       "OR ROLLBACK",
		"Resume keeps the transaction":   "Resume must drop",
		"Resume keeps a cache":           "Resume must drop",
		"outside effect in the result":   "Effects outside",
		"Commit needs an Apply":          "no Apply",
		"data before the mark":           "one transaction",
		"mark before the data":           "one transaction",
		"migration at startup":           "Open",
		"Open forgets a part":            "Open does not load",
		"Sync does nothing":              "Sync must store",
		"Sync stores the transaction":    "no later change",
		"Sync skips a Restore":           "Commit or Restore",
		"snapshot lacks the mark":        "lacks the mark",
		"snapshot lacks a part":          "part of the state",
		"Freeze is late":                 "no later operation",
		"a snapshot blocks Apply":        "must continue while",
		"a snapshot blocks Sync":         "must continue while",
		"failed snapshot hangs":          "must then return",
		"Restore merges":                 "replace all of it",
		"Restore clears first":           "until io.EOF",
		"Restore removes the file first": "one atomic step",
		"Restore stops before the end":   "until io.EOF",
		"Restore hides an error":         "any other error",
		"Restore closes the database":    "beside Restore",
		"unmarked data looks empty":      "replicated.Unmarked",
		"full disk as a result":          "never as a result",
		"Sync hides a full disk":         "as an error",
		"FillDisk does nothing":          "no write fails",
	}
	for _, flaw := range testlong.Cases(t, 5, slices.Sorted(maps.Keys(causes))) {
		t.Run(string(flaw), func(t *testing.T) {
			want := causes[flaw]
			err := checkFlawed(t, flaw, wordCount)
			t.Log(err)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the error does not have %q", want)
			}
		})
	}
}

// Apply may calculate with the time in an operation, because all hosts get it in UTC.
func TestCheckDiskMachineSendsUTC(t *testing.T) {
	if err := checkFlawed(t, "time zone", wordCount); err != nil {
		t.Error(err)
	}
}

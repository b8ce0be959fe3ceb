// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"evensong/replicated"
)

// wordQueue has each word in a list and in a map.
type wordQueue struct {
	Line   []*int
	ByWord map[string]*int
	Head   []*int
	Mean   float64
}

var sentinel int

func (q *wordQueue) Apply(_ replicated.Moment, word string) any {
	switch word {
	case "overlap":
		q.Head = q.Line[:1]
	case "NaN":
		q.Mean = math.NaN()
	case "global":
		isSet := q.ByWord[word] == &sentinel
		q.ByWord[word] = &sentinel
		return isSet
	}
	key := word[:1]
	if q.ByWord[key] == nil {
		q.ByWord[key] = new(0)
		q.Line = append(q.Line, q.ByWord[key])
	}
	*q.ByWord[key]++
	return q.Line
}

func wantVerdict[M replicated.Machine[string, R], R any](t *testing.T, fresh func() M, operations, want string) {
	t.Helper()
	var err error
	synctest.Test(t, func(*testing.T) { err = checkMachine(fresh, strings.Fields(operations)) })
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: %v, want %q", operations, err, want)
	}
}

func TestCheckMachineSharing(t *testing.T) {
	for operations, want := range map[string]string{
		"a b a é € é NaN a": "",
		"a o overlap":       "wordQueue.Head and wordQueue.Line overlap",
		"global global":     "continued from a snapshot",
	} {
		wantVerdict(t, func() *wordQueue { return &wordQueue{ByWord: map[string]*int{}} }, operations, want)
	}
}

// frozenWords writes its map with gob, whose bytes vary.
type frozenWords struct {
	traits   string
	words    map[string]int
	file     int
	lock     sync.RWMutex
	discards int
}

func (m *frozenWords) is(trait string) bool { return strings.Contains(m.traits, trait) }

func (m *frozenWords) Apply(_ replicated.Moment, word string) int {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.words[word]++
	if m.is("silent") {
		return 0
	}
	return m.words[word]
}

func (m *frozenWords) Freeze() func(io.Writer) error {
	words := maps.Clone(m.words)
	if m.is("live") {
		words = m.words
	}
	locks := m.is("locking") && len(words) == 1
	if locks {
		m.lock.RLock()
	}
	return func(w io.Writer) error {
		if !locks {
			m.lock.RLock()
		}
		defer m.lock.RUnlock()
		return gob.NewEncoder(w).Encode(words)
	}
}

func (m *frozenWords) Restore(r io.Reader) error {
	if m.is("failing") {
		return io.ErrUnexpectedEOF
	}
	if m.is("forgetful") {
		return nil
	}
	return gob.NewDecoder(r).Decode(&m.words)
}

func (m *frozenWords) Discard() {
	m.discards++
	m.words = nil
}

func TestCheckMachineFreeze(t *testing.T) {
	for traits, want := range map[string]string{
		"right":            "",
		"file":             "",
		"locking":          "",
		"live silent":      "sees later operations",
		"live file":        "sees later operations",
		"forgetful":        "lacks a part",
		"forgetful silent": "lacks a part",
		"failing":          "restore a snapshot",
	} {
		t.Run(traits, func(t *testing.T) {
			var all []*frozenWords
			wantVerdict(t, func() *frozenWords {
				m := &frozenWords{traits: traits, words: map[string]int{}}
				if m.is("file") {
					m.file = len(all)
				}
				all = append(all, m)
				return m
			}, "a b c a d", want)
			for i, m := range all {
				if m.discards != 1 {
					t.Fatalf("state %d of %d has got Discard %d times", i, len(all), m.discards)
				}
			}
		})
	}
}

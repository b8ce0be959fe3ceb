// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// startStored starts or restarts a member of the voters a, b and c. Its storage is d for a disk, m for memory, or - for
// neither.
func (s *service) startStored(name string, storage byte) {
	s.startWith(name, "abc", func(cfg *Config) {
		if name == "x" {
			cfg.Voters, cfg.Join = nil, true
		}
		cfg.DataInMemory = storage == 'm'
		if storage != 'd' {
			cfg.StateDir = ""
		}
	})
}

// newStored starts the voters a, b and c with their storage, and x, which has neither a vote nor storage.
func newStored(t *testing.T, storage string) *service {
	s := newService(t, "")
	s.morePeers = "x"
	for i, name := range []string{"a", "b", "c", "x"} {
		s.startStored(name, (storage + "-")[i])
	}
	time.Sleep(10 * time.Second)
	return s
}

func (s *service) counterAt(name string) *replicated.Counter {
	space := must(s.members[name].Open(testwait.Context(s.t), "shop"))
	s.t.Cleanup(func() { space.Close() })
	return space.Counter("n")
}

// A daemon acknowledges an update only if the operator has chosen where a quorum keeps it.
func TestVotersWithoutStorage(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const (
		itself = "it is a voter without a state directory; restart it with Config.StateDir"
		needed = "the quorum needs voters without a state directory"
		memory = "Config.DataInMemory"
	)
	for _, x := range []struct {
		storage, stopped, at string
		refusal              string
		advisesMemory        bool
	}{
		{storage: "ddd", at: "x"},
		{storage: "mmm", at: "x"},
		{storage: "dd-", at: "a"},
		{storage: "dd-", at: "x"},
		{storage: "dm-", at: "x"},
		{storage: "dd-", stopped: "c", at: "a"},
		{storage: "dd-", at: "c", refusal: itself},
		{storage: "dd-", stopped: "b", at: "a", refusal: needed + " (c)"},
		{storage: "dd-", stopped: "b", at: "x", refusal: needed + " (c)"},
		{storage: "d--", at: "a", refusal: needed + " (b, c)"},
		{storage: "mm-", at: "c", refusal: itself, advisesMemory: true},
		{storage: "---", at: "a", refusal: itself, advisesMemory: true},
		{storage: "---", at: "x", refusal: needed + " (a, b, c)", advisesMemory: true},
	} {
		t.Run(x.storage+" at "+x.at+" without "+x.stopped, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStored(t, x.storage)
				s.stop(x.stopped)
				time.Sleep(5 * time.Second)
				began := time.Now()
				_, err := s.counterAt(x.at).Add(testwait.Context(t), 1)
				status := must(s.members[x.at].Status(t.Context()))
				if x.refusal == "" {
					if err != nil || !status.AcceptsUpdates {
						t.Fatalf("STORAGE: the update fails: %v; %s", err, status.Reason)
					}
					return
				}
				if err == nil || errors.Is(err, replicated.ErrUnknown) || time.Since(began) > time.Second {
					t.Fatalf("STORAGE: after %v, the update ends with %v", time.Since(began), err)
				}
				for _, text := range []string{err.Error(), status.Reason} {
					if !strings.Contains(text, x.refusal) || strings.Contains(text, memory) != x.advisesMemory {
						t.Errorf("STORAGE: the reason is %q, want %q", text, x.refusal)
					}
				}
				if status.AcceptsUpdates {
					t.Error("STORAGE: the status says that the daemon accepts updates")
				}
			})
		})
	}
}

// A site that has written no data has no problem, even after refused updates and a restart.
func TestOnlyGroupsNeedNoStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStored(t, "---")
		if _, err := s.counterAt("a").Add(testwait.Context(t), 1); err == nil {
			t.Fatal("STORAGE: the update succeeds")
		}
		s.startStored("b", '-')
		time.Sleep(10 * time.Second)
		for name, d := range s.members {
			if status := must(d.Status(t.Context())); len(status.Problems) > 0 || !status.Complete {
				t.Errorf("STORAGE: %s has the problems %q, and the reason %q", name, status.Problems, status.Reason)
			}
		}
	})
}

// Voters in memory restart one by one without that setting. Each one reports the problem, but the data stays readable,
// and takes updates again once the voters have directories.
func TestStorageIsLostAndFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStored(t, "mmm")
		counter := s.counterAt("x")
		must(counter.Add(testwait.Context(t), 7))
		for _, name := range []string{"a", "b", "c"} {
			s.startStored(name, '-')
			time.Sleep(10 * time.Second)
			status := must(s.members[name].Status(t.Context()))
			isReported := strings.Contains(strings.Join(status.Problems, ""), "the replicated data is read-only")
			if status.Complete || !isReported || !strings.Contains(status.Reason, "one voter at a time") {
				t.Errorf("STORAGE: %s has the problems %q, and the reason %q", name, status.Problems, status.Reason)
			}
		}
		if _, err := counter.Add(testwait.Context(t), 100); err == nil || errors.Is(err, replicated.ErrUnknown) {
			t.Errorf("STORAGE: the update of a registered program ends with %v", err)
		}
		var saved bytes.Buffer
		s.check(s.members["a"].Export(testwait.Context(t), &saved, ExportOptions{}))
		err := s.members["a"].Import(testwait.Context(t), &saved, ImportOptions{Exact: true})
		if err == nil || !strings.Contains(err.Error(), "Config.StateDir") {
			t.Errorf("STORAGE: an import ends with %v", err)
		}
		for _, name := range []string{"a", "b", "c"} {
			s.startStored(name, 'd')
			time.Sleep(10 * time.Second)
		}
		if n, err := counter.Add(testwait.Context(t), 1); n != 8 || err != nil {
			t.Errorf("STORAGE: the counter is %d, want 8: %v", n, err)
		}
	})
}

// New data is shorter than the data that x has seen commit without storage. x must take updates of it.
func TestRefusalEndsWithItsData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStored(t, "mmm")
		counter := s.counterAt("x")
		for range 100 {
			must(counter.Add(testwait.Context(t), 1))
		}
		for _, name := range []string{"a", "b", "c"} {
			s.startStored(name, '-')
			time.Sleep(10 * time.Second)
		}
		s.stop("a", "b", "c")
		for _, name := range []string{"a", "b", "c"} {
			s.startStored(name, 'd')
		}
		time.Sleep(15 * time.Second)
		s.check(s.members["a"].Recover(testwait.Context(t), Recovery{Empty: true}))
		time.Sleep(15 * time.Second)
		s.add("x", 1, 1)
	})
}

// A daemon refuses the release of a lock, while another lock keeps the program's session.
func TestRefusedUnlockIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStored(t, "dd-")
		space := must(s.members["a"].Open(testwait.Context(t), "shop"))
		defer space.Close()
		s.check(space.Lock(t.Context(), "outer", func(ctx context.Context, _ replicated.Token) error {
			s.check(space.Lock(ctx, "job", func(context.Context, replicated.Token) error {
				s.stop("b")
				time.Sleep(2 * time.Second)
				return nil
			}))
			time.Sleep(time.Minute)
			s.startStored("b", 'd')
			time.Sleep(10 * time.Second)
			other := must(s.members["b"].Open(testwait.Context(t), "shop"))
			defer other.Close()
			return other.Lock(testwait.Context(t), "job", func(context.Context, replicated.Token) error { return nil })
		}))
	})
}

// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testwait"
)

// join starts or restarts a member with Join. Each letter of peers is a peer.
func (s *service) join(name, peers string, log *lockedLog) *Daemon {
	return s.startWith(name, peers, func(cfg *Config) {
		cfg.Voters = nil
		cfg.Join = true
		cfg.Logger = log.logger()
	})
}

func (s *service) wipe(name string) {
	s.stop(name)
	s.check(os.RemoveAll(filepath.Join(s.dir, name)))
}

// A cluster with Join begins at a call, grows, and survives the loss of the first member's disk.
func TestJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newService(t, ""), testwait.Context(t)
		log := &lockedLog{}
		a := s.join("a", "abc", log)
		_, err := a.Open(within(t, 8*time.Second), "shop")
		wantError(t, err, "waits for its peers 127.0.0.1:98, 127.0.0.1:99", "Daemon.Bootstrap")
		if lines := log.Take(); !strings.Contains(lines, "waits for its peers 127.0.0.1:98") {
			t.Errorf("LOG: %s", lines)
		}
		b := s.join("b", "abc", log)
		time.Sleep(time.Second)
		err = a.Bootstrap(ctx)
		wantError(t, err, "data: 127.0.0.1:99;", "Daemon.ForceBootstrap")
		if !errors.Is(err, ErrSilentPeers) {
			t.Errorf("ERROR: %v", err)
		}
		s.check(a.ForceBootstrap(ctx))
		s.add("b", 1, 1)
		s.check(b.AddVoter(ctx, "b"))
		s.check(s.join("c", "abc", log).AddVoter(ctx, "c"))

		s.wipe("a")
		a = s.join("a", "", log)
		if err := a.ForceBootstrap(ctx); !errors.Is(err, ErrExists) {
			t.Errorf("ERROR: a second bootstrap: %v", err)
		}
		s.awaitComplete("a")
		s.stop("b")
		s.add("a", 1, 2)
		if status := must(a.Status(ctx)); status.VotersDiffer {
			t.Errorf("VOTERS: %+v", status)
		}
	})
}

// Of two concurrent calls in one ring, one creates the data.
func TestBootstrapTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newService(t, ""), testwait.Context(t)
		results := make(chan error)
		for _, name := range []string{"a", "b"} {
			d := s.join(name, "ab", &lockedLog{})
			go func() { results <- d.Bootstrap(ctx) }()
		}
		first, second := <-results, <-results
		if (first == nil) == (second == nil) || !errors.Is(errors.Join(first, second), ErrExists) {
			t.Errorf("ERROR: %v, and %v", first, second)
		}
		s.add("a", 1, 1)
		s.add("b", 1, 2)
	})
}

// A member with a list needs no call, and says so.
func TestBootstrapWithVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "")
		wantError(t, s.start("a", "abc").ForceBootstrap(testwait.Context(t)), "bootstraps by itself")
	})
}

// The first member loses its disk, and starts with its first settings. The manual's steps bring it back.
func TestWipedFirstMember(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newService(t, "abc"), testwait.Context(t)
		s.add("a", 1, 1)
		s.wipe("a")
		s.stop("b", "c")
		s.start("a", "a")
		s.add("a", 7654321, 7654321)
		b := s.start("b", "abc")
		s.start("c", "abc")
		time.Sleep(3 * time.Second)
		s.add("b", 1, 2)
		problems := strings.Join(must(b.Status(ctx)).Problems, "\n")
		if !strings.Contains(problems, "the data of a is set aside") {
			t.Errorf("ASIDE: the problems at b: %s", problems)
		}

		s.stop("b", "c")
		s.recoverSetAside()
		s.awaitComplete("a")
		s.wantVoters("b", "abc")
	})
}

// recoverSetAside starts a, whose data is set aside. It exports that data, and then gives a the data of b and c.
func (s *service) recoverSetAside() {
	t, ctx := s.t, testwait.Context(s.t)
	a := s.start("a", "a")
	_, err := a.Open(within(t, 10*time.Second), "shop")
	wantError(t, err, "does not serve it", "Daemon.Export")
	var saved bytes.Buffer
	s.check(a.Export(ctx, &saved, ExportOptions{Stale: true}))
	if !strings.Contains(saved.String(), "7654321") {
		t.Errorf("ASIDE: the export is %s", &saved)
	}
	s.start("b", "abc")
	s.start("c", "abc")
	time.Sleep(3 * time.Second)
	s.check(a.Recover(ctx, Recovery{From: "b"}))
	s.add("a", 1, 3)
}

// A cluster with a list of voters switches to Join in a rolling restart.
func TestSwitchToJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("a", 1, 1)
		for i, name := range []string{"a", "b", "c"} {
			s.join(name, "abc", &lockedLog{})
			s.awaitComplete(name)
			s.add(name, 1, int64(2+i))
		}
		s.wantVoters("a", "abc")
	})
}

// A member without peers waits for a former cluster only at an address which that cluster can know.
func TestLoneBootstrap(t *testing.T) {
	for bind, waits := range map[string]bool{"127.0.0.1:0": false, "127.0.0.1:97": true} {
		synctest.Test(t, func(t *testing.T) {
			s := newService(t, "")
			began := time.Now()
			a := s.startWith("a", "", func(cfg *Config) {
				cfg.Voters = nil
				cfg.Join = true
				cfg.Bind = netip.MustParseAddrPort(bind)
			})
			s.check(a.Bootstrap(testwait.Context(t)))
			took := time.Since(began)
			t.Logf("at %s, Bootstrap takes %v", bind, took)
			if waits != (took >= 5*time.Second) {
				t.Error("want a wait: ", waits)
			}
			s.add("a", 1, 1)
		})
	}
}

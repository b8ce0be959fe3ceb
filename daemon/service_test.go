// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"log"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// service has members with names of one letter, and with state directories. It is for a test in synctest.Test.
type service struct {
	t       *testing.T
	rig     *testrig.Rig
	dir     string
	members map[string]*Daemon

	// These are for the next start.
	key       string
	morePeers string // a letter for each peer that is no voter
}

// newService starts a member for each letter.
func newService(t *testing.T, names string) *service {
	s := &service{t: t, rig: testrig.New(t), dir: t.TempDir(), members: map[string]*Daemon{}}
	for name := range strings.SplitSeq(names, "") {
		s.start(name, names)
	}
	return s
}

func letterAddr(letter byte) netip.AddrPort {
	return netip.AddrPortFrom(loopback.Addr(), uint16(letter))
}

// start starts or restarts a member. Each letter of voters is a voter and a peer.
func (s *service) start(name, voters string) *Daemon {
	return s.startWith(name, voters, func(*Config) {})
}

// startWith is start with further settings.
func (s *service) startWith(name, voters string, edit func(*Config), edits ...testrig.Edit) *Daemon {
	s.stop(name)
	cfg := Config{Name: name, Bind: letterAddr(name[0]), StateDir: filepath.Join(s.dir, name), MaxProcs: -1}
	cfg.Voters = strings.Split(voters, "")
	cfg.ClusterKey = s.key
	for _, letter := range []byte(voters + s.morePeers) {
		cfg.Peers = append(cfg.Peers, letterAddr(letter))
	}
	edit(&cfg)
	s.members[name] = startAsGiven(context.Background(), s.t, s.rig, cfg, edits...)
	return s.members[name]
}

func (s *service) stop(names ...string) {
	for _, name := range names {
		if s.members[name] != nil {
			s.members[name].Close()
			delete(s.members, name)
		}
	}
}

// add adds to a counter at a member, and checks the sum.
func (s *service) add(name string, n, want int64) {
	s.t.Helper()
	space, err := s.members[name].Open(testwait.Context(s.t), "shop")
	s.check(err)
	defer space.Close()
	got, err := space.Counter("n").Add(testwait.Context(s.t), n)
	if err != nil || got != want {
		s.t.Fatalf("DATA: the counter at %s is %d, want %d: %v", name, got, want, err)
	}
}

func (s *service) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal("CALL: ", err)
	}
}

// wantVoters checks the voters at a member, without waiting. A capital letter is a voter that is not complete.
func (s *service) wantVoters(name, want string) {
	s.t.Helper()
	got := ""
	for _, v := range must(s.members[name].Status(s.t.Context())).Voters {
		if !v.Complete {
			v.Name = strings.ToUpper(v.Name)
		}
		got += v.Name
	}
	if got != want {
		s.t.Fatalf("VOTERS: %s has the voters %s, want %s", name, got, want)
	}
}

func (s *service) awaitComplete(name string) {
	testwait.Until(s.t, func() bool { return must(s.members[name].Status(s.t.Context())).Complete }, name, " is complete")
}

// wantError checks that err has all parts, and advises neither a flag nor a command.
func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) || commandAdvice(err.Error()) != "" {
			t.Errorf("ERROR: got %v, want an error with %q", err, part)
		}
	}
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// lockedLog collects the lines of a log, which another goroutine writes.
type lockedLog struct{ testtext.Buffer }

// captureLog redirects slog.Default until the test ends.
func captureLog(t *testing.T) *lockedLog {
	l, old := &lockedLog{}, log.Writer()
	log.SetOutput(l)
	t.Cleanup(func() { log.SetOutput(old) })
	return l
}

func (l *lockedLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// await waits until the log has a text.
func (l *lockedLog) await(t *testing.T, part string) {
	t.Helper()
	testwait.Until(t, func() bool { return strings.Contains(l.String(), part) }, "the log has ", part)
}

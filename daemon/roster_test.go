// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// follow opens a store whose members follow the voters. The result waits for the opening.
func (s *stores) follow(name string, store *markStore) func() *markObject {
	d := s.members[name]
	config := replicated.DiskConfig{ // the result of DiskConfig, without its real socket
		Name: name, ListMembers: d.host.Control().VoterNames, Streams: s.rig.Streams(name),
		Dir: filepath.Join(s.dir, "store-"+name), LogBytes: 8 << 10,
	}
	return s.begin(must(d.Open(s.t.Context(), "main")), "db", store, config)
}

// wantRoster checks the roster and the copies at once.
func (s *stores) wantRoster(at, names string, copies int) Status {
	s.t.Helper()
	status := must(s.members[at].Status(s.t.Context()))
	if m := status.DiskMachines[0]; strings.Join(m.Roster, "") != names || m.Copies != copies {
		s.t.Fatalf("ROSTER: got %q with %d copies, want %s with %d", m.Roster, m.Copies, names, copies)
	}
	return status
}

// fill writes more than the log holds.
func fill(t *testing.T, m *markObject) {
	for range 20 {
		must(m.Do(within(t, 10*time.Second), strings.Repeat("x", 1000)))
	}
}

// Each change of the members is one call, and no member restarts.
func TestMembersFollowVoters(t *testing.T) {
	testlong.Test(t, "a long simulation")
	synctest.Test(t, func(t *testing.T) {
		captureLog(t)
		s := &stores{service: newService(t, "")}
		s.morePeers = "abcde"
		a := s.join("a", "", &lockedLog{})
		check(a.ForceBootstrap(t.Context()))
		db := s.follow("a", &markStore{})()
		for i, name := range []string{"b", "c", "d", "e"} {
			fill(t, db)
			s.join(name, "", &lockedLog{})
			s.follow(name, &markStore{})()
			s.wantRoster("a", "abcde"[:i+1], (i+1)/2+1) // a daemon without a vote only joins
			check(a.AddVoter(t.Context(), name))
			time.Sleep(2 * time.Second)
			s.wantRoster("a", "abcde"[:i+2], (i+2)/2+1)
		}
		s.stop("e")
		for _, step := range []struct {
			name, rest string
			copies     int
		}{{"e", "abcd", 3}, {"d", "abc", 2}, {"c", "ab", 2}, {"b", "a", 1}} {
			check(a.RemoveVoter(t.Context(), step.name))
			s.stop(step.name)
			s.wantRoster("a", step.rest, step.copies)
			fill(t, db)
		}
		time.Sleep(2 * time.Second)
		if problems := s.wantRoster("a", "a", 1).Problems; len(problems) > 0 {
			t.Errorf("STATUS: %q", problems)
		}
	})
}

// A name leaves with its voter only if its store is down at that moment, and enters again when the store returns.
func TestRemovedVoterLeavesOnce(t *testing.T) {
	testlong.Test(t, "a long simulation")
	eachKindOfDaemon(t, func(s *stores) {
		ctx := s.t.Context()
		a, b := s.open("a", &markStore{}), s.open("b", &markStore{})
		kept := &markStore{}
		c := s.open("c", kept)
		fill(s.t, a())
		b()
		check(s.members["a"].RemoveVoter(ctx, "c"))
		check(c().Close())
		time.Sleep(10 * time.Second)
		s.wantRoster("a", "abc", 2)

		check(s.members["a"].AddVoter(ctx, "c"))
		check(s.members["a"].RemoveVoter(ctx, "c"))
		if absent := s.wantRoster("a", "ab", 2).DiskMachines[0].Absent; absent != nil {
			s.t.Errorf("STATUS: %q are absent", absent)
		}
		s.open("c", kept)()
		time.Sleep(time.Second)
		s.wantRoster("a", "abc", 2)
	})
}

func TestTooFewCopiesAreVisible(t *testing.T) {
	eachKindOfDaemon(t, func(s *stores) {
		a, b := s.open("a", &markStore{}), s.open("b", &markStore{})
		s.open("c", &markStore{})()
		b()
		check(a().SetCopies(s.t.Context(), 1))
		problem := strings.Join(s.want("a", "copies", noProbe).Problems, "")
		if !strings.Contains(problem, "to return to the default") {
			s.t.Errorf("STATUS: %s", problem)
		}
		check(s.space("b").SetCopies(s.t.Context(), "private", 0))
		s.want("a", "", noProbe)
	})
}

// The ring shortens a long name, but the member must have the name that its list has.
func TestDiskConfigWithLongName(t *testing.T) {
	const name = "orders-service-statefulset-0"
	ctx, dir := testwait.Context(t), t.TempDir()
	d := startOnSockets(ctx, t, Config{Name: name, Voters: []string{name}, StateDir: filepath.Join(dir, "daemon")})
	config := must(d.DiskConfig("db", dir))
	if members := must(config.ListMembers(ctx)); config.Name != name || !slices.Equal(members, []string{name}) {
		t.Fatalf("ROSTER: the member %q lists %q", config.Name, members)
	}
	db := must(replicated.OpenDiskMachine(ctx, must(d.Open(ctx, "main")), "db", &markStore{}, config))
	check(db.Close())
}

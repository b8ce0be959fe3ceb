// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/testing/testcluster"
)

// healthy returns the reports of a healthy cluster. format makes the name of a daemon from its number.
func healthy(daemons int, format string) (rs []*Report) {
	var members []api.Member
	var voters []api.DataVoter
	change := api.Change{Age: api.Duration(time.Hour), Ring: "7.ab3b774f", Causes: []api.Cause{{Reason: "another ring was heard"}}}
	for i := range daemons {
		name := fmt.Sprintf(format, i)
		members, change.Members = append(members, api.Member{Name: name}), append(change.Members, name)
		if i < 7 {
			voters = append(voters, api.DataVoter{Name: name, Complete: true})
		}
	}
	change.Joined = change.Members[daemons/2:]
	for _, m := range members {
		s := &api.Status{
			Name: m.Name, Version: "0.2.0", Ready: true, State: "operational", GroupState: "stable", Ring: change.Ring,
			Members: members, Changes: []api.Change{change}, Primary: "yes",
			Data: api.DataState{Commits: true, Voters: voters, Rules: 6, KnownRules: 6, Bytes: 1 << 20, Limit: 512 << 20},
			Host: api.HostState{ReceiveBuffer: 2, ReceiveWanted: 8 << 20}, // as on most hosts; it is no trouble yet
		}
		s.Data.Lease = api.Duration(3 * time.Second)
		s.Slow.Sessions = []api.Session{{Name: "#busy#" + m.Name, QueuedBytes: 100}}
		rs = append(rs, &Report{Daemon: m.Name, Status: s, when: time.Now()})
	}
	return rs
}

// onTerminal returns the output of "status" at the first daemon, and of "status --all".
func onTerminal(rs []*Report) (one, all string) {
	first := *rs[0]
	first.Cluster = rs
	var out [2]strings.Builder
	for i, list := range [][]*Report{{&first}, rs} {
		Output{Summary: true, Columns: 80}.writeReports(&out[i], list)
	}
	return out[0].String(), out[1].String()
}

func TestSummaryHasTenLines(t *testing.T) {
	for _, format := range []string{"%d", "host-%d", "long-name-of-host%02d"} {
		for _, daemons := range []int{1, 2, 3, 5, 6, 7, 64} {
			one, all := onTerminal(healthy(daemons, format))
			for _, text := range []string{one, all} {
				if strings.Count(text, "\n") > 10 || !strings.Contains(text, "0.2.0") || !strings.Contains(text, "accepts updates") {
					t.Errorf("%d daemons: want at most ten lines, with the version and the data:\n%s", daemons, text)
				}
				for _, jargon := range []string{"OP", "aru", "features", "ab3b774f", "representative", "token"} {
					if strings.Contains(text, jargon) {
						t.Errorf("%q in\n%s", jargon, text)
					}
				}
				for line := range strings.Lines(text) {
					if utf8.RuneCountInString(line) > 81 {
						t.Errorf("too long: %s", line)
					}
				}
			}
		}
	}
}

// TestSummaryShowsTroubles: a summary has each trouble of the daemon. Present troubles of the last of many daemons are
// in the summary of the first one, and in the table.
func TestSummaryShowsTroubles(t *testing.T) {
	type status = api.Status
	for _, c := range []struct {
		own, other string // other is empty if only the daemon's own summary must have the trouble
		make       func(s *status)
	}{
		{"not ready: leaving", "leaving", func(s *status) { s.Ready, s.NotReady = false, "leaving" }},
		{"primary no: too few", "", func(s *status) { s.Primary, s.PrimaryReason = "no", "too few" }},
		{"missing x:", "missing x", func(s *status) { s.Missing = []api.Member{{Name: "x"}} }},
		{"excluded the file does not list daemon x", "not list daemon x",
			func(s *status) { s.Others = []api.Member{{Name: "x", KeptOut: true}} }},
		{": port; copy", "differs x",
			func(s *status) { s.Others = []api.Member{{Name: "x", Differs: []string{"port"}}} }},
		{"not have the address", "not have the address",
			func(s *status) { s.Members = []api.Member{{Name: "x", Foreign: true}} }},
		{"x: lacks features", "older release x",
			func(s *status) { s.Features = []api.Feature{{Lacking: []string{"x"}}} }},
		{"waiting; why", "waiting; why", func(s *status) { s.Data.Commits, s.Data.Reason = false, "why" }},
		{"not complete at x", "", func(s *status) { s.Data.Voters = []api.DataVoter{{Name: "x"}} }},
		{"disk of voter x is full", "disk of voter x",
			func(s *status) { s.Data.Voters = []api.DataVoter{{Name: "x", Complete: true, Disk: "is full"}} }},
		{"no space", "no space", func(s *status) { s.Data.Disk = "no space" }},
		{"directory is nearly full", "directory is nearly full", func(s *status) { s.Data.DiskFull = true }},
		{"nearly full", "nearly full", func(s *status) { s.Data.Bytes = s.Data.Limit }},
		{"bad sum; check the disk", "bad sum", func(s *status) { s.Data.Damage = "bad sum" }},
		{"LOST at x", "LOST at x", func(s *status) { s.Data.Unacknowledged = []string{"x"} }},
		{"data acknowledge", "", func(s *status) { s.Data.Notices = []api.DataNotice{{}} }},
		{"partition component 1", "partitioned", func(s *status) { s.Partition = &api.PartitionState{Component: 1} }},
		{"draining 2 sessions", "", func(s *status) { s.Draining = &api.DrainState{Sessions: 2} }},
		{"slow x: delays the others", "slow x", func(s *status) { s.Slow.Daemon = "x" }},
		{"does not read: #busy", "does not read", func(s *status) { s.Slow.Sessions[0].Slow = true }},
		{"all clients wait", "", func(s *status) { s.Clients.Blocked = true }},
		{"expired on", "expired on", func(s *status) { s.TLS = &api.TLSState{Expires: time.Unix(1, 0)} }},
		{"does not reach x", "does not reach x",
			func(s *status) { s.GroupAddress = &api.GroupAddress{Missing: []string{"x"}} }},
		{"may flood it", "", func(s *status) { s.Windows.Bottleneck, s.Windows.Reason = "link", "as configured" }},
		{"a network link is full", "link is full", func(s *status) { s.Windows.Bottleneck = "link" }},
		{"do not reach x", "", func(s *status) { s.Windows.PacketLimits = []string{"x"} }},
		{"version 0.1.0", "0.1.0", func(s *status) { s.Version = "0.1.0" }},
		{"2 stalls", "", func(s *status) { s.Host.Stalls = 2 }},
		{"rmem_max to 4194304", "", func(s *status) { s.Host.ReceiveDrops = 2 }},
		{"wmem_max to 8388608", "", func(s *status) {
			s.Host.SendsDropped = 2
			s.Host.SendBuffer, s.Host.SendWanted = 416<<10, 16<<20
		}},
		{"2 datagrams not sent", "", func(s *status) { s.Host.SendErrors = 2 }},
		{"500 retransmissions", "", func(s *status) { s.Packets.Sent, s.Packets.Retransmitted = 1000, 500 }},
		{"wrong cluster key", "", func(s *status) { s.Packets.Ignored = map[string]uint64{"key": 1} }},
		{"2 clients refused", "", func(s *status) { s.Clients.RefusedSessions = 2 }},
		{"2 failed writes", "", func(s *status) { s.Host.StoreErrors = 2 }},
		{"1 repair", "", func(s *status) { s.Data.Repairs = 1 }},
	} {
		has := func(text, want string) bool { return strings.Contains(strings.Join(strings.Fields(text), " "), want) }
		rs := healthy(20, "host-%02d")
		if one, all := onTerminal(rs); has(one, c.own) || c.other != "" && has(one+all, c.other) {
			t.Errorf("a healthy cluster has %q or %q:\n%s%s", c.own, c.other, one, all)
		}
		c.make(rs[19].Status)
		if one, all := onTerminal(rs); !has(one, c.other) || !has(all, c.other) {
			t.Errorf("another daemon: no %q in both\n%s%s", c.other, one, all)
		}
		if one, _ := onTerminal(rs[19:]); !has(one, c.own) {
			t.Errorf("no %q in\n%s", c.own, one)
		}
	}
	rs := healthy(20, "host-%02d")
	rs[19] = &Report{Daemon: "host-19", Error: "timed out"}
	one, all := onTerminal(rs)
	if !strings.Contains(one, "host-19: timed out") || !strings.Contains(all, "host-19: timed out") {
		t.Errorf("a silent daemon is not in both\n%s%s", one, all)
	}
}

// A trouble that 128 daemons share is one note. Exceptions have their names, and a pipe gets every daemon.
func TestSummaryOfLargeCluster(t *testing.T) {
	rs := healthy(128, "d%03d")
	for i, r := range rs {
		s := r.Status
		s.Members, s.Missing = s.Members[:100], s.Members[100:]
		if i >= 100 {
			r.Status, r.Error = nil, "daemon "+r.Daemon+" is not connected"
		}
	}
	rs[77].Status.Host.Starved = true
	one, all := onTerminal(rs)
	for _, text := range []string{one, all} {
		if strings.Count(text, "\n") > 32 || !strings.Contains(text, "d077: too little CPU time") || !strings.Contains(text, "d100") {
			t.Errorf("want a short text with d077 and d100:\n%s", text)
		}
	}
	for _, r := range rs[:100] {
		r.Status.Host.Starved = true
	}
	one, all = onTerminal(rs)
	for _, text := range []string{one, all} {
		if strings.Count(text, "\n") > 32 || strings.Count(text, "too little") != 1 || strings.Contains(text, "start it") {
			t.Errorf("want a short text that names the overload once:\n%s", text)
		}
	}
	var piped strings.Builder
	Output{}.writeReports(&piped, rs)
	for _, r := range rs {
		if !strings.Contains(piped.String(), "\n"+r.Daemon+"  ") {
			t.Errorf("a pipe gets no line for %s", r.Daemon)
		}
	}
}

// A summary does not ask the other daemons of a large ring that is overloaded. Output for a pipe does.
func TestSummarySparesOverloadedRing(t *testing.T) {
	for _, summary := range []bool{true, false} {
		w, r := NewWatcher(Reach{}), healthy(64, "d%d")[0]
		w.summary, r.Status.Host.Starved = summary, true
		r.Status.Features = []api.Feature{{Name: "admin", Used: true}}
		w.beside(t.Context(), Target{Client: admin.NewClient(testcluster.ShortDir(t)+"/none", admin.DialOptions{})}, r)
		if asked := len(r.Cluster) > 0; asked == summary {
			t.Errorf("summary %v: the others were asked: %v", summary, asked)
		}
	}
}

// The summary and the full status show the lease of locks.
func TestStatusShowsLease(t *testing.T) {
	rs := healthy(3, "d%d")
	one, _ := onTerminal(rs)
	for _, text := range []string{one, statusOf(rs[0])} {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), "lock lease 3s") {
			t.Errorf("no lease in\n%s", text)
		}
	}
}

// During a membership change, the overview uses plain words, says whose change each line is, and names all missing
// daemons.
func TestOverviewDuringChange(t *testing.T) {
	rs := healthy(19, "d%02d")
	for _, r := range rs {
		s := r.Status
		s.Ready = false
		s.State = "commit"
		s.Missing = []api.Member{{Name: "d03"}, {Name: "d20"}}
	}
	rs[1].Status.Ring = "8.1"
	rs[3] = &Report{Daemon: "d03", Error: "timed out"}
	_, all := onTerminal(rs)
	for _, want := range []string{"and 14 more, all in a membership change", "last change    at d01: ", "missing d03 d20"} {
		if !strings.Contains(all, want) {
			t.Errorf("no %q in\n%s", want, all)
		}
	}
}

// An embedded daemon has no file to correct, so its status says what to change instead.
func TestStatusAdvisesEmbedder(t *testing.T) {
	for _, isEmbedded := range []bool{false, true} {
		rs := healthy(3, "d%d")
		rs[0].Status.Embedded = isEmbedded
		rs[0].Status.Others = []api.Member{{Name: "x", Differs: []string{"port"}}}
		one, _ := onTerminal(rs)
		if strings.Contains(oneLine(one), api.EmbeddedAdvice) != isEmbedded {
			t.Errorf("embedded is %v, and the status is\n%s", isEmbedded, one)
		}
	}
}

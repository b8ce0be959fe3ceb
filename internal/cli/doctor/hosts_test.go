// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
)

func TestJudgeHosts(t *testing.T) {
	now := time.Unix(1e9, 0)
	fine := func() *api.Status {
		return &api.Status{
			Version: "1.0", Members: []api.Member{{Name: "a"}, {Name: "b", Address: "10.0.0.2:4803"}},
			TLS:  endingAt(now.AddDate(1, 0, 0)),
			Host: api.HostState{ReceiveBuffer: 8 << 20, ReceiveWanted: 8 << 20},
		}
	}
	for want, change := range map[string]func(s *api.Status){
		"": func(*api.Status) {},
		"b|208 KiB instead of 4096|net.core.rmem_max=4194304": func(s *api.Status) { s.Host.ReceiveBuffer = 416 << 10 },
		"b|send buffer has 208 KiB instead of 8192|net.core.wmem_max=8388608": func(s *api.Status) {
			s.Host.SendBuffer, s.Host.SendWanted = 416<<10, 16<<20
		},
		"b|receive buffer has 1024 KiB|kern.ipc.maxsockbuf=16777216": func(s *api.Status) {
			s.Host.System = "freebsd"
			s.Host.ReceiveBuffer, s.Host.SendWanted = 2<<20, 16<<20
		},
		"b|not valid|add it": func(s *api.Status) {
			s.Host.AddressProblems = []api.AddressProblem{{Text: "not valid", Next: "add it"}}
		},
		"b|does not have the address 10.0.0.2:4803": func(s *api.Status) { s.Members[1].Foreign = true },
		"b|shop.example:4803 has no address|DNS": func(s *api.Status) {
			s.Missing = []api.Member{{Name: "c", Address: "shop.example:4803"}}
		},
		"b|does not list daemon x|add it": func(s *api.Status) { s.Others = []api.Member{{Name: "x"}} },
		"b|daemon x at 10.0.0.9:4803|another cluster|own name or key": func(s *api.Status) {
			s.Strangers = []api.Stranger{{Name: "x", Address: "10.0.0.9:4803"}}
		},
		"a|than b: order|and restart": func(s *api.Status) {
			s.Members[0].Differs = []string{"order of daemons differs"}
		},
		"a|configuration file than b: Port|copy the right file|monitor reload": func(s *api.Status) {
			s.Members[0].Differs = []string{"Port"}
		},
		"b|ends on 2001-09-1|replace": func(s *api.Status) { s.TLS = endingAt(now.Add(48 * time.Hour)) },
		"all|a 1.0, b 1.1|upgrade":    func(s *api.Status) { s.Version = "1.1" },
	} {
		b := fine()
		change(b)
		got := JudgeHosts([]Daemon{{Name: "a", status: fine()}, {Name: "b", status: b}, {Name: "gone"}}, now, Text)
		if want == "" {
			if len(got) > 0 {
				t.Errorf("fine hosts: %+v", got)
			}
			continue
		}
		if len(got) != 1 {
			t.Errorf("%s: %+v", want, got)
			continue
		}
		for part := range strings.SplitSeq(want, "|") {
			if all := got[0].Daemon + "|" + got[0].Text + "|" + got[0].Next; !strings.Contains(all, part) {
				t.Errorf("no %q in %q", part, all)
			}
		}
	}
	one, other := fine(), fine() // c has another file than a and b
	one.Members = []api.Member{{Name: "a"}, {Name: "b"}, {Name: "c", Differs: []string{"x"}}}
	other.Members = []api.Member{{Name: "a", Differs: []string{"y"}}, {Name: "b", Differs: []string{"y"}}, {Name: "c"}}
	files := JudgeHosts([]Daemon{{Name: "a", status: one}, {Name: "b", status: one}, {Name: "c", status: other}}, now, Text)
	if len(files) != 1 || files[0].Daemon != "c" || files[0].Text != "uses a different configuration file than a, b: x" {
		t.Errorf("one file differs from the others: %+v", files)
	}
	old := fine()
	old.Others = []api.Member{{Name: "x"}}
	if got := JudgeHosts([]Daemon{{Name: "a", status: old}, {Name: "b", status: old}}, now, Text); len(got) != 1 || got[0].Daemon != "a, b" {
		t.Errorf("what two daemons say: %+v", got)
	}
}

// The doctor fails if the replicated data waits, is damaged or has lost updates.
func TestJudgeData(t *testing.T) {
	for _, c := range []struct {
		says   string
		fails  bool
		change func(*api.Status)
	}{
		{"", false, func(*api.Status) {}},
		{"", false, func(s *api.Status) { s.Data = api.DataState{Reason: "no voters"} }},
		{"start b", true, func(s *api.Status) { s.Data.Commits, s.Data.Reason = false, "start b" }},
		{"before 0.8.0: b at 10.0.0.2:4803", true, func(s *api.Status) {
			s.TooOld = []api.TooOld{{Name: "b", Address: "10.0.0.2:4803"}}
		}},
		{"bad record", true, func(s *api.Status) { s.Data.Damage = "bad record" }},
		{"no space", true, func(s *api.Status) { s.Data.Disk = "no space" }},
		{"UPDATES MAY BE LOST", true, func(s *api.Status) { s.Data.Notices = []api.DataNotice{{}} }},
		{"evensong data upgrade", false, func(s *api.Status) { s.Data.KnownRules = 3 }},
		{"--login root", true, func(s *api.Status) { s.Data.UnfinishedImport = true }},
		{"have these users: ann, root", false, func(s *api.Status) {
			s.Data.AmbiguousUsers = []string{"ann", "root"}
		}},
		{"UPDATES MAY BE LOST at c", true, func(s *api.Status) { s.Data.Unacknowledged = []string{"c"} }},
		{"is full", true, func(s *api.Status) { s.Data.Full = true }},
		{"has stopped", true, func(s *api.Status) { s.MachineProblems = &api.MachineProblems{Stopped: 1} }},
		{"name in use", true, func(s *api.Status) { s.NotReady = "name in use" }},
		{"", false, func(s *api.Status) { s.NotReady, s.Draining = "draining", &api.DrainState{} }},
		{"1 of 3", true, func(s *api.Status) { s.Primary, s.PrimaryReason = "no", "1 of 3" }},
		{"nearly full", false, func(s *api.Status) { s.Data.Bytes = 99 }},
		{"replaced damaged files", false, func(s *api.Status) { s.Data.Repairs = 1 }},
	} {
		s := &api.Status{Members: []api.Member{{Name: "a"}},
			Data: api.DataState{Commits: true, Rules: 2, KnownRules: 2, Limit: 100, Voters: []api.DataVoter{{Name: "a"}}}}
		c.change(s)
		var out strings.Builder
		err := Write(&out, []Daemon{{Name: "a", status: s}}, Text)
		silent := !strings.Contains(out.String(), "\na: ")
		serves := s.NotReady == "" && s.Primary != "no" // otherwise only the check fails
		if (err != nil) != (c.fails && serves) || !strings.Contains(out.String(), c.says) || silent != (c.says == "") {
			t.Errorf("want %q, failure %v; got %v and\n%s", c.says, c.fails, err, &out)
		}
		own, healthy := &monitor.Report{Daemon: "a", Status: s}, &api.Status{Data: api.DataState{Commits: true}}
		other := &monitor.Report{Daemon: "b", Status: healthy}
		other.Cluster = []*monitor.Report{own, {Daemon: "b", Status: healthy}, {Daemon: "c", Error: "no answer"}}
		for _, r := range []*monitor.Report{own, other} {
			reports := []*monitor.Report{r}
			if err := Check(reports); (err != nil) != c.fails || (c.fails && !strings.Contains(err.Error(), c.says)) {
				t.Errorf("%q: the check at %s says %v", c.says, r.Daemon, err)
			}
			if err := CheckCommits(reports); (err == nil) != r.Status.Data.Commits {
				t.Errorf("%q: the check of commits at %s says %v", c.says, r.Daemon, err)
			}
		}
	}
}

// endingAt returns a certificate whose warning begins 14 days before its end.
func endingAt(end time.Time) *api.TLSState {
	return &api.TLSState{Expires: end, Warning: api.ExpiryWarning{From: end.AddDate(0, 0, -14), Expires: end}}
}

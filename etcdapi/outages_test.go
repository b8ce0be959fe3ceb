// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/daemon"
	"evensong/internal/cli/doctor"
	"evensong/internal/cli/monitor"
	"evensong/internal/proto/data"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
)

// These tests are in this module because only it has the probes of both ports.

const (
	probeRestart = "admin/readyz?data=true&first=false"
	probeData    = "admin/readyz?data=true"
	probeHealth  = "etcd/health"
	probeReady   = "etcd/readyz"
	probeCopy    = "etcd/health?serializable=true"
)

var (
	withoutCommits = []string{probeRestart, probeData, probeHealth, probeReady}
	withoutReplica = append([]string{probeCopy}, withoutCommits...)
	allProbes      = append([]string{"admin/livez", "admin/readyz", "etcd/livez"}, withoutReplica...)
)

// An outage is a fault, with its signs at daemon a.
type outage struct {
	name    string
	cause   func(*trio)
	repair  func(*trio) // may be nil
	writes  bool        // they continue
	text    string      // a regular expression for the log, status, doctor and daemon.Status
	alerts  []string
	failing []string // all other probes pass
}

var outages = []outage{{
	name:   "no quorum",
	cause:  func(s *trio) { s.run("abc"); s.stop("bc") },
	repair: func(s *trio) { s.start("bc") },
	text:   "start b, c", alerts: []string{"UpdatesWait"}, failing: withoutCommits,
}, {
	name:   "network partition",
	cause:  func(s *trio) { s.run("abc"); s.fixture.Host(trioAddr('a')).SetPart(1) },
	repair: func(s *trio) { s.fixture.Host(trioAddr('a')).SetPart(0) },
	text:   "cut off", alerts: []string{"UpdatesWait"}, failing: withoutCommits,
}, {
	name: "hung disks", cause: breakDisks("abc", diskHangs), repair: repairDisks,
	text: "the disk of a fails", alerts: []string{"UpdatesWait", "DiskFails"}, failing: withoutCommits,
}, {
	name: "hung disks of the others", cause: breakDisks("bc", diskHangs), repair: repairDisks,
	text: "the disk of b fails", alerts: []string{"UpdatesWait"}, failing: withoutCommits,
}, {
	name:   "hung disk and a stopped voter",
	cause:  func(s *trio) { breakDisks("a", diskHangs)(s); s.stop("c") },
	repair: func(s *trio) { s.setDisks("a", diskWorks); s.start("c") },
	text:   "the disk of a fails", alerts: []string{"UpdatesWait", "DiskFails"}, failing: withoutCommits,
}, {
	name:   "hung disk of a lone daemon",
	cause:  func(s *trio) { s.run("a", runsAlone); s.setDisks("a", diskHangs) },
	repair: func(s *trio) { s.setDisks("a", diskWorks) },
	text:   "the disk of a fails", alerts: []string{"UpdatesWait", "DiskFails"}, failing: withoutCommits,
}, {
	name:   "hung disk and no quorum",
	cause:  func(s *trio) { breakDisks("a", diskHangs)(s); s.check(s.write()); s.stop("bc") },
	repair: func(s *trio) { repairDisks(s); s.start("bc") },
	text:   "start b, c", alerts: []string{"UpdatesWait", "DiskFails"}, failing: withoutCommits,
}, {
	name: "failing disks", cause: breakDisks("abc", diskFails), repair: repairDisks,
	text: "the disk of a fails", alerts: []string{"UpdatesWait", "DiskFails"}, failing: withoutCommits,
}, {
	name: "full disks", cause: breakDisks("abc", diskFull), repair: repairDisks,
	text: "the disk of a is full", alerts: []string{"UpdatesWait", "DiskFull"}, failing: withoutCommits,
}, {
	// In this row and the next, the daemon stays ready, because clients must reach it to delete entries.
	name: "nearly full disks", cause: breakDisks("abc", diskNearlyFull), repair: repairDisks,
	text: "disk .* full", alerts: []string{"DiskFull"}, failing: []string{probeHealth},
}, {
	name: "data limit",
	cause: func(s *trio) {
		s.run("abc", func(c *daemon.Config) { c.DataLimit = 1 << 20 })
		for range 16 {
			_ = s.write()
		}
	},
	text: "(?i)full, so writes that add data fail", alerts: []string{"DataFull"}, failing: []string{probeHealth},
}, {
	name:   "a new cluster lacks a voter",
	cause:  func(s *trio) { s.start("a") },
	repair: func(s *trio) { s.start("bc") },
	text:   "start b, c", alerts: []string{"UpdatesWait"},
	failing: []string{probeRestart, probeHealth, probeReady, probeCopy}, // daemons may start one at a time
}, {
	name: "no bootstrap",
	cause: func(s *trio) {
		s.start("a", runsAlone, func(c *daemon.Config) { c.Voters, c.Join = nil, true })
	},
	repair: func(s *trio) { s.check(s.rigs['a'].Bootstrap(s.t.Context())) },
	text:   "if the cluster is new", alerts: []string{"UpdatesWait"}, failing: withoutReplica,
}, {
	name: "unrelated data",
	cause: func(s *trio) {
		for _, name := range []string{"a", "b"} {
			s.run(name, runsAlone)
			s.stop(name)
		}
		s.start("abc")
	},
	text: "unrelated data", alerts: []string{"UpdatesWait"}, failing: withoutCommits,
}, {
	name: "only outdated data",
	cause: func(s *trio) {
		s.run("abc")
		s.stop("a")
		s.rigs['b'].put("k", "newer")
		s.stop("bc")
		s.wipe("bc")
		s.start("abc")
	},
	text: "lost the data", alerts: []string{"UpdatesWait"}, failing: withoutCommits,
}, {
	name: "damaged files",
	cause: func(s *trio) {
		s.run("abc")
		s.stop("abc")
		for _, file := range must(filepath.Glob(filepath.Join(s.dir, "[ab]", "data", "log-*"))) {
			s.check(os.WriteFile(file, []byte(strings.Repeat("damage", 100)), 0o600))
		}
		s.start("abc")
	},
	text: "is damaged", alerts: []string{"UpdatesWait", "DataDamaged"}, failing: withoutReplica,
}, {
	name:  "one of three replicas diverges",
	cause: func(s *trio) { diverge(s, "bc") },
	text:  "differs", alerts: []string{"UpdatesWait"}, failing: withoutReplica,
}, {
	name: "two replicas diverge", writes: true,
	cause: func(s *trio) { diverge(s, "b") },
	repair: func(s *trio) {
		s.stop("b")
		s.start("b", votersB) // its disk has the right log
		s.stop("a")
		s.wipe("a")
		s.start("a", votersB)
	},
	text: "half of the daemons", alerts: []string{"DataDiverged"},
}, {
	name: "one hung disk", cause: breakDisks("a", diskHangs), repair: repairDisks, writes: true,
	text: "has not returned", alerts: []string{"DiskFails"}, failing: []string{probeRestart},
}, {
	name: "one failing disk", cause: breakDisks("a", diskFails), repair: repairDisks, writes: true,
	text: "input/output error", alerts: []string{"DiskFails"}, failing: []string{probeRestart},
}}

func runsAlone(c *daemon.Config) { c.Voters, c.Peers = []string{c.Name}, nil }

// votersB makes b the only voter. The other daemons have no list.
func votersB(c *daemon.Config) {
	runsAlone(c)
	if c.Name != "b" {
		c.Voters, c.Peers = nil, []netip.AddrPort{trioAddr('b')}
	}
}

func breakDisks(names string, f network.DiskFaults) func(*trio) {
	return func(s *trio) {
		s.run("abc")
		s.setDisks(names, f)
		if f == diskFull {
			_ = s.write() // each disk fails before its daemon measures the space, and refuses further writes
		}
		time.Sleep(2 * time.Second) // the daemons measure the free space
	}
}

func repairDisks(s *trio) { s.setDisks("abc", diskWorks) }

// diverge gives daemon a other data than the others have, and writes until the daemons compare their checksums.
func diverge(s *trio, others string) {
	s.run(others, votersB)
	time.Sleep(time.Second)
	s.spoilLog(others)
	s.run("a", votersB)
	const writers = 64
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			for range data.SumEvery / writers {
				s.rigs['b'].put("k", "v")
			}
		})
	}
	all.Wait()
}

// TestOutages: each way in which writes stop shows in the log, an alert, status, doctor and the probes. So do the
// faults that leave no margin. All signs end with the repair.
func TestOutages(t *testing.T) {
	for _, o := range testlong.Cases(t, len(outages), outages) {
		t.Run(o.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTrio(t)
				o.cause(s)
				err := s.write()
				if (err == nil) != o.writes {
					t.Fatalf("the write returns %v", err)
				}
				time.Sleep(9 * time.Second)
				s.wantAlerts(o.alerts)
				time.Sleep(10 * time.Second)
				s.wantProbes(o.failing)
				s.wantReports(o.text)
				if o.repair == nil {
					return
				}
				o.repair(s)
				time.Sleep(10 * time.Second)
				s.check(s.write())
				s.wantAlerts(nil)
				s.wantProbes(nil)
			})
		})
	}
}

// dataAlert matches the shipped alerts that compare metrics of the data with constants. TestAlerts of package admin
// gives these rules to Prometheus.
var dataAlert = regexp.MustCompile(`alert: Evensong(\w+)\s+expr: (evensong_data_\w+ == \d)(?: unless (.*))?`)

func (s *trio) wantAlerts(want []string) {
	s.t.Helper()
	_, metrics := s.get("admin/metrics")
	holds := func(condition string) bool {
		return condition != "" && strings.Contains(metrics, "\n"+strings.Replace(condition, "== ", "", 1)+"\n")
	}
	var firing []string
	for _, rule := range dataAlert.FindAllStringSubmatch(string(must(os.ReadFile("../release/files/alerts.yml"))), -1) {
		if holds(rule[2]) && !holds(rule[3]) {
			firing = append(firing, rule[1])
		}
	}
	if !slices.Equal(firing, want) {
		s.t.Errorf("the alerts are %v, want %v", firing, want)
	}
}

func (s *trio) wantProbes(failing []string) {
	s.t.Helper()
	for _, probe := range allProbes {
		code, body := s.get(probe)
		if (code != http.StatusOK) != slices.Contains(failing, probe) {
			s.t.Errorf("%s answers %d %s", probe, code, body)
		}
	}
	st := must(s.rigs['a'].Status(s.t.Context()))
	if st.Complete == slices.Contains(failing, probeRestart) {
		s.t.Errorf("Status.Complete is %v", st.Complete)
	}
	for _, v := range st.Voters {
		d := s.fixture.Host(trioAddr(rune(v.Name[0]))).DiskFaults
		if v.Complete && d != diskWorks && d != diskNearlyFull {
			s.t.Errorf("voter %s is complete, although it cannot write", v.Name)
		}
	}
}

// wantReports looks for a text in all outputs for people.
func (s *trio) wantReports(pattern string) {
	s.t.Helper()
	want := func(output, text string) {
		s.t.Helper()
		if !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(text), " ")) {
			s.t.Errorf("%s lacks %q:\n%s", output, pattern, text)
		}
	}
	a := s.rigs['a']
	warnings := regexp.MustCompile(`level=(WARN|ERROR).*`).FindAllString(a.log.String(), -1)
	isOfPort := func(line string) bool { return strings.Contains(line, "etcd") } // not each daemon has that port
	want("the log", strings.Join(slices.DeleteFunc(warnings, isOfPort), "\n"))
	want("Status.Problems", strings.Join(must(a.Status(a.ctx)).Problems, "\n"))

	reach := s.reach()
	var out strings.Builder
	if doctor.Write(&out, must(doctor.Running(a.ctx, reach)), doctor.Text) == nil {
		s.t.Error("doctor passes")
	}
	want("doctor", out.String())
	for _, form := range []string{"status", "status in a terminal", "status --all"} {
		out.Reset()
		reach.All = form == "status --all"
		_ = monitor.Status(a.ctx, reach, monitor.Output{Summary: form == "status in a terminal"}, 0, &out)
		want(form, out.String())
	}
}

// TestCrawlingDisks: disks that count as failing during each write still commit updates, and none twice.
func TestCrawlingDisks(t *testing.T) {
	testlong.Test(t, "many calls")
	synctest.Test(t, func(t *testing.T) {
		s := newTrio(t)
		s.run("abc")
		a := s.rigs['a']
		space := must(a.Open(a.ctx, "main"))
		defer space.Close()
		counter := space.Counter("n")
		must(counter.Get(a.ctx))
		s.setDisks("abc", diskCrawls)
		var attempts int64
		var committed uint64
		for round := range 4 {
			for end := time.Now().Add(3 * crawlTime); time.Now().Before(end); attempts++ {
				_, _ = counter.Add(a.ctx, 1) // it times out after 5 s
				time.Sleep(time.Second)
			}
			before := committed
			committed = must(a.server().Admin.Status(a.ctx)).Data.Updates
			if committed == before {
				t.Fatalf("no update has committed in round %d", round)
			}
		}
		repairDisks(s)
		time.Sleep(2 * crawlTime)
		got := must(counter.Get(a.ctx))
		t.Logf("%d of %d attempts took effect, with %d entries in the log", got, attempts, committed)
		if got < 4 || got > attempts {
			t.Error("want at least one update for each round, and at most one for each attempt")
		}
		s.wantAlerts(nil)
		s.wantProbes(nil)
	})
}

// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"flag"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"evensong/internal/admin/api"
	"evensong/internal/testing/testtext"
)

// metricsOf returns the output of /metrics.
func metricsOf(t *testing.T, f *fake) string {
	t.Helper()
	w := ask(NewServer(Config{}, f).handler(), "GET", "/metrics", "")
	if w.Code != 200 {
		t.Fatalf("/metrics: %d %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestMetrics(t *testing.T) {
	f := &fake{status: api.Status{
		Version: "v1", Ready: true, Daemons: 3, Windows: api.Windows{Global: 160, Personal: 40, Accelerated: 20}, Order: api.Order{MyARU: 5, Highest: 7, Stable: 4},
		Packets: api.Packets{RetransmittedToAll: 9, Ignored: map[string]uint64{"duplicate": 2}}, Clients: api.Clients{Closed: map[string]uint64{"kill": 1}, RefusedRequests: map[string]uint64{"join": 3}},
	}}
	text := metricsOf(t, f)
	for _, want := range []string{
		`evensong_info{version="v1"} 1`, "evensong_ready 1", "evensong_draining 0", "evensong_configuration_members 3", `evensong_window_packets{window="personal"} 40`,
		"evensong_ring_behind_packets 2", "evensong_ring_unstable_packets 3", `evensong_packets_retransmitted_total{to="all"} 9`,
		`evensong_packets_ignored_total{reason="duplicate"} 2`, `evensong_sessions_closed_total{reason="kill"} 1`, `evensong_requests_refused_total{request="join"} 3`, "go_goroutines ",
	} {
		if !strings.Contains(text, "\n"+want) {
			t.Errorf("no line %q in\n%s", want, text)
		}
	}
	problems, err := promlint.New(strings.NewReader(text)).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	if strings.Contains(text, "\nevensong_tls_certificate_expiry_seconds") {
		t.Error("a daemon without a certificate tells when it ends")
	}
	f.status.TLS = &api.TLSState{}
	if strings.Contains(metricsOf(t, f), "\nevensong_tls_certificate_expiry_seconds") {
		t.Error("a daemon with certificates of a program tells when one ends")
	}
	f.status.TLS.Expires = time.Unix(1893553445, 0)
	if text := metricsOf(t, f); !strings.Contains(text, "\nevensong_tls_certificate_expiry_seconds 1.893553445e+09\n") {
		t.Errorf("the end of the certificate is not in\n%s", text)
	}
	if strings.Contains(text, "\nevensong_data_") {
		t.Error("a daemon without replicated data has metrics of them")
	}
	f.status.Data = api.DataState{Commits: true, Updates: 7, Bytes: 5, Voters: []api.DataVoter{{Name: "a"}}}
	if text := metricsOf(t, f); !strings.Contains(text, "\nevensong_data_commits 1\n") || !strings.Contains(text, "\nevensong_data_updates_total 7\n") {
		t.Errorf("the metrics of replicated data are not in\n%s", text)
	}
	f.status.Members, f.status.Missing = []api.Member{{Name: "a"}}, []api.Member{{Name: "b"}}
	f.status.Data = api.DataState{
		Voters: []api.DataVoter{{Name: "a", Complete: true}, {Name: "b"}}, DiskFull: true, Locks: 4, LockWaiters: 6,
		CommitTimes: api.Histogram{Count: 3, Seconds: 2.5, UpTo: map[float64]uint64{0.001: 2}},
	}
	text = metricsOf(t, f)
	for _, want := range []string{
		"configuration_expected_members 2", `daemon_missing{peer="b"} 1`, "data_voters 2", "data_voters_complete 1",
		`data_voter_incomplete{peer="b"} 1`, "data_disk_full 1", "data_disk_failing 0", "data_locks_held 4",
		"data_lock_waiters 6", `data_commit_seconds_bucket{le="0.001"} 2`, `data_commit_seconds_bucket{le="+Inf"} 3`,
		"data_commit_seconds_sum 2.5",
	} {
		if !strings.Contains(text, "\nevensong_"+want+"\n") {
			t.Errorf("no line evensong_%s in\n%s", want, text)
		}
	}
	f.status.Data = api.DataState{Damage: "bad sum"}
	if !strings.Contains(metricsOf(t, f), "\nevensong_data_damaged 1\n") {
		t.Error("a damaged daemon that knows no voters does not report the damage")
	}
	f.err = context.DeadlineExceeded
	w := ask(NewServer(Config{}, f).handler(), "GET", "/metrics", "")
	if w.Code != 500 {
		t.Errorf("a daemon that does not answer: %d %s; want no old values", w.Code, w.Body)
	}
}

var update = flag.Bool("update", false, "write the table of docs/metrics.md anew")

// forDevelopers matches the metrics that only their HELP lines explain.
var forDevelopers = regexp.MustCompile(`^evensong_(datagram_runs|datagrams_(sent|received|to|loss)|token_r|ring_.*packets|` +
	`packets?_(received|delivered|recovered|bytes)|.*_calls_|group_address|stream_(dials|queued|drops)|wakeups|` +
	`recoveries|messages_withheld|input_|tls_handshakes|configuration_segments)`)

// TestMetricsPage: the manual has the table of metrics from the code, and names no other metric.
func TestMetricsPage(t *testing.T) {
	const path, head = "../../docs/metrics.md", "\n| metric | meaning |\n| --- | --- |\n"
	b := testtext.ReadFile(t, path)
	before, behind, _ := strings.Cut(string(b), head)
	_, behind, found := strings.Cut("\n"+behind, "\n\n")
	if !found {
		t.Fatalf("docs/metrics.md has no table that begins with %s", head)
	}
	table, known := head, map[string]bool{"evensong_etcd_unsent_writes_total": true} // package etcdapi tests that one
	for _, m := range metrics {
		known[m.name] = true
		name := m.name
		if m.label != "" {
			name += "{" + m.label + "}"
		}
		if !forDevelopers.MatchString(m.name) {
			table += "| `" + name + "` | " + m.help + " |\n"
		}
		// The page recognizes counters by this suffix.
		if (m.kind == counter) != strings.HasSuffix(m.name, "_total") {
			t.Errorf("%s: the names of counters end in _total, and no others", m.name)
		}
	}
	page := before + table + "\n" + behind
	for _, name := range regexp.MustCompile(`\bevensong_[a-z_]+`).FindAllString(page, -1) {
		if !known[name] {
			t.Errorf("docs/metrics.md has %s, which does not exist", name)
		}
	}
	if page == string(b) {
		return
	}
	if !*update {
		t.Fatal("the table of docs/metrics.md is not that of metrics.go; renew it: go test ./internal/admin -run TestMetricsPage -update")
	}
	testtext.WriteFile(t, path, page)
}

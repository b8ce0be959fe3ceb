// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"evensong/internal/admin/api"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

const (
	alertsFile    = "../../release/files/alerts.yml"
	dashboardFile = "../../release/files/dashboard.json"
)

// promtool runs a command of Prometheus on a file. JSON is YAML, too.
func promtool(t *testing.T, command string, content []byte) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("NOT RUN: needs promtool, from Debian's package prometheus")
	}
	path := testtext.TempFile(t, "file.yml", content)
	if out, err := exec.Command("promtool", command, "rules", path).CombinedOutput(); err != nil {
		t.Errorf("promtool %s rules: %v\n%s", command, err, out)
	}
}

type object = map[string]any

func encode(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestShippedFilesNameRealMetrics(t *testing.T) {
	known := map[string]bool{}
	for _, m := range metrics {
		if m.kind == histogram {
			m.name += "_bucket"
		}
		known[m.name] = true
	}
	for _, path := range []string{alertsFile, dashboardFile} {
		names := regexp.MustCompile(`evensong_\w+`).FindAllString(string(testtext.ReadFile(t, path)), -1)
		if len(names) < 10 {
			t.Errorf("%s names only %v", path, names)
		}
		for _, name := range names {
			if !known[name] {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
	}
}

// alertKinds has the findings that each alert reports. An alert without any judges rates or scrapes, or waits until a
// voter has long been incomplete. A status knows none of these.
var alertKinds = map[string][]api.Kind{
	"NotReady":            {api.KindNotReady},
	"DaemonMissing":       {api.KindMissing},
	"DaemonFlaps":         {api.KindFlapping},
	"Stalls":              {api.KindStarved},
	"WrongKey":            {api.KindWrongKey},
	"SlowClient":          {api.KindSlowClient},
	"CertificateExpires":  {api.KindExpiring},
	"UpdatesWait":         {api.KindWaiting},
	"UpdatesLost":         {api.KindLost},
	"DataDamaged":         {api.KindDamaged},
	"DataDiverged":        {api.KindDiverged},
	"DataRepaired":        {api.KindRepaired},
	"DiskFull":            {api.KindDiskFull},
	"DiskFails":           {api.KindDiskFails},
	"DataFull":            {api.KindFull},
	"DataNearlyFull":      {api.KindNearlyFull},
	"MachineFails":        {api.KindStopped, api.KindSnapshots},
	"DiskMachineFails":    {api.KindStoreFails},
	"DiskMachineDegraded": {api.KindStoreDegraded},
	"MachineNearlyFull":   {api.KindCapacity},

	"Down": nil, "ClusterDown": nil, "MembershipUnstable": nil, "PacketLoss": nil, "ReceiveBufferFull": nil,
	"SendBufferFull": nil, "CommitsSlow": nil, "VoterIncomplete": nil,
}

// TestAlertsHaveTheWordsOfFindings: an alert has the text of "status", and is critical if "status --check" fails.
func TestAlertsHaveTheWordsOfFindings(t *testing.T) {
	rule := regexp.MustCompile(`(?s)^(\w+).*severity: (\w+).*summary: >-\n(.*?)(\n\n|$)`)
	labels := regexp.MustCompile(`^{{ \$labels\.(instance|peer) }}: | \({{ \$labels.kind }}\)`)
	for _, text := range strings.Split(string(testtext.ReadFile(t, alertsFile)), "- alert: Evensong")[1:] {
		m := rule.FindStringSubmatch(text)
		kinds, isListed := alertKinds[m[1]]
		if !isListed {
			t.Errorf("alertKinds lacks %s", m[1])
		}
		if kinds == nil {
			continue
		}
		var texts []string
		for _, k := range kinds {
			texts = append(texts, k.Text)
			if k.Level.Fails() != (m[2] == "critical") {
				t.Errorf("%s has the severity %s, but %s has the level %s", m[1], m[2], k.Name, k.Level)
			}
		}
		want := strings.Join(texts, ", or ") + "; "
		if next := kinds[0].Next; next != "" {
			want += next + `. For details, run "evensong status".`
		} else {
			want += `follow the advice of "evensong status".`
		}
		if got := labels.ReplaceAllString(strings.Join(strings.Fields(m[3]), " "), ""); got != want {
			t.Errorf("%s:\n got %s\nwant %s", m[1], got, want)
		}
	}
}

// TestDashboardQueries: Prometheus accepts each query of the dashboard.
func TestDashboardQueries(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	err := json.Unmarshal(testtext.ReadFile(t, dashboardFile), &dashboard)
	if err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("no panels: %v", err)
	}
	var rules []object
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			expr := strings.ReplaceAll(q.Expr, "$__rate_interval", "5m")
			rules = append(rules, object{"record": fmt.Sprint("query", len(rules)), "expr": expr})
		}
	}
	promtool(t, "check", encode(t, object{"groups": []object{{"name": "dashboard", "rules": rules}}}))
}

// series are the samples of a daemon for 40 minutes, one a minute, in the notation of promtool.
type series map[string]string

// healthySeries are those of a busy daemon in a cluster of three.
var healthySeries = series{
	"up{}": "1x40", "ready{}": "1x40", "draining{}": "0x40", "uptime_seconds{}": "1000000+60x40",
	"configuration_expected_members{}": "3x40", "configuration_changes_total{}": "50x40", "stalls_total{}": "9x40",
	"packets_sent_total{}": "0+60000x40", `packets_retransmitted_total{to="all"}`: "0+300x40",
	"datagram_receive_drops_total{}": "7x40", "sessions_slow{}": "0x40", "tls_certificate_expiry_seconds{}": "9000000x40",
	`packets_ignored_total{reason="key"}`: "4x40", `packets_ignored_total{reason="duplicate"}`: "0+9x40",

	"data_commits{}": "1x40", "data_notices{}": "0x40", "data_damaged{}": "0x40", "data_repairs_total{}": "1x40",
	"data_disk_full{}": "0x40", "data_disk_failing{}": "0x40", "data_bytes{}": "80x40", "data_bytes_max{}": "100x40",
	`data_commit_seconds_bucket{le="0.5"}`: "0+99x40", `data_commit_seconds_bucket{le="1"}`: "0+100x40",
	`data_commit_seconds_bucket{le="+Inf"}`: "0+100x40",
}

// alertCases change the series of a healthy daemon, and name the alert that fires after 30 minutes. Without a name, no
// alert may fire at any time.
var alertCases = []struct {
	alert   string
	changes series
}{
	{"", nil},
	{"", series{ // a rolling restart without pauses: this daemon drains and restarts, then each other one is away
		"draining{}": "1x4 stale _ 0x33", "ready{}": "0x4 stale _ 0 1x32", "up{}": "1x4 0 0 1x33",
		"uptime_seconds{}": "1000000+60x4 stale _ 10+60x33", "data_repairs_total{}": "0x40",
		"data_commits{}": "1x4 stale _ 0 1x32", "configuration_changes_total{}": "50x4 stale _ 2 3 3 3 3 5 5 5 5 6x24",
		`daemon_missing{peer="b"}`: "_x8 1x3 stale", `data_voter_incomplete{peer="b"}`: "_x8 1x4 stale",
		`daemon_missing{peer="c"}`: "_x12 1x3 stale", `data_voter_incomplete{peer="c"}`: "_x12 1x4 stale",
	}},
	{"Down", series{"up{}": "1x9 0x30", "ready{}": "1x9 stale"}},
	{"NotReady", series{"ready{}": "1x9 0x30"}},
	{"DaemonMissing", series{`daemon_missing{peer="b"}`: "1x40", `data_voter_incomplete{peer="b"}`: "1x40"}},
	{"MembershipUnstable", series{"configuration_changes_total{}": "0+2x40"}},
	{"DaemonFlaps", series{`daemon_flapping{peer="b"}`: "1x40"}},
	{"Stalls", series{"stalls_total{}": "0+1x40"}},
	{"PacketLoss", series{`packets_retransmitted_total{to="one"}`: "0+600x40"}},
	{"SendBufferFull", series{"datagram_sends_dropped_total{}": "0+1x40"}},
	{"ReceiveBufferFull", series{"datagram_receive_drops_total{}": "0+1x40"}},
	{"WrongKey", series{`packets_ignored_total{reason="key"}`: "0+1x40"}},
	{"SlowClient", series{"sessions_slow{}": "1x40"}},
	{"CertificateExpires", series{"tls_certificate_warning_seconds{}": "600x40"}},
	{"CertificateExpires", series{"peer_certificate_warning_seconds{}": "600x40"}},
	{"", series{ // short-lived certificates before their last quarter
		"tls_certificate_expiry_seconds{}": "86400x40", "tls_certificate_warning_seconds{}": "64800x40",
		"peer_certificate_expiry_seconds{}": "86400x40", "peer_certificate_warning_seconds{}": "64800x40",
	}},
	{"UpdatesWait", series{"data_commits{}": "1x9 0x30", `data_voter_incomplete{peer="b"}`: "1x40"}},
	{"VoterIncomplete", series{`data_voter_incomplete{peer="b"}`: "1x40"}},
	{"UpdatesLost", series{"data_notices{}": "0x9 1x30"}},
	{"DataDamaged", series{"data_damaged{}": "0x9 1x30"}},
	{"DataRepaired", series{"data_repairs_total{}": "1x9 2x30"}},
	{"DataRepaired", series{"uptime_seconds{}": "10+60x40"}}, // before the first scrape
	{"DiskFull", series{"data_disk_full{}": "1x40", "data_disk_failing{}": "1x40"}},
	{"DiskFails", series{"data_disk_failing{}": "1x40"}},
	{"DataDiverged", series{"data_diverged{}": "0x9 1x30"}},
	{"DataFull", series{"data_full{}": "0x9 1x30"}},
	{"DataNearlyFull", series{"data_bytes{}": "95x40"}},
	{"MachineFails", series{
		`machine_problems{kind="stopped"}`: "0x9 1x30", `machine_problems{kind="capacity"}`: "0x40",
	}},
	{"MachineFails", series{`machine_problems{kind="snapshot"}`: "2x40", `machine_problems{kind="stopped"}`: "0x40"}},
	{"MachineNearlyFull", series{`machine_problems{kind="capacity"}`: "1x40"}},
	{"DiskMachineFails", series{
		`disk_machine_problems{kind="diverged"}`: "0x9 1x30", `machine_problems{kind="diverged"}`: "0x9 1x30",
	}},
	{"DiskMachineDegraded", series{`disk_machine_problems{kind="redundancy"}`: "0x9 1x30"}},
	{"", series{`disk_machine_problems{kind="absent"}`: "0x9 1x7 0x23"}},
	{"UpdatesWait", series{`disk_machine_problems{kind="full"}`: "1x40", "data_commits{}": "0x40"}},
	{"CommitsSlow", series{`data_commit_seconds_bucket{le="0.5"}`: "0+50x40"}},
}

// of returns the input for promtool. In each cluster, the daemon has the same job and instance.
func (s series) of(cluster string) []object { return s.at(cluster, "a") }

// at returns the input of one daemon. As in Kubernetes, it has a further label of its own.
func (s series) at(cluster, daemon string) (input []object) {
	for name, values := range s {
		if name != "up{}" {
			name = "evensong_" + name
		}
		labels := fmt.Sprintf(`{job="pods",instance=%q,pod=%[1]q,cluster=%q,`, daemon, cluster)
		input = append(input, object{"series": strings.Replace(name, "{", labels, 1), "values": values})
	}
	return input
}

// TestAlerts: each case raises its alert and no other. Two more clusters share the Prometheus and stay quiet: a healthy
// one, and one without replicated data. So does a target of another program that is down.
func TestAlerts(t *testing.T) {
	rules := testtext.ReadFile(t, alertsFile)
	alerts := regexp.MustCompile(`alert: Evensong(\w+)`).FindAllSubmatch(rules, -1)
	if n := strings.Count(string(rules), "summary:"); n != len(alerts) {
		t.Errorf("%d alerts have %d summaries", len(alerts), n)
	}
	plain := maps.Clone(healthySeries)
	maps.DeleteFunc(plain, func(name, _ string) bool { return strings.HasPrefix(name, "data_") })
	others := slices.Concat(healthySeries.of("healthy"), plain.of("plain"), series{"up{}": "0x40"}.of("foreign"))
	others = append(others, series{"ready{}": "1x40"}.at("own", "b")...)
	var tests []object
	tested := map[string]bool{"ClusterDown": true} // see TestAlertsOfOutage
	for _, c := range alertCases {
		tested[c.alert] = true
	}
	for _, c := range testlong.Cases(t, 8, alertCases) {
		own := maps.Clone(healthySeries)
		maps.Copy(own, c.changes)
		want := []object{}
		if c.alert != "" {
			want = append(want, object{"labels": fmt.Sprintf(`{alertname="Evensong%s",cluster="own"}`, c.alert), "value": 1})
		}
		var checks []object
		for _, fired := range []string{`ALERTS{alertstate="firing"}`, `last_over_time(ALERTS{alertstate="firing"}[1h])`} {
			expr := "count by (alertname, cluster) (" + fired + ")"
			checks = append(checks, object{"expr": expr, "eval_time": "30m", "exp_samples": want})
		}
		tests = append(tests, object{
			"name": "case " + c.alert, "interval": "1m", "input_series": append(own.of("own"), others...), "promql_expr_test": checks,
		})
	}
	for _, a := range alerts {
		if !tested[string(a[1])] {
			t.Errorf("%s has no case", a[0])
		}
	}
	promtool(t, "check", rules)
	testRules(t, "1m", tests...)
}

// testRules lets promtool evaluate the shipped rules at an interval.
func testRules(t *testing.T, interval string, tests ...object) {
	t.Helper()
	path, err := filepath.Abs(alertsFile)
	if err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", encode(t, object{"rule_files": []string{path}, "evaluation_interval": interval, "tests": tests}))
}

// TestAlertsOfOutage: a cluster without a daemon that answers has a critical alert until one returns, even after days,
// and whether or not Prometheus keeps the targets. A cluster in which some daemon always answers has none.
func TestAlertsOfOutage(t *testing.T) {
	testlong.Test(t, "days of simulated metrics")
	const healthy = "1x800" // a sample every four minutes, for more than two days
	var input []object
	for cluster, daemons := range map[string][]series{
		"dead":    {{"up{}": "1x2 0x800", "ready{}": "1x2 stale"}, {"up{}": "1x3 0x800", "ready{}": "1x3 stale"}},
		"dropped": {{"up{}": "1x2 stale", "ready{}": "1x2 stale"}, {"up{}": "1x3 stale", "ready{}": "1x3 stale"}},
		"back":    {{"ready{}": "1x3 stale"}, {"ready{}": "_x20 " + healthy}}, // at a new address
		"rolling": {{"ready{}": "1x2 stale _ " + healthy}, {"ready{}": "1x5 stale"}, {"ready{}": "_x8 " + healthy}},
		"foreign": {{"up{}": "1x2 0x800"}},
	} {
		for i, s := range daemons {
			input = append(input, s.at(cluster, fmt.Sprint("d", i))...)
		}
	}
	const critical = `ALERTS{alertstate="firing",severity="critical"}`
	check := func(at, expr string, clusters ...string) object {
		want := []object{}
		for _, cluster := range clusters {
			want = append(want, object{"labels": fmt.Sprintf("{cluster=%q}", cluster), "value": 1})
		}
		return object{"expr": "count by (cluster) (" + expr + ")", "eval_time": at, "exp_samples": want}
	}
	testRules(t, "4m", object{"interval": "4m", "input_series": input, "promql_expr_test": []object{
		check("12m", critical),
		check("20m", critical, "dead", "dropped", "back"),
		check("2h", critical, "dead", "dropped"),
		check("50h", "count_over_time("+critical+"[49h]) >= 49 * 15", "dead", "dropped"),
		check("50h", "last_over_time("+critical+"[50h])", "dead", "dropped", "back"),
	}})
}

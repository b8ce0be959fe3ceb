// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/replicated"
)

const scrapeToken = "0123456789abcdef0123456789abcdef"

// prometheus is a real Prometheus with the alert rules of the release. It scrapes several clusters in one job.
type prometheus struct {
	t       *testing.T
	dir     string
	addr    string
	targets []map[string]any
}

func (p *prometheus) write(name string, content []byte) string {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	testtext.WriteFile(p.t, path, content)
	return path
}

// watch starts the daemons of a cluster, and makes them targets.
func (p *prometheus) watch(name string, k *keepers, data bool) *keepers {
	token := p.write("token", []byte(scrapeToken+"\n"))
	for _, d := range k.daemons {
		addr := fmt.Sprint("127.0.0.1:", testport.Reserve(p.t))
		d.env = []string{"EVENSONG_ADMIN_LISTEN=" + addr, "EVENSONG_ADMIN_TOKEN_FILE=" + token}
		if data {
			d.env = append(d.env, "EVENSONG_DATA_VOTERS="+strings.Join(k.voters(), ","))
		}
		d.start()
		labels := map[string]string{"cluster": name, "instance": d.name}
		p.targets = append(p.targets, map[string]any{"targets": []string{addr}, "labels": labels})
	}
	if data {
		k.whole()
		k.add(k.daemons[0], 5)
	}
	return k
}

func (p *prometheus) start() {
	rules, err := filepath.Abs("../../../release/files/alerts.yml")
	if err != nil {
		p.t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "check", "rules", rules).CombinedOutput(); err != nil {
		p.t.Fatalf("promtool: %v\n%s", err, out)
	}
	config, err := json.Marshal(map[string]any{ // JSON is YAML, too
		"global":     map[string]string{"scrape_interval": "2s", "evaluation_interval": "1s"},
		"rule_files": []string{rules},
		"scrape_configs": []map[string]any{{
			"job_name": "evensong", "authorization": map[string]string{"credentials": scrapeToken}, "static_configs": p.targets,
		}},
	})
	if err != nil {
		p.t.Fatal(err)
	}
	p.addr = fmt.Sprint("127.0.0.1:", testport.Reserve(p.t))
	cmd := exec.Command("prometheus", "--config.file", p.write("prometheus.yml", config), "--log.level", "error",
		"--storage.tsdb.path", filepath.Join(p.dir, "data"), "--web.listen-address", p.addr)
	testcluster.Launch(p.t, cmd)
}

// query returns the series of an expression as sorted texts: cluster, daemon, and the name of an alert.
func (p *prometheus) query(expr string) (list []string, err error) {
	c := http.Client{Timeout: 20 * time.Second}
	r, err := c.Get("http://" + p.addr + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	var answer struct {
		Error string
		Data  struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil || answer.Error != "" {
		return nil, fmt.Errorf("%s: %v %s", r.Status, err, answer.Error)
	}
	for _, s := range answer.Data.Result {
		list = append(list, strings.TrimSpace(s.Metric["cluster"]+" "+s.Metric["instance"]+" "+s.Metric["alertname"]))
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

// await waits until an expression has exactly these series.
func (p *prometheus) await(limit time.Duration, expr string, want ...string) {
	p.t.Helper()
	slices.Sort(want)
	for begin := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		got, err := p.query(expr)
		if err == nil && slices.Equal(got, want) {
			p.t.Logf("after %v: %s: %q", time.Since(begin).Round(time.Second), expr, got)
			return
		}
		if time.Since(begin) > limit {
			p.t.Fatalf("%s:\ngot  %q (%v)\nwant %q", expr, got, err, want)
		}
	}
}

// damageLog stops a daemon, overwrites the head of its log, and starts it again.
func damageLog(d *daemon) {
	d.stop()
	for _, path := range d.files("data/log-*") {
		b, err := os.ReadFile(path)
		if err == nil {
			clear(b[:min(len(b), 64)])
			err = os.WriteFile(path, b, 0o600)
		}
		if err != nil {
			d.c.t.Fatal(err)
		}
	}
	d.start()
}

// TestAlerts: a lost majority, a full disk and damaged files each raise their alerts in Prometheus, and no others. A
// rolling restart and a cluster without data raise none.
//
// Most alerts are pending for minutes before they fire. The test waits for that only with EVENSONG_E2E_ALERTS=firing.
func TestAlerts(t *testing.T) {
	t.Parallel()
	enabled(t)
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Skip("NOT RUN: needs Debian's package prometheus")
	}
	p, small := &prometheus{t: t, dir: t.TempDir()}, newKeepers(t, 3)
	mountState(small.daemons[0], "-t", "tmpfs", "-o", "size=32m", "none")
	healthy := p.watch("healthy", newKeepers(t, 3), true)
	p.watch("plain", newKeepers(t, 2), false)
	minority := p.watch("minority", newKeepers(t, 3), true)
	disks := p.watch("disks", small, true)
	lone := p.watch("lone", newKeepers(t, 1), true)
	p.start()

	// A busy machine can cause the alerts about processor time, disk speed and lost packets with good reason.
	const alerts = `ALERTS{alertname!~"Evensong(Stalls|DaemonFlaps|MembershipUnstable|` +
		`CommitsSlow|PacketLoss|ReceiveBufferFull|SendBufferFull)"}`
	p.await(time.Minute, fmt.Sprintf("count(evensong_ready == 1) == %d", len(p.targets)), "")
	p.await(time.Minute, alerts)
	healthy.showLocks(p)

	minority.daemons[1].kill()
	minority.daemons[2].kill()
	disks.daemons[0].fillDisk(32 << 20)
	damageLog(disks.daemons[1]) // it copies the data from the others
	damageLog(lone.daemons[0])  // it has no others
	for _, d := range healthy.daemons {
		d.stop()
		d.start()
		healthy.whole()
	}
	want := []string{
		"minority d1 EvensongUpdatesWait", "minority d1 EvensongDaemonMissing",
		"minority d2 EvensongDown", "minority d3 EvensongDown",
		"disks d1 EvensongDiskFull", "disks d2 EvensongDataRepaired",
		"lone d1 EvensongDataDamaged", "lone d1 EvensongUpdatesWait",
	}
	p.await(time.Minute, alerts, want...)
	if os.Getenv("EVENSONG_E2E_ALERTS") == "firing" {
		p.await(7*time.Minute, `ALERTS{alertstate="firing"}`, want...)
	}
	p.await(time.Minute, `last_over_time(ALERTS{alertstate="firing",cluster=~"healthy|plain"}[1h])`)
}

// showLocks holds a lock that another program waits for. Each daemon reports both, and the commit times of the updates.
func (k *keepers) showLocks(p *prometheus) {
	all := []string{"healthy d1", "healthy d2", "healthy d3"}
	k.with(k.daemons[0], func(ctx context.Context, s *replicated.Space) error {
		second := make(chan error, 1)
		err := s.Lock(ctx, "job", func(context.Context, replicated.Token) error {
			go func() { second <- s.Lock(ctx, "job", func(context.Context, replicated.Token) error { return nil }) }()
			p.await(time.Minute, "evensong_data_locks_held == 1 and evensong_data_lock_waiters == 1", all...)
			return nil
		})
		if err != nil {
			return err
		}
		return <-second
	})
	p.await(time.Minute, `evensong_data_locks_held{cluster="healthy"} == 0`, all...)
	p.await(time.Minute, `evensong_data_commit_seconds_count{cluster="healthy",instance="d1"} >= 5`, all[0])
}

// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"golang.org/x/time/rate"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testwait"
)

const (
	requestsPerSecond = 200
	// someRevisions is the progress that a run awaits before and after each fault. So a slow machine checks no less.
	someRevisions = 40
	checkTime     = 5 * time.Minute
)

func TestMain(m *testing.M) {
	// Each write without an answer can double the checker's search. With this limit, most outlast a change of the ring.
	traffic.RequestTimeout = time.Second
	cluster.Main(m)
}

func TestRobustness(t *testing.T) {
	runs, err := strconv.Atoi(cmp.Or(os.Getenv("EVENSONG_ROBUSTNESS"), "4"))
	if err != nil || runs < 1 {
		t.Fatal("set EVENSONG_ROBUSTNESS to the number of runs")
	}
	runAll(t, runs)
}

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { cluster.RunMutants(t, "TestPlanted") }

func TestPlanted(t *testing.T) {
	testmutant.Planted(t)
	runAll(t, 32)
}

var workloads = []struct {
	name string
	traffic.Traffic
}{
	{"kubernetes", traffic.Kubernetes},
	{"leases", traffic.EtcdPutDeleteLease},
	{"kubernetes-deletes", traffic.KubernetesCreateDelete},
	{"leases", traffic.EtcdPutDeleteLease},
}

// runAll starts no further run after a failure. The number of a run decides its traffic, read mode and faults.
func runAll(all *testing.T, runs int) {
	for n := range runs {
		w, reads := workloads[n/2%len(workloads)], [2]string{"majority", "lease"}[n%2]
		all.Run(fmt.Sprint(n, "-", w.name, "-", reads), func(t *testing.T) {
			t.Parallel()
			if all.Failed() {
				t.Skip("another run has failed")
			}
			r := &run{t: t, rand: rand.New(rand.NewPCG(uint64(n), 0))}
			flags := []string{"--etcd-reads", reads, "--dangerous-monitor=true"}
			r.Cluster = cluster.Start(t, cluster.Options{Flags: flags})
			if reads == "lease" {
				r.delayDetection()
			}
			reports := r.record(w.Traffic)
			r.judge(w.Traffic, reports, r.committed())
		})
	}
}

// run is one cluster with its clients.
type run struct {
	*cluster.Cluster
	t    *testing.T
	rand *rand.Rand
	seen [3]atomic.Int64 // by daemon: its watcher has all events up to this revision

	archiving sync.Mutex
	wipes     [3]int // by daemon
}

func (r *run) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// record runs traffic and faults, and returns the histories of all clients.
func (r *run) record(load traffic.Traffic) []report.ClientReport {
	ctx, cancel := context.WithCancel(r.t.Context())
	clients := client.NewSet(identity.NewIDProvider(), time.Now())
	var loops, watchers sync.WaitGroup
	finish := make(chan struct{})
	stop := sync.OnceFunc(func() { close(finish) })
	defer func() {
		stop()
		cancel()
		loops.Wait()
		watchers.Wait()
		clients.Close()
	}()
	r.must(traffic.CheckEmptyDatabaseAtStart(ctx, zap.NewNop(), r.URLs(), clients))
	for i, d := range r.Daemons {
		c, err := clients.NewClient([]string{d.URL})
		r.must(err)
		watchers.Go(func() { follow(ctx, c, &r.seen[i]) })
	}
	watchers.Go(func() { r.keepArchiving(ctx) })
	r.startTraffic(ctx, load, clients, &loops, finish)
	r.awaitProgress(0, 1, 2)
	faults := []func(){r.injectFault, r.injectFault, r.wipe, r.wipe}[:3+r.rand.IntN(2)]
	for _, i := range r.rand.Perm(len(faults)) {
		faults[i]()
		r.awaitProgress(0, 1, 2)
	}
	stop()
	loops.Wait()
	r.awaitRevision(r.putLast(clients), 0, 1, 2)
	cancel()
	watchers.Wait()
	return clients.Reports()
}

func (r *run) startTraffic(ctx context.Context, load traffic.Traffic, clients *client.ClientSet, loops *sync.WaitGroup,
	finish <-chan struct{}) {
	limiter, urls := rate.NewLimiter(requestsPerSecond, 10), r.URLs()
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	writers := &traffic.KeyValue{MemberClientCount: 6, ClusterClientCount: 1}
	r.must(traffic.SimulateKeyValueTraffic(ctx, loops, writers, urls, clients, load, traffic.RunTrafficLoopParam{
		QPSLimiter: limiter, IDs: clients.IdentityProvider(), LeaseIDStorage: identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(3), KeyStore: keys, Storage: objects,
		Finish: finish,
	}))
	starts := traffic.Range{Min: -40, Max: 10}
	watch := traffic.Watch{MemberClientCount: 3, ClusterClientCount: 1, RevisionOffsetRange: starts}
	r.must(traffic.SimulateWatchTraffic(ctx, loops, &watch, urls, clients, load, traffic.RunWatchLoopParam{
		Config: watch, QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: finish, Logger: zap.NewNop(),
	}))
	// With the longer period, a daemon that returns usually has the history that its watchers need. All runs compact
	// like Kubernetes: the other loop panics if a daemon that starts reports an old revision.
	period := [2]time.Duration{200, 1500}[r.rand.IntN(2)] * time.Millisecond
	compact := traffic.RunCompactLoopParam{Period: period, Finish: finish}
	r.must(traffic.SimulateCompactionTraffic(ctx, loops, nil, urls, clients, traffic.Kubernetes, compact))
}

// follow watches all keys at one daemon through all faults, and asks for progress often.
func follow(ctx context.Context, c *client.RecordingClient, seen *atomic.Int64) {
	var asker sync.WaitGroup
	defer asker.Wait()
	asker.Go(func() {
		for ctx.Err() == nil {
			_ = c.RequestProgress(ctx) // the next one repeats it
			time.Sleep(25 * time.Millisecond)
		}
	})
	for ctx.Err() == nil {
		for answer := range c.Watch(ctx, "", seen.Load()+1, true, true, true) {
			switch {
			case answer.CompactRevision != 0:
				seen.Store(answer.CompactRevision - 1)
			case answer.IsProgressNotify():
				seen.Store(answer.Header.Revision)
			case len(answer.Events) > 0:
				seen.Store(answer.Events[len(answer.Events)-1].Kv.ModRevision)
			}
		}
	}
}

// awaitProgress waits until the watchers of some daemons have seen new revisions.
func (r *run) awaitProgress(daemons ...int) {
	r.t.Helper()
	r.awaitRevision(max(r.seen[0].Load(), r.seen[1].Load(), r.seen[2].Load())+someRevisions, daemons...)
}

func (r *run) awaitRevision(revision int64, daemons ...int) {
	r.t.Helper()
	for _, i := range daemons {
		testwait.Until(r.t, func() bool { return r.seen[i].Load() >= revision }, func() string {
			return fmt.Sprintf("the watcher at %s has revision %d, want %d",
				r.Daemons[i].Name, r.seen[i].Load(), revision)
		})
	}
}

// putLast returns the revision of a final write. The checker needs one to bound the writes whose outcome is unknown.
func (r *run) putLast(clients *client.ClientSet) (revision int64) {
	c, err := clients.NewClient(r.URLs())
	r.must(err)
	testwait.Until(r.t, func() bool {
		answer, err := c.Put(testwait.Context(r.t), "last", strconv.Itoa(clients.IdentityProvider().NewRequestID()))
		if err == nil {
			revision = answer.Header.Revision
		}
		return err == nil
	}, "the last write fails")
	return revision
}

// judge fails unless each check has run and passed.
func (r *run) judge(load traffic.Traffic, reports []report.ClientReport, committed []model.EtcdRequest) {
	log := zaptest.NewLogger(r.t, zaptest.Level(zap.ErrorLevel))
	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	result := validate.ValidateAndReturnVisualize(log, config, reports, committed, checkTime)
	for _, check := range []struct {
		name string
		validate.Result
	}{
		{"assumptions", result.Assumptions}, {"linearization", result.Linearization.Result},
		{"watch", result.Watch}, {"serializable", result.Serializable},
	} {
		if check.Status == validate.Failure {
			r.t.Errorf("%s: %s", check.name, check.Message)
		} else if check.Status != validate.Success {
			r.t.Errorf("the check %q has no verdict: %s", check.name, cmp.Or(check.String(), "skipped"))
		}
	}
	watches := traffic.CalculateWatchStats(reports, 0, time.Hour)
	r.t.Logf("%d committed requests, %d events, %d progress notices; outcomes: %v",
		len(committed), watches.Events, watches.ProgressNotifies, countOutcomes(reports))
	if watches.Events == 0 || watches.ProgressNotifies == 0 {
		r.t.Error("the history has too little for the checks of watches")
	}
	if r.t.Failed() { // the flag -artifacts keeps the file
		b, err := json.MarshalIndent(map[string]any{"clients": reports, "committed": committed}, "", " ")
		r.must(err)
		r.must(os.WriteFile(filepath.Join(r.t.ArtifactDir(), "history.json"), b, 0o644))
	}
}

func countOutcomes(reports []report.ClientReport) map[string]int {
	counts := map[string]int{}
	for _, c := range reports {
		for _, op := range c.KeyValue {
			counts[fmt.Sprintf("%.80s", cmp.Or(op.Output.(model.MaybeEtcdResponse).Error, "answered"))]++
		}
	}
	return counts
}

// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
)

// A shape is a number of keys, and the bytes of each with its value.
type shape struct{ keys, bytes int }

var (
	largeValues = shape{600_000, 3000}
	smallValues = shape{3_000_000, 100}
)

// tenth returns the prefix of a tenth of the keys.
func tenth(i int) string { return fmt.Sprint("/registry/resources-", i%10, "/") }

// scattered returns a key of 30 bytes. Consecutive numbers give keys that are far apart.
func scattered(i int) string { return fmt.Sprintf("%s%08x", tenth(i), uint32(i)*2654435761) }

func (s shape) put(i int) clientv3.Op {
	key := scattered(i)
	return clientv3.OpPut(key, strings.Repeat(string(rune('a'+i%26)), s.bytes-len(key)))
}

// fill puts the keys of some tenths.
func (s shape) fill(t testing.TB, etcd *clientv3.Client, tenths ...int) {
	const each = 100
	for _, first := range tenths {
		parallel(t, s.keys/10/each, 4, func(n int) error {
			var ops []clientv3.Op
			for i := range each {
				ops = append(ops, s.put(first+10*(n*each+i)))
			}
			_, err := etcd.Txn(t.Context()).Then(ops...).Commit()
			return err
		})
	}
}

var allTenths = []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}

// processorTime returns the time that the threads of a process have run.
func processorTime(t testing.TB, p *testcluster.Process) (sum time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.PID())) // the pattern is valid
	for _, path := range threads {
		ns, err := strconv.ParseInt(strings.Fields(string(testtext.ReadFile(t, path)))[0], 10, 64)
		outside.Check(t, err)
		sum += time.Duration(ns)
	}
	return sum
}

// A site is one daemon with a store of some shape.
type site struct {
	shape
	*cluster.Daemon
	etcd *clientv3.Client
	t    testing.TB
}

func newSite(t testing.TB, s shape) *site {
	d := cluster.Start(t, cluster.Options{Daemons: 1}).Daemons[0]
	x := &site{s, d, outside.Client(t, d.URL), t}
	s.fill(t, x.etcd, allTenths...)
	return x
}

// cost returns the daemon's processor time for each of some requests.
func (x *site) cost(n, callers int, ops func(i int) []clientv3.Op) time.Duration {
	before := processorTime(x.t, x.Process)
	parallel(x.t, n, callers, func(i int) error {
		for _, op := range ops(i) {
			_, err := x.etcd.Do(x.t.Context(), op)
			if err != nil {
				return err
			}
		}
		return nil
	})
	return (processorTime(x.t, x.Process) - before) / time.Duration(n)
}

func (x *site) newKeys(round int) time.Duration {
	return x.cost(3000, 32, func(i int) []clientv3.Op { return []clientv3.Op{x.put(x.keys + 3000*round + i)} })
}

func (x *site) deletedKeys(round int) time.Duration {
	return x.cost(3000, 32, func(i int) []clientv3.Op {
		return []clientv3.Op{clientv3.OpDelete(scattered(x.keys + 3000*round + i))}
	})
}

func (x *site) pages(round int) time.Duration {
	return x.cost(100, 1, func(i int) []clientv3.Op {
		end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(tenth(i)))
		page := clientv3.OpGet(fmt.Sprint(tenth(i), round, i), end, clientv3.WithLimit(500))
		return []clientv3.Op{x.put(i), page}
	})
}

// putsAfterDelete deletes a tenth of the keys, measures the next puts, and then restores the keys.
func (x *site) putsAfterDelete(round int) time.Duration {
	_, err := x.etcd.Delete(x.t.Context(), tenth(round), clientv3.WithPrefix())
	outside.Check(x.t, err)
	defer x.fill(x.t, x.etcd, round%10)
	return x.cost(3000, 32, func(i int) []clientv3.Op { return []clientv3.Op{clientv3.OpPut("small", fmt.Sprint(i))} })
}

// start restarts the daemon, and returns its processor time until it has answered a read.
func (x *site) start(int) time.Duration {
	outside.Check(x.t, x.Signal(syscall.SIGTERM))
	<-x.Ended
	x.Start()
	awaitKeys(x.t, x.URL)
	return processorTime(x.t, x.Process)
}

// awaitKeys returns when a server has answered a read.
func awaitKeys(t testing.TB, url string) {
	for began := time.Now(); time.Since(began) < 5*time.Minute; time.Sleep(20 * time.Millisecond) {
		if exists(t, url) {
			return
		}
	}
	t.Fatalf("%s does not answer", url)
}

// exists reports whether a server answers a read soon. A new connection avoids the client's back-off.
func exists(t testing.TB, url string) bool {
	etcd := outside.Client(t, url)
	defer etcd.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := etcd.Get(ctx, scattered(0))
	return err == nil
}

// realStart fills a real etcd, and returns a function like site.start for it.
func realStart(t testing.TB, s shape) func(int) time.Duration {
	program, err := exec.Command("go", "tool", "-n", "server").Output()
	outside.Check(t, err)
	url := "http://" + testport.Addr(t).String()
	line := []string{
		strings.TrimSpace(string(program)), "--data-dir", t.TempDir(),
		"--quota-backend-bytes", fmt.Sprint(int64(8 << 30)),
		"--listen-client-urls", url, "--advertise-client-urls", url, "--unsafe-no-fsync",
		"--listen-peer-urls", "http://" + testport.Addr(t).String(),
		"--heartbeat-interval", "10", "--election-timeout", "100",
	}
	p := outside.Start(t, testcluster.Command(line))
	awaitKeys(t, url)
	s.fill(t, outside.Client(t, url), allTenths...)
	p.Stop(syscall.SIGTERM)
	return func(int) time.Duration {
		p := outside.Start(t, testcluster.Command(line))
		defer p.Stop(syscall.SIGTERM)
		awaitKeys(t, url)
		return processorTime(t, p.Process)
	}
}

// compare measures two things in turn, and reports the medians of the first one and of their ratios.
func compare(b *testing.B, name string, first, second func(round int) time.Duration) {
	b.Run(name, func(b *testing.B) {
		var times, ratios []float64
		for round := 0; b.Loop(); round++ {
			took := first(round)
			times = append(times, float64(took))
			ratios = append(ratios, float64(took)/float64(second(round)))
		}
		slices.Sort(times)
		slices.Sort(ratios)
		b.ReportMetric(times[len(times)/2], "ns/op")
		b.ReportMetric(ratios[len(ratios)/2], "ratio")
	})
}

// BenchmarkLargeStore compares the processor time in a large store with that in a tenth of it, and its start with
// etcd's. Give it at most nine rounds, such as -benchtime 5x. It needs 12 GiB of memory.
func BenchmarkLargeStore(b *testing.B) {
	outside.Long(b)
	for _, s := range []shape{largeValues, smallValues} {
		b.Run(fmt.Sprint(s.keys, "x", s.bytes), func(b *testing.B) {
			large := newSite(b, s)
			small := newSite(b, shape{s.keys / 10, s.bytes})
			b.Logf("%d MiB of keys and values take at most %d MiB", s.keys*s.bytes>>20, peakMiB(b, large.Daemon))
			compare(b, "start", large.start, small.start)
			b.Logf("a start takes at most %d MiB", peakMiB(b, large.Daemon))
			etcdStart := realStart(b, s)
			compare(b, "start-to-etcd", large.start, etcdStart)
			compare(b, "new-key", large.newKeys, small.newKeys)
			compare(b, "deleted-key", large.deletedKeys, small.deletedKeys)
			compare(b, "page", large.pages, small.pages)
			compare(b, "put-after-delete", large.putsAfterDelete, small.putsAfterDelete)
			b.Logf("all work takes at most %d MiB", peakMiB(b, large.Daemon))
			compare(b, "long-log-to-etcd", large.start, etcdStart) // only the daemon has had the further writes
		})
	}
}

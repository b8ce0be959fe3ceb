// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// A narrowRow is an overload on links of 10 Mbit/s, which carry about 36 values of 16 kB a second.
type narrowRow struct {
	api      string // "go" or "etcd"
	callers  int
	deadline time.Duration // zero: none
	fault    string        // when daemon c crashes: "never", "early" or "late". It returns 2 s later.
}

// TestNarrowLinks: a crowd keeps 0.8 of the throughput of ten callers after its first deadline. It is in this package
// because only here both interfaces are available. With EVENSONG_SEEDS=all, it runs the whole table.
func TestNarrowLinks(t *testing.T) {
	testlong.Test(t, "many calls")
	usual := map[narrowRow]bool{
		{"etcd", 450, 0, "late"}:              true,
		{"go", 450, 5 * time.Second, "early"}: true,
		{"go", 450, 5 * time.Second, "late"}:  true,
		{"go", 450, 0, "late"}:                true,
	}
	for _, api := range []string{"go", "etcd"} {
		for _, callers := range []int{450, 2000} {
			for _, deadline := range []time.Duration{time.Second, 5 * time.Second, 30 * time.Second, 0} {
				for _, fault := range []string{"never", "early", "late"} {
					row := narrowRow{api, callers, deadline, fault}
					if usual[row] || os.Getenv("EVENSONG_SEEDS") == "all" {
						t.Run(fmt.Sprintf("%s-%d-%v-%s", api, callers, deadline, fault), func(t *testing.T) {
							synctest.Test(t, row.check)
						})
					}
				}
			}
		}
	}
}

func (row narrowRow) check(t *testing.T) {
	s := newTrio(t)
	s.run("abc")
	put := s.putter(row.api)
	s.setLinks(10_000_000)
	few := mean(row.crowd(t, put, 10, 3*time.Second, 4*time.Second))
	time.Sleep(3 * time.Second)

	warm, length := cmp.Or(row.deadline, 5*time.Second), 20*time.Second
	if row.fault != "never" { // the catch-up alone costs ten callers the work of 3 s
		length = time.Minute
	}
	if row.deadline == 0 { // duplicates would come only after the first call of each caller
		length = max(length, time.Duration(row.callers)*50*time.Millisecond)
	}
	measured := make(chan []int64, 1)
	go func() { measured <- row.crowd(t, put, row.callers, warm, length) }()
	if at, ok := map[string]time.Duration{"early": 50 * time.Millisecond, "late": warm + 2*time.Second}[row.fault]; ok {
		time.Sleep(at)
		s.fixture.Host(trioAddr('c')).Crash()
		time.Sleep(2 * time.Second)
		s.start("c")
	}
	each := <-measured
	many, atFirst := mean(each), mean(each[:min(len(each), 25)]) // a long run must not hide a dip after the fault
	t.Logf("ten callers complete %.1f writes a second, and the crowd %.1f: %.2f, and %.2f in the first 25 s",
		few, many, many/few, atFirst/few)
	if few < 30 || min(many, atFirst) < 0.8*few {
		t.Error("GOODPUT: the throughput is too low")
	}
	s.setLinks(8_000_000_000)
}

func (s *trio) setLinks(bitsPerSecond int64) {
	byteTime := 8 * time.Second / time.Duration(bitsPerSecond)
	for name := range s.rigs {
		h := s.fixture.Host(trioAddr(name))
		h.Locked(func() { h.Out.Queue, h.Out.ByteTime = 100*time.Millisecond, byteTime })
	}
}

// putter returns a function that puts a value of 16 kB at daemon a.
func (s *trio) putter(api string) func(ctx context.Context, key string) error {
	a, value := s.rigs['a'], make([]byte, 16000)
	rand.Read(value)
	if api == "go" {
		space := must(a.Open(a.ctx, "shop", replicated.WithCodec(replicated.Raw{})))
		s.t.Cleanup(func() { _ = space.Close() })
		m := must(replicated.OpenMap[[]byte](a.ctx, space, "m"))
		return func(ctx context.Context, key string) error { return m.Put(ctx, key, value) }
	}
	var clients [6]pb.KVClient
	for i := range clients {
		clients[i] = pb.NewKVClient(a.dial())
	}
	var turn atomic.Int64
	return func(ctx context.Context, key string) error {
		kv := clients[turn.Add(1)%int64(len(clients))]
		return failure(kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value}))
	}
}

// crowd returns the writes that succeed in each second after a warm-up.
func (row narrowRow) crowd(t *testing.T, put func(context.Context, string) error, callers int,
	warm, length time.Duration,
) []int64 {
	running, stop := context.WithCancel(t.Context())
	var succeeded atomic.Int64
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			for running.Err() == nil {
				ctx, cancel := running, func() {}
				if row.deadline > 0 {
					ctx, cancel = context.WithTimeout(running, row.deadline)
				}
				err := put(ctx, fmt.Sprint(i%20))
				cancel()
				if err == nil {
					succeeded.Add(1)
				} else {
					time.Sleep(25 * time.Millisecond)
				}
			}
		})
	}
	time.Sleep(warm)
	succeeded.Store(0)
	each := make([]int64, length/time.Second)
	for i := range each {
		time.Sleep(time.Second)
		each[i] = succeeded.Swap(0)
	}
	stop()
	all.Wait()
	t.Logf("writes of %d callers in each second: %v", callers, each)
	return each
}

func mean(each []int64) float64 {
	var sum int64
	for _, n := range each {
		sum += n
	}
	return float64(sum) / float64(len(each))
}

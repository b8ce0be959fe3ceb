// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bufio"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/server/goruntime"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// watchOn opens a stream with one watcher on a connection, and waits until that exists.
func watchOn(ctx context.Context, conn grpc.ClientConnInterface, create *pb.WatchCreateRequest,
	options ...grpc.CallOption,
) pb.Watch_WatchClient {
	w := must(pb.NewWatchClient(conn).Watch(ctx, options...))
	must(0, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	first := must(w.Recv())
	if !first.Created || first.Canceled {
		panic(fmt.Sprint("the first answer is ", first))
	}
	return w
}

// dialPausing returns a connection that reads little of a stream before the program asks for it.
func (r *rig) dialPausing() *grpc.ClientConn {
	return r.dial(grpc.WithStaticStreamWindowSize(64 << 10))
}

func (r *rig) deletePrefix(prefix string) int64 {
	keys := watchOfPrefix(prefix)
	return must(r.DeleteRange(r.ctx, &pb.DeleteRangeRequest{Key: keys.Key, RangeEnd: keys.RangeEnd})).Header.Revision
}

func watchOfPrefix(prefix string) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "~"), PrevKv: true}
}

// Paused streams hold one copy of a large revision. They delay no other stream, and lose nothing.
func TestPausedStreamsShareRevision(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, pausedStreamsShareRevision)
}

func pausedStreamsShareRevision(t *testing.T) {
	const revisionBytes = 4 << 20
	r := newVirtualRig(t, withSmallMemory)
	n := r.fill("k", 4096, revisionBytes/4096)
	var paused []pb.Watch_WatchClient
	for range 20 {
		paused = append(paused, watchOn(r.ctx, r.dialPausing(), watchOfPrefix("k")))
	}
	healthy := r.watch(r.ctx, watchOfPrefix("k"))
	before := r.budget().Used()
	r.deletePrefix("k")
	last := r.put("k", "")
	check := func(w pb.Watch_WatchClient) {
		t.Helper()
		deletes := must(w.Recv()).Events
		put := must(w.Recv()).Events
		if len(deletes) != n || len(deletes[n-1].PrevKv.Value) != revisionBytes/4096 || put[0].Kv.ModRevision != last {
			t.Errorf("%d of %d deletes, and then %v", len(deletes), n, put)
		}
	}
	check(healthy)
	used := r.budget().Used() - before
	if used < revisionBytes || used > 2*revisionBytes {
		t.Errorf("the paused streams hold %d bytes", used)
	}
	for _, w := range paused {
		check(w)
	}
}

// A paused connection encodes only a few large revisions, however many ranges it watches.
func TestPausedConnectionTakesLittle(t *testing.T) {
	testlong.Test(t, "100 MiB of events")
	synctest.Test(t, pausedConnectionTakesLittle)
}

func pausedConnectionTakesLittle(t *testing.T) {
	r := newVirtualRig(t, withSmallMemory)
	n := r.fill("k", 8, 1<<20)
	conn := r.dialPausing()
	const streams = 12 // together they need more than the budget
	counts := make(chan int, streams)
	resume := make(chan struct{})
	for i := range streams {
		create := watchOfPrefix("k")
		create.RangeEnd = fmt.Append(create.RangeEnd, i)
		w := watchOn(r.ctx, conn, create)
		go func() {
			<-resume
			answer, _ := w.Recv()
			counts <- len(answer.GetEvents())
		}()
	}
	healthy := r.watch(r.ctx, watchOfPrefix("k"))
	r.deletePrefix("k")
	got := len(must(healthy.Recv()).Events)
	close(resume)
	for range streams {
		got += <-counts
	}
	if got != (streams+1)*n {
		t.Errorf("the streams have %d events, want %d for each", got, n)
	}
}

// A revision that can never fit cancels its watchers with the reason, and no other watcher of their stream.
func TestRevisionIsTooLarge(t *testing.T) {
	testlong.Test(t, "78 MiB of data")
	synctest.Test(t, revisionIsTooLarge)
}

func revisionIsTooLarge(t *testing.T) {
	r := newVirtualRig(t, withSmallMemory)
	r.fill("j", 12, 1<<20)
	n := r.fill("k", 66, 1<<20)
	w := r.watch(r.ctx, watchOfPrefix("k"))
	small := &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	must(0, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: small}}))
	must(w.Recv())
	revision := r.deletePrefix("k")
	for range 2 {
		answer := must(w.Recv())
		reason := answer.CancelReason
		isCanceled := answer.Canceled && answer.CompactRevision == revision+1 && strings.Contains(reason, "MiB")
		lacksCancel := answer.WatchId == 0 && !isCanceled
		lacksEvents := answer.WatchId == 1 && len(answer.Events) != n
		if lacksCancel || lacksEvents {
			t.Errorf("watcher %d gets %d events, and the reason %q", answer.WatchId, len(answer.Events), reason)
		}
	}
	if r.logged("is too large for this watcher") != 1 {
		t.Error("the log lacks the reason")
	}

	create := `{"create_request":{"key":"ag==","range_end":"aw==","prev_kv":true}}`
	lines := bufio.NewReader(r.request("POST", "/v3/watch", strings.NewReader(create)).Body)
	must(lines.ReadString('\n'))
	create = strings.Replace(create, "true", `true,"fragment":true`, 1)
	fragments := bufio.NewReader(r.request("POST", "/v3/watch", strings.NewReader(create)).Body)
	must(fragments.ReadString('\n'))
	r.deletePrefix("j")
	for range 12 {
		line := must(fragments.ReadString('\n'))
		if !strings.Contains(line, "DELETE") {
			t.Fatalf("in JSON, a fragment is %.200s", line)
		}
	}
	line := must(lines.ReadString('\n'))
	if !strings.Contains(line, "is too large for this watcher") {
		t.Errorf("in JSON, the watcher gets %.200s", line)
	}
}

// A waiter for a lock finds the end of the holder's key in a revision that is a span.
func TestLockWaitsThroughSpan(t *testing.T) { synctest.Test(t, lockWaitsThroughSpan) }

func lockWaitsThroughSpan(t *testing.T) {
	// Small memory forces a span. With the usual memory, the delete of the longest key fits into a batch.
	r := newVirtualRigWith(t, func(c *setup.Config) { c.Memory = goruntime.Memory{Bytes: smallMemory, By: "the test"} })
	locks := lockpb.NewLockClient(r.conn)
	name := []byte(strings.Repeat("n", 60<<10))
	holder := must(locks.Lock(r.ctx, &lockpb.LockRequest{Name: name, Lease: r.lease()}))
	locked := make(chan error)
	go func() { locked <- failure(locks.Lock(r.ctx, &lockpb.LockRequest{Name: name, Lease: r.lease()})) }()
	testwait.Until(t, func() bool { return r.count() == 2 }, "the waiter")
	r.put(string(holder.Key), strings.Repeat("v", 1<<20))
	must(locks.Unlock(r.ctx, &lockpb.UnlockRequest{Key: holder.Key}))
	must(0, <-locked)
}

// An idle watcher hears the revision as often as the settings in force say.
func TestProgressInterval(t *testing.T) {
	const settings = "DataVoters = { d0 }; EtcdListen = 127.0.0.1:0; EtcdProgressInterval = "
	s := newSite(t, nil, settings+"3600000")
	c := s.dial(0, nil)
	s.want(nil, putting(s.ctx, c, false))
	w := watchOn(s.ctx, c, &pb.WatchCreateRequest{Key: []byte("quiet"), ProgressNotify: true})
	put := must(pb.NewKVClient(c).Put(s.ctx, &pb.PutRequest{Key: []byte("busy")}))
	s.configure(0, settings+"100")
	s.reload(0)
	for range 2 {
		notice := must(w.Recv())
		if notice.Header.Revision != put.Header.Revision || len(notice.Events) > 0 {
			t.Errorf("the notice is %v", notice)
		}
	}
}

// Streams of one range get each event once and in order, at whatever pace they read, and while others end.
func TestStreamsAtDifferentPaces(t *testing.T) { synctest.Test(t, streamsAtDifferentPaces) }

func streamsAtDifferentPaces(t *testing.T) {
	const streams, puts = 30, 300
	r := newVirtualRig(t)
	conn := r.dialPausing()
	first := r.put("other", "") + 1
	written := make(chan struct{})
	var readers sync.WaitGroup
	for i := range streams {
		ctx, end := context.WithCancel(r.ctx)
		w := watchOn(ctx, conn, watchOfPrefix("k"))
		readers.Go(func() {
			defer end()
			want := puts
			switch i % 3 {
			case 1:
				<-written
			case 2:
				want = i * puts / streams
			}
			for n := 0; n < want; {
				for _, e := range must(w.Recv()).Events {
					if e.Kv.ModRevision != first+2*int64(n) || len(e.Kv.Value) != n*n%5000 {
						t.Errorf("event %d of stream %d is %.80v", n, i, e)
						return
					}
					n++
				}
			}
		})
	}
	for n := range puts {
		r.put(fmt.Sprint("k", n%7), strings.Repeat("v", n*n%5000))
		r.put("other", "")
	}
	close(written)
	readers.Wait()
}

// A stream that ends with unread events keeps its place in the budget, because gRPC keeps these events.
func TestEndedStreamCountsUntilItIsRead(t *testing.T) {
	synctest.Test(t, endedStreamCountsUntilItIsRead)
}

func endedStreamCountsUntilItIsRead(t *testing.T) {
	r := newVirtualRig(t)
	w := watchOn(r.ctx, r.dialPausing(), watchOfPrefix("k"))
	healthy := r.watch(r.ctx, watchOfPrefix("k"))
	r.put("k", strings.Repeat("v", 100<<10))
	must(healthy.Recv())
	tooLong := &pb.WatchCreateRequest{Key: make([]byte, receiveBytes)}
	before := r.budget().Used()
	_ = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: tooLong}})
	for range 20 {
		r.put("other", "")
	}
	synctest.Wait()
	used := r.budget().Used()
	if used <= before-streamBytes {
		t.Errorf("the budget counts %d bytes, and %d before the end", used, before)
	}
	must(w.Recv())
	_, err := w.Recv()
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the stream ends with %v", err)
	}
}

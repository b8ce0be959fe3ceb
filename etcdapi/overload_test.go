// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/dataserver"
	"evensong/internal/testing/testlong"
)

// putFor lets callers with a deadline of 1 s put values for 5 s.
func (r *rig) putFor(callers int) (succeeded, failed int64) {
	var good, bad atomic.Int64
	var all sync.WaitGroup
	end, value := time.Now().Add(5*time.Second), bytes.Repeat([]byte("ab"), 2000)
	for i := range callers {
		all.Go(func() {
			for time.Now().Before(end) {
				ctx, cancel := context.WithTimeout(r.ctx, time.Second)
				_, err := r.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, i), Value: value})
				cancel()
				if err != nil {
					bad.Add(1)
				} else if time.Now().Before(end) {
					good.Add(1)
				}
			}
		})
	}
	all.Wait()
	return good.Load(), bad.Load()
}

// On slow disks, fifteen times the callers keep most of the throughput, and calls for leases do not wait with them.
func TestOverloadedDisks(t *testing.T) {
	testlong.Test(t, "many calls")
	synctest.Test(t, func(t *testing.T) {
		s := newTrio(t)
		s.run("abc")
		s.setDisks("abc", diskNarrow)
		a := s.rigs['a']
		few, failed := a.putFor(60)
		if failed > 0 {
			t.Errorf("%d calls of 60 callers fail", failed)
		}
		leases := pb.NewLeaseClient(a.dial())
		granted := make(chan error)
		go func() {
			time.Sleep(3 * time.Second)
			ctx, cancel := context.WithTimeout(a.ctx, 300*time.Millisecond)
			defer cancel()
			_, _ = leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 7, TTL: 600}) // it is sent, although its answer comes late
			time.Sleep(2 * time.Second)
			_, err := a.LeaseRevoke(a.ctx, &pb.LeaseRevokeRequest{ID: 7})
			granted <- err
		}()
		many, failed := a.putFor(900)
		unsent := a.metric("evensong_etcd_unsent_writes_total")
		t.Logf("60 callers complete %d calls, and 900 complete %d; %d fail, and %v are unsent", few, many, failed, unsent)
		if many*10 < few*6 || unsent < float64(failed)/2 {
			t.Error("the daemon works for callers that have gone, or does not count the unsent calls")
		}
		if err := <-granted; err != nil {
			t.Errorf("the port has passed over a lease: %v", err)
		}
	})
}

// putAtOnce lets 200 callers put a value each, and returns how many calls end with each code.
func (r *rig) putAtOnce(ctx context.Context) map[codes.Code]int {
	const callers = 200
	ends := make(chan codes.Code)
	for range callers {
		go func() {
			_, err := r.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 16000)})
			ends <- status.Code(err)
		}()
	}
	counts := map[codes.Code]int{}
	for range callers {
		counts[<-ends]++
	}
	return counts
}

// An outage is no overload: calls get the daemon's error. Neither it nor a cancellation counts as an unsent write.
func TestGateWithoutOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTrio(t)
		s.run("abc")
		a := s.rigs['a']
		put := func(deadline, canceled time.Duration, want codes.Code) {
			ctx, cancel := context.WithTimeout(a.ctx, deadline)
			defer time.AfterFunc(canceled, cancel).Stop()
			ends, unsent := a.putAtOnce(ctx), a.metric("evensong_etcd_unsent_writes_total")
			delete(ends, codes.OK)
			if len(ends) != 1 || ends[want] == 0 || unsent != 0 {
				t.Errorf("calls end with %v, want only %v; %v count as unsent", ends, want, unsent)
			}
		}
		s.setDisks("abc", diskNarrow)
		put(time.Minute, 100*time.Millisecond, codes.Canceled)
		time.Sleep(time.Second)
		s.stop("bc")
		put(7*time.Second, time.Hour, codes.Unavailable)
		put(5100*time.Millisecond, time.Hour, codes.Unavailable)
		put(time.Second, time.Hour, codes.DeadlineExceeded)
	})
}

// While the ring answers nothing, calls without a deadline do not wait for their turn in the gate.
func TestGateEndsCallsInAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTrio(t)
		s.run("abc")
		s.setDisks("abc", diskHangs)
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(20*time.Second, cancel).Stop()
		began := time.Now()
		ends := s.rigs['a'].putAtOnce(ctx)
		if took := time.Since(began); len(ends) != 1 || ends[codes.Unavailable] == 0 || took > 11*time.Second {
			t.Errorf("HARMLESS: calls end with %v after %v", ends, took)
		}
	})
}

// Neither a timeout nor an outage lets more calls enter than the smallest window.
func TestGateKeepsItsWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g updateGate
		calls := make([]gatedCall, 100)
		for i := range calls {
			calls[i] = gatedCall{Owner: make(chan struct{}, 1), Bytes: 16 << 10, Timeout: dataserver.CallTimeout}
			g.add(time.Now(), &calls[i])
		}
		want := func(after string, entered int) {
			if got := len(calls) - g.gate.Len(); got != entered {
				t.Fatalf("GOODPUT: after %s, %d calls have entered, want %d", after, got, entered)
			}
		}
		want("the start", 4)
		time.Sleep(dataserver.CallTimeout)
		for i := range 4 {
			g.end(&calls[i], &dataserver.Call{Err: dataserver.ErrUnknown})
		}
		want("timeouts", 8)
		g.setCutOff(true)
		for i := range 4 {
			g.end(&calls[4+i], &dataserver.Call{Err: dataserver.ErrNoMajority})
		}
		want("the loss of the quorum", 8)
		g.reset()
		g.setCutOff(false)
		want("its return", 12)
	})
}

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

// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// The steps of etcd's manual for a full store work, and the status shows the room at each of them.
func TestFullStoreRunbook(t *testing.T) {
	const limit, size = 2 << 20, 16 << 10
	for _, way := range []string{"physical", "defragment", "wait"} {
		t.Run(way, func(t *testing.T) {
			testlong.Case(t, way != "physical", "a further full store")
			s := newSite(t, nil, plainPort+"DataLimit = 2MiB")
			conn := s.dial(0, nil)
			r := &rig{KVClient: pb.NewKVClient(conn), ctx: s.ctx}
			maintenance := pb.NewMaintenanceClient(conn)
			status := func() *pb.StatusResponse { return must(maintenance.Status(r.ctx, &pb.StatusRequest{})) }
			put := func(i int) error {
				return failure(r.Put(r.ctx, &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, size)}))
			}
			testwait.Until(t, func() bool { return put(0) == nil && status().DbSizeQuota < 2*limit }, "the limit")
			for range 40 { // the history takes no room
				_ = put(0)
			}
			for i := 1; status().DbSizeQuota-status().DbSize > size+100; i++ {
				wantError(t, put(i), nil)
			}
			wantError(t, put(-1), rpctypes.ErrGRPCNoSpace)

			all := &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
			revision := must(r.DeleteRange(r.ctx, all)).Header.Revision
			st := status()
			if st.DbSize < limit*9/10 || st.DbSizeQuota-st.DbSize < limit*9/10 {
				t.Errorf("after the delete, the status is %v", st)
			}
			must(r.Compact(r.ctx, &pb.CompactionRequest{Revision: revision, Physical: way == "physical"}))
			isFreed := func() bool { return status().DbSizeInUse < size }
			switch way {
			case "defragment":
				must(maintenance.Defragment(r.ctx, &pb.DefragmentRequest{}))
			case "wait":
				testwait.Until(t, isFreed, "the end of the compaction")
			}
			if !isFreed() || status().Header.Revision != revision {
				t.Errorf("after the compaction at %d, the status is %v", revision, status())
			}
		})
	}
}

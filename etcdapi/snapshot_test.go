// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"evensong/daemon"
	"evensong/internal/server/disk"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// internal/testing/testetcd/twin starts a real etcd from a snapshot.

func beginSnapshot(ctx context.Context, conn *grpc.ClientConn) pb.Maintenance_SnapshotClient {
	return must(pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{}))
}

// receive returns the rest of a snapshot.
func receive(stream pb.Maintenance_SnapshotClient) (file []byte, err error) {
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return file, nil
		}
		if err != nil {
			return nil, err
		}
		file = append(file, part.Blob...)
	}
}

// savedRows saves a snapshot, checks it, and returns the rows of its keys as text.
func (r *rig) savedRows() (rows []string) {
	file := must(receive(beginSnapshot(r.ctx, r.conn)))
	content, trailer := file[:len(file)-sha256.Size], file[len(file)-sha256.Size:]
	sum := sha256.Sum256(content)
	path := filepath.Join(r.t.TempDir(), "db")
	err := os.WriteFile(path, content, 0o600)
	if err != nil || !bytes.Equal(sum[:], trailer) {
		r.t.Errorf("the checksum is wrong, or: %v", err)
	}
	db := must(bbolt.Open(path, 0o600, nil))
	defer db.Close()
	tx := must(db.Begin(false))
	defer func() { _ = tx.Rollback() }()
	for err := range tx.Check() {
		r.t.Error(err)
	}
	_ = tx.Bucket([]byte("key")).ForEach(func(row, value []byte) error {
		var kv mvccpb.KeyValue
		err := proto.Unmarshal(value, &kv)
		hasLease := tx.Bucket([]byte("lease")).Get(binary.BigEndian.AppendUint64(nil, uint64(kv.Lease))) != nil
		rows = append(rows, fmt.Sprintf("%d.%d%s %s %d %v", binary.BigEndian.Uint64(row),
			binary.BigEndian.Uint64(row[9:]), row[17:], kv.Key, len(kv.Value), hasLease))
		return err
	})
	return rows
}

// openFiles counts the temporary files that the process has open in a directory, and those that have a name there.
func openFiles(dir string) (n int) {
	links, _ := filepath.Glob("/proc/self/fd/*") // other systems show none
	for _, link := range links {
		path, _ := os.Readlink(link)
		if strings.HasPrefix(path, filepath.Join(dir, ".evensong-")) {
			n++
		}
	}
	return n + len(must(filepath.Glob(filepath.Join(dir, ".evensong-*"))))
}

func withStateDir(dir string) func(*daemon.Config) {
	return func(c *daemon.Config) { c.StateDir = dir }
}

func TestSnapshotRows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testSnapshotRows)
}

func testSnapshotRows(t *testing.T) {
	r := newVirtualRig(t)
	check := func(want ...string) {
		t.Helper()
		got := r.savedRows()
		if !slices.Equal(got, want) {
			t.Errorf("got the rows %q, want %q", got, want)
		}
	}
	check("1.0t  0 false")
	r.put("z", "1")
	r.put("a", "old")
	r.put("a", "newer")
	must(r.Txn(r.ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("m"), Lease: r.lease()}}},
		{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("z")}}},
	}}))
	check("4.0 a 5 false", "5.0 m 0 true", "5.1t z 0 false")
}

func TestManySnapshotsBesideWrites(t *testing.T) {
	testlong.Test(t, "many snapshots on disk")
	synctest.Test(t, manySnapshotsBesideWrites)
}

func manySnapshotsBesideWrites(t *testing.T) {
	dir := t.TempDir()
	r := newVirtualRig(t, withSmallMemory, withStateDir(dir))
	keys := r.fill("k", 3000, 1000)
	var saves sync.WaitGroup
	for i := range 3 * mostSnapshots {
		saves.Go(func() {
			r.put("k000000", fmt.Sprint(i))
			rows := r.savedRows()
			if len(rows) != keys || !strings.HasSuffix(rows[keys-1], " k000000 1 false") {
				t.Errorf("a snapshot has %d of %d keys, or lacks an acknowledged put", len(rows), keys)
			}
		})
	}
	saves.Wait()
	testwait.Until(t, func() bool { return openFiles(dir) == 0 }, "the end of the files")
}

// stallSnapshots takes all turns with clients that read only the first message.
func (r *rig) stallSnapshots(ctx context.Context) (streams []pb.Maintenance_SnapshotClient) {
	r.fill("k", 3000, 1000)
	conn := r.dial(grpc.WithStaticStreamWindowSize(64 << 10))
	for range mostSnapshots {
		stream := beginSnapshot(ctx, conn)
		must(stream.Recv())
		streams = append(streams, stream)
	}
	return streams
}

func TestSnapshotOfClientThatLeaves(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, snapshotOfClientThatLeaves)
}

func snapshotOfClientThatLeaves(t *testing.T) {
	dir := t.TempDir()
	r := newVirtualRig(t, withStateDir(dir))
	ctx, leave := context.WithCancel(r.ctx)
	r.stallSnapshots(ctx)
	named := must(filepath.Glob(filepath.Join(dir, ".evensong-*")))
	if len(named) > 0 && os.PathSeparator == '/' {
		t.Errorf("a kill would leave %v behind", named)
	}
	must(pb.NewMaintenanceClient(r.conn).HashKV(r.ctx, &pb.HashKVRequest{})) // the slow clients keep no view
	leave()
	testwait.Until(t, func() bool { return openFiles(dir) == 0 }, "the end of the files")
	r.savedRows()
}

func TestStalledSnapshotLosesItsTurn(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, stalledSnapshotLosesItsTurn)
}

func stalledSnapshotLosesItsTurn(t *testing.T) {
	dir := t.TempDir()
	r := newVirtualRig(t, withStateDir(dir))
	stalled := r.stallSnapshots(r.ctx)
	start := time.Now()
	must(beginSnapshot(r.ctx, r.conn).Recv())
	waited := time.Since(start)
	if waited != snapshotPatience {
		t.Errorf("the next client gets its turn after %v", waited)
	}
	time.Sleep(snapshotPatience) // that client stalls too
	testwait.Until(t, func() bool { return openFiles(dir) == 0 }, "the end of the files")
	codesSeen := []codes.Code{status.Code(failure(receive(stalled[0]))), status.Code(failure(receive(stalled[1])))}
	if !slices.Contains(codesSeen, codes.Aborted) {
		t.Errorf("the stalled clients get %v", codesSeen)
	}
}

func TestSnapshotLeavesDiskToLog(t *testing.T) {
	defer func() { spareSpace = disk.Spare }()
	var checks atomic.Int64 // that still find space
	spareSpace = func(string) int64 {
		if checks.Add(-1) >= 0 {
			return 1 << 30
		}
		return 4 << 20 // enough for the file, but not for the daemon's own snapshot beside it
	}
	dir := t.TempDir()
	r := newRig(t, withStateDir(dir))
	r.fill("k", 3000, 1000)
	for _, n := range []int64{0, 7} { // before the file, and among the keys
		checks.Store(n)
		_, err := receive(beginSnapshot(r.ctx, r.conn))
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "more of free space") {
			t.Errorf("after %d checks: %v", n, err)
		}
		testwait.Until(t, func() bool { return openFiles(dir) == 0 }, "the end of the file")
	}
}

func TestHashes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testHashes)
}

func testHashes(t *testing.T) {
	r := newVirtualRig(t)
	m := pb.NewMaintenanceClient(r.conn)
	hashKV := func(revision int64) uint32 { return must(m.HashKV(r.ctx, &pb.HashKVRequest{Revision: revision})).Hash }
	r.put("gone", "1")
	first := r.put("a", "1")
	atFirst := hashKV(0)
	r.put("a", "2")
	must(r.DeleteRange(r.ctx, &pb.DeleteRangeRequest{Key: []byte("gone")}))
	last := r.put("b", "1")
	if hashKV(first) != atFirst || hashKV(0) == atFirst {
		t.Error("the hash does not follow the revision")
	}
	atLast := hashKV(0)
	must(r.Compact(r.ctx, &pb.CompactionRequest{Revision: last, Physical: true}))
	a := must(m.HashKV(r.ctx, &pb.HashKVRequest{}))
	if a.Hash != atLast || a.CompactRevision != last || a.HashRevision != last {
		t.Errorf("after the compaction: %v", a)
	}
	wantError(t, failure(m.HashKV(r.ctx, &pb.HashKVRequest{Revision: first})), rpctypes.ErrGRPCCompacted)
	wantError(t, failure(m.HashKV(r.ctx, &pb.HashKVRequest{Revision: last + 1})), rpctypes.ErrGRPCFutureRev)
	whole := func() uint32 { return must(m.Hash(r.ctx, &pb.HashRequest{})).Hash }
	before := whole()
	again := whole()
	r.lease()
	if again != before || whole() == before || hashKV(0) != atLast {
		t.Error("a lease must change Hash, and only that")
	}
}

// While authentication is off, a client that may only read must not get the hashes.
func TestSnapshotWithUsersNeedsRightToChange(t *testing.T) {
	const rules = "allow open name=*\nallow read,change space=etcd name=bob\nallow read name=alice\n"
	s := newSite(t, map[string]string{"users": aliceSecret + bobSecret, "rules": rules},
		passwordsOnly+"AccessRulesFile = DIR/rules; AccessControlPolicy = DENY")
	c := s.dial(0, nil)
	alice := s.login(c, "alice", "secret")
	bob := s.login(c, "bob", "secret")
	saving := func(ctx context.Context) func() error {
		return func() error { return failure(receive(beginSnapshot(ctx, c))) }
	}
	s.want(nil, saving(alice))
	user := &pb.AuthUserAddRequest{Name: "ann", Options: &authpb.UserAddOptions{NoPassword: true}}
	must(pb.NewAuthClient(c).UserAdd(bob, user))
	s.want(rpctypes.ErrGRPCPermissionDenied, saving(alice))
	s.want(nil, saving(bob))
}

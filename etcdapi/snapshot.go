// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
)

// A snapshot is a database of etcd, followed by its SHA-256. The daemon writes the database to a temporary file at its
// own pace. Then it drops its view of the store, and sends the file at the client's pace.

const (
	// mostSnapshots bounds the temporary files. Further calls wait.
	mostSnapshots = 2
	// blobBytes is the size of a message.
	blobBytes = 128 << 10
)

// snapshotPatience is how long a client may read nothing. Then the daemon drops the file, which blocks other snapshots.
const snapshotPatience = time.Minute

// Snapshot sends the keys, leases, users and roles as a snapshot of etcd.
func (s *server) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	ctx := stream.Context()
	err := acquire(ctx, s.snapshotFiles, 1)
	if err != nil {
		return err
	}
	f := &snapshotFile{dir: cmp.Or(s.Host.Config().StateDir, os.TempDir())}
	end := sync.OnceFunc(func() {
		f.close(s.open)
		s.snapshotFiles.Release(1)
	})
	defer func() { go end() }() // the client need not wait until the file's space is free
	var header *pb.ResponseHeader
	err = s.withDump(ctx, 0, func(c *dataserver.Call) error {
		header = s.header(c)
		err := s.authorizeHashes(ctx, c.Dump.Store())
		if err != nil {
			return err
		}
		return s.snapshotError(ctx, f.write(ctx, c.Dump))
	})
	if err != nil {
		return err
	}
	err = s.sendSnapshot(stream, f, header, end)
	if err == nil {
		s.log.Info("a client of etcd's port has saved a snapshot", "peer", clientOf(ctx).RemoteAddr().String(),
			"revision", header.Revision, "bytes", f.size)
	}
	return err
}

// authorizeHashes protects the hashes of passwords while authentication is off. Then each client that may change keys
// can make itself root. A client that may only read cannot.
func (s *server) authorizeHashes(ctx context.Context, st *data.Store) error {
	if st.Auth().Enabled || len(st.Auth().Users) == 0 {
		return nil
	}
	pass, client, err := s.passOf(ctx, access.Change)
	if err == nil && pass.IsStopped(access.Change, st.IsGuarded()) {
		err = dataserver.ErrGuarded
	}
	return s.refusal(client, access.Change, err)
}

// sendSnapshot sends a file and its checksum. It calls abandon if the client stops reading.
func (s *server) sendSnapshot(stream pb.Maintenance_SnapshotServer, f *snapshotFile, h *pb.ResponseHeader,
	abandon func(),
) error {
	ctx := stream.Context()
	stalled := time.AfterFunc(snapshotPatience, abandon)
	defer stalled.Stop()
	in := io.NewSectionReader(f.file, 0, f.size)
	sum := sha256.New()
	buffer := make([]byte, blobBytes)
	for left := f.size; left > 0; {
		blob := buffer[:min(left, blobBytes)]
		_, err := io.ReadFull(in, blob)
		err = cmp.Or(context.Cause(ctx), err)
		if err != nil {
			return s.snapshotError(ctx, err)
		}
		sum.Write(blob)
		left -= int64(len(blob))
		err = stream.Send(&pb.SnapshotResponse{Header: h, RemainingBytes: uint64(left), Blob: blob, Version: version})
		if err != nil {
			return err
		}
		isInTime := stalled.Reset(snapshotPatience)
		if !isInTime {
			return status.Errorf(codes.Aborted, "the client has read nothing of the snapshot for %v", snapshotPatience)
		}
	}
	return stream.Send(&pb.SnapshotResponse{Header: h, Blob: sum.Sum(nil), Version: version})
}

// snapshotError logs a failure of the temporary file, and returns it for the client.
func (s *server) snapshotError(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return clientError(context.Cause(ctx))
	}
	if s.snapshotLog.allows(time.Second) {
		s.log.Warn("the port for etcd's clients cannot write a snapshot", "reason", err.Error())
	}
	// Clients would repeat the call after Unavailable.
	return status.Errorf(codes.FailedPrecondition, "the daemon cannot write the snapshot: %v. "+
		"Use another daemon, or \"evensong data export\", which needs no temporary file", err)
}

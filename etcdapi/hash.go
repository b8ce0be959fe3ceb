// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"hash/crc32"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/internal/proto/dataserver"
)

// HashKV hashes the keys at a revision, like an etcd that is compacted at that revision. It omits the history. The
// daemons compact theirs without a request, so two answers under load would rarely cover the same history.
func (s *server) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	out := &pb.HashKVResponse{}
	revision := max(r.Revision, 0)
	err := s.withDump(ctx, revision, func(c *dataserver.Call) error {
		out.Header = s.header(c)
		out.CompactRevision = c.Dump.Store().Compacted()
		out.HashRevision = cmp.Or(revision, c.Revision)
		err := c.Dump.SortAt(out.HashRevision)
		if err == nil {
			out.Hash, err = hashOf(ctx, bucket{keyBucket, new(keyEncoder).rows(c.Dump)})
		}
		return clientError(err)
	})
	return out, err
}

// Hash hashes the content of a snapshot: keys, leases, users and roles.
func (s *server) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	out := &pb.HashResponse{}
	err := s.withDump(ctx, 0, func(c *dataserver.Call) (err error) {
		out.Header = s.header(c)
		out.Hash, err = hashOf(ctx, bucketsOf(c.Dump)...)
		return clientError(err)
	})
	return out, err
}

// hashOf returns the CRC-32C of the names and rows of buckets.
func hashOf(ctx context.Context, buckets ...bucket) (uint32, error) {
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := uint32(0)
	for _, b := range buckets {
		sum = crc32.Update(sum, table, []byte(b.name))
		for key, value := range b.rows {
			if ctx.Err() != nil {
				return 0, context.Cause(ctx)
			}
			sum = crc32.Update(sum, table, key)
			sum = crc32.Update(sum, table, value)
		}
	}
	return sum, nil
}

// SPDX-License-Identifier: Apache-2.0

package frometcd

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	store "evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// etcdapi/snapshot_rows.go describes the buckets of etcd's database. The bucket "key" also has the history, so a later
// row of a key replaces the earlier ones.

// revisionBytes is the length of a revision in a row. A delete has one more byte.
const revisionBytes = 17

// each calls visit for the rows of a bucket, if the bucket exists.
func (d *database) each(bucket string, visit func(key, value []byte) error) error {
	b := d.tx.Bucket([]byte(bucket))
	if b == nil {
		return nil
	}
	return b.ForEach(visit)
}

// get returns the value of a row, or nil.
func (d *database) get(bucket, key string) []byte {
	b := d.tx.Bucket([]byte(bucket))
	if b == nil {
		return nil
	}
	return b.Get([]byte(key))
}

// snapshot reads the revision, the leases, the users and the roles. The history follows on request.
func (d *database) snapshot(ctx context.Context, withUsers bool) (*Snapshot, error) {
	// etcd makes these at its first start. A damaged name must not pass for a bucket without rows.
	for _, name := range []string{"key", "meta", "lease", "auth", "authUsers", "authRoles"} {
		if d.tx.Bucket([]byte(name)) == nil {
			return nil, damaged("it lacks the bucket %q, or is the database of another program", name)
		}
	}
	s := &Snapshot{HasChecksum: d.hasChecksum}
	s.Revision = 1
	s.History = func(visit func(*store.KeyValue, bool) error) error { return d.history(ctx, s.Leases, visit) }
	err := d.readRevisions(s)
	if err == nil {
		err = d.readLeases(s)
	}
	if err == nil && withUsers {
		s.Auth, err = d.auth()
	}
	return s, err
}

// readRevision reads the beginning of a row in "key", or a value in "meta".
func readRevision(b []byte) (revision int64, isDelete bool, err error) {
	isDelete = len(b) == revisionBytes+1 && b[revisionBytes] == 't'
	hasLength := len(b) == revisionBytes || isDelete
	if !hasLength || b[8] != '_' || binary.BigEndian.Uint64(b) > store.MaxRevision {
		return 0, false, damaged("%.20x is no revision", b)
	}
	return int64(binary.BigEndian.Uint64(b)), isDelete, nil
}

// history implements backup.EtcdSnapshot.History. A key whose lease is missing never ends in etcd, so it loses that
// lease.
func (d *database) history(ctx context.Context, leases []store.LeaseInfo,
	visit func(*store.KeyValue, bool) error,
) error {
	granted := map[int64]bool{}
	for _, l := range leases {
		granted[l.ID] = true
	}
	var kv store.KeyValue
	return d.eachUnmapped(ctx, "key", func(row, value []byte) error {
		revision, isDelete, err := readRevision(row)
		if err != nil || len(value) == 0 { // as after "etcdutl snapshot restore --bump-revision"
			return err
		}
		var m message
		isValid := m.read(value)
		kv = store.KeyValue{
			Key: m.bytes[1], Create: m.numbers[2], Mod: m.numbers[3], Version: m.numbers[4], Value: m.bytes[5],
		}
		if granted[m.numbers[6]] {
			kv.Lease = m.numbers[6]
		}
		fits := len(kv.Key) > 0 && kv.Mod == revision && kv.Create >= 1 && kv.Create <= kv.Mod && kv.Version >= 1
		if !isValid || (!isDelete && !fits) {
			return damaged("the key of revision %d is invalid", revision)
		}
		return visit(&kv, isDelete)
	})
}

// eachUnmapped visits the rows of a large bucket without bbolt's mapping, whose pages would count as the command's
// memory.
func (d *database) eachUnmapped(ctx context.Context, bucket string, visit func(key, value []byte) error) error {
	root := uint64(d.tx.Bucket([]byte(bucket)).Root())
	if root == 0 { // the bucket is inside a page of its parent
		return d.each(bucket, visit)
	}
	d.progress.Begin("reading the snapshot", d.size)
	err := walkPages(ctx, d.file, root, visit)
	if errors.Is(err, io.EOF) || errors.Is(err, errTruncated) {
		return errUnreadable
	}
	return err
}

// readRevisions finds the revision of the store. A compaction can have removed the last rows, if they were deletes.
func (d *database) readRevisions(s *Snapshot) error {
	last, _ := d.tx.Bucket([]byte("key")).Cursor().Last()
	for _, value := range [][]byte{last, d.get("meta", "finishedCompactRev"), d.get("meta", "scheduledCompactRev")} {
		if value == nil {
			continue
		}
		revision, _, err := readRevision(value)
		if err != nil {
			return err
		}
		s.Revision = max(s.Revision, revision)
	}
	return nil
}

// readLeases gives each lease the time that a restart of etcd would give it: all of it, or the rest at its last
// checkpoint.
func (d *database) readLeases(s *Snapshot) error {
	return d.each("lease", func(row, value []byte) error {
		var m message
		isValid := m.read(value)
		id := m.numbers[1]
		if !isValid || id == 0 || len(row) != 8 || binary.BigEndian.Uint64(row) != uint64(id) {
			return damaged("the lease %.8x is invalid", row)
		}
		ttl := min(max(m.numbers[2], 1), int64(update.MaxTTL/time.Second))
		left := ttl
		if m.numbers[3] > 0 {
			left = min(m.numbers[3], ttl)
		}
		s.Leases = append(s.Leases, store.LeaseInfo{
			ID: id, TTL: time.Duration(ttl) * time.Second, Left: time.Duration(left) * time.Second,
		})
		return nil
	})
}

// A message has the fields of a key or a lease in protobuf, by their numbers. The generated code would copy each value.
type message struct {
	numbers [7]int64
	bytes   [7][]byte
}

// read decodes b. It returns false if b is malformed, or has a field that neither a key nor a lease has.
func (m *message) read(b []byte) bool {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 || int(field) >= len(m.numbers) {
			return false
		}
		b = b[n:]
		switch kind {
		case protowire.VarintType:
			var number uint64
			number, n = protowire.ConsumeVarint(b)
			m.numbers[field] = int64(number)
		case protowire.BytesType:
			m.bytes[field], n = protowire.ConsumeBytes(b)
		default:
			return false
		}
		if n < 0 {
			return false
		}
		b = b[n:]
	}
	return true
}

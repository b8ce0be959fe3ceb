// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"encoding/binary"
	"iter"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"evensong/internal/proto/data"
)

// etcd's database has buckets with sorted rows. Numbers in keys are big-endian, and values are in protobuf.
//
//	key        revision 8 · "_" · index 8 · "t" for a delete     KeyValue
//	lease      ID 8                                              ID, time to live
//	meta       finishedCompactRev, scheduledCompactRev           revision 8 · "_" · 0 8
//	           confState                                         no voters; without the row, etcd 3.6 logs errors
//	auth       authEnabled; authRevision                         0 or 1; revision 8
//	authUsers  name                                              User
//	authRoles  name                                              Role
//
// The rows describe a store that is compacted at its revision. They name no version of etcd, so each version takes them
// for an older one, and upgrades them.

// rows yields the keys and values of a bucket in their order. Both are valid until the next pair.
type rows = iter.Seq2[[]byte, []byte]

// A bucket is a bucket of etcd's database.
type bucket struct {
	name string
	rows rows
}

const keyBucket = "key"

// bucketsOf returns all buckets by name. It sorts the dump.
func bucketsOf(d *data.Dump) []bucket {
	revision := d.Store().Revision()
	auth := d.Store().Auth()
	d.SortLasting()
	compacted := appendRevision(nil, data.Moment{Revision: revision})
	enabled := []byte{byte(numberOf(auth.Enabled))}
	authRevision := binary.BigEndian.AppendUint64(nil, max(auth.Revision, 1))
	return []bucket{
		{"alarm", fixedRows()},
		{"auth", fixedRows([]byte("authEnabled"), enabled, []byte("authRevision"), authRevision)},
		{"authRoles", roleRows(auth.Roles)},
		{"authUsers", userRows(auth.Users)},
		{"cluster", fixedRows()},
		{keyBucket, snapshotKeyRows(d, revision)},
		{"lease", leaseRows(d)},
		{"members", fixedRows()},
		{"members_removed", fixedRows()},
		{"meta", fixedRows([]byte("confState"), []byte("{}"),
			[]byte("finishedCompactRev"), compacted, []byte("scheduledCompactRev"), compacted)},
	}
}

// fixedRows returns the rows of a list in which keys and values alternate.
func fixedRows(pairs ...[]byte) rows {
	return func(yield func(key, value []byte) bool) {
		for i := 0; i < len(pairs); i += 2 {
			if !yield(pairs[i], pairs[i+1]) {
				return
			}
		}
	}
}

func appendRevision(b []byte, at data.Moment) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(at.Revision))
	return binary.BigEndian.AppendUint64(append(b, '_'), uint64(at.Index))
}

// A keyEncoder encodes the rows of the bucket "key", and numbers the rows of each revision.
type keyEncoder struct {
	next       data.Moment
	key, value []byte
}

// row returns the row of a key. Its fields are in etcd's order, because HashKV covers these bytes.
func (e *keyEncoder) row(revision int64, kv *data.KeyValue) (key, value []byte) {
	if revision != e.next.Revision {
		e.next = data.Moment{Revision: revision}
	}
	e.key = appendRevision(e.key[:0], e.next)
	e.next.Index++
	b := appendBytes(e.value[:0], 1, kv.Key)
	b = appendNumber(b, 2, kv.Create)
	b = appendNumber(b, 3, kv.Mod)
	b = appendNumber(b, 4, kv.Version)
	b = appendBytes(b, 5, kv.Value)
	e.value = appendNumber(b, 6, kv.Lease)
	return e.key, e.value
}

// appendBytes appends a field with bytes, unless there are none.
func appendBytes(b []byte, field byte, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	return append(appendLength(b, field, len(value)), value...)
}

// rows yields a row for each key of a sorted dump.
func (e *keyEncoder) rows(d *data.Dump) rows {
	return func(yield func(key, value []byte) bool) {
		for kv := range d.Keys() {
			if !yield(e.row(kv.Mod, kv)) {
				return
			}
		}
	}
}

// snapshotKeyRows also yields the deletes of the last revision, because a watch may begin there. etcdutl takes the last
// row for the revision of the store. So a revision without any change gets a delete of the empty key, which no client
// can watch.
func snapshotKeyRows(d *data.Dump, revision int64) rows {
	return func(yield func(key, value []byte) bool) {
		var e keyEncoder
		for key, value := range e.rows(d) {
			if !yield(key, value) {
				return
			}
		}
		deleted := d.Deleted()
		lacksRevision := len(deleted) == 0 && e.next.Revision < revision
		if lacksRevision {
			deleted = [][]byte{nil}
		}
		for _, name := range deleted {
			key, value := e.row(revision, &data.KeyValue{Key: name})
			if !yield(append(key, 't'), value) {
				return
			}
		}
	}
}

// leaseRows omits the time left. An etcd without checkpoints of leases would use that time for each later renewal.
func leaseRows(d *data.Dump) rows {
	return func(yield func(key, value []byte) bool) {
		var key, value []byte
		for id, ttl := range d.Leases() {
			seconds := int64((ttl + time.Second - 1) / time.Second)
			key = binary.BigEndian.AppendUint64(key[:0], uint64(id))
			value = appendNumber(appendNumber(value[:0], 1, id), 2, seconds)
			if !yield(key, value) {
				return
			}
		}
	}
}

func userRows(users []data.User) rows {
	return func(yield func(key, value []byte) bool) {
		for _, u := range users {
			value := appendBytes(nil, 1, []byte(u.Name))
			value = appendBytes(value, 2, []byte(u.Hash))
			for _, role := range u.Roles {
				value = append(appendLength(value, 3, len(role)), role...)
			}
			options := appendNumber(nil, 1, numberOf(u.NoPassword))
			value = append(appendLength(value, 4, len(options)), options...)
			if !yield([]byte(u.Name), value) {
				return
			}
		}
	}
}

func roleRows(roles []data.Role) rows {
	return func(yield func(key, value []byte) bool) {
		for _, r := range roles {
			role := &authpb.Role{Name: []byte(r.Name)}
			for _, g := range r.Grants {
				role.KeyPermission = append(role.KeyPermission, permissionOf(g))
			}
			value, _ := proto.Marshal(role) // it has only numbers and bytes
			if !yield(role.Name, value) {
				return
			}
		}
	}
}

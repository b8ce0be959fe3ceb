// SPDX-License-Identifier: Apache-2.0

package data

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"evensong/internal/cli"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
)

// etcd limits a page only by the number of its keys. So pages begin small, and follow the size of the values.
const (
	firstPage     = 16
	largestPage   = 5000
	etcdPageBytes = 8 << 20
)

// etcdPage is the answer to a range.
type etcdPage struct {
	Header struct {
		Revision int64 `json:"revision,string"`
	} `json:"header"`
	KVs []struct {
		Key     []byte `json:"key"`
		Value   []byte `json:"value"`
		Create  int64  `json:"create_revision,string"`
		Mod     int64  `json:"mod_revision,string"`
		Version int64  `json:"version,string"`
		Lease   int64  `json:"lease,string"`
	} `json:"kvs"`
	More bool `json:"more"`
}

// etcdLease is a lease in requests and answers.
type etcdLease struct {
	ID      int64 `json:"ID,string"`
	Left    int64 `json:"TTL,string,omitempty"` // seconds, rounded down; -1: the lease has ended
	Granted int64 `json:"grantedTTL,string,omitempty"`
}

// etcdExport is an export from an etcd.
type etcdExport struct {
	*exporter
	c        *etcdClient
	revision int64          // zero: the first page has not come
	leases   map[int64]bool // that have a line
	text     []byte         // lines that are not written yet
}

// ExportEtcd writes the keys of an etcd at one revision, and its leases, as an export of the store's space.
func ExportEtcd(ctx context.Context, o EtcdOptions, w io.Writer) (Exported, error) {
	c, err := dialEtcd(ctx, o)
	if err != nil {
		return Exported{}, err
	}
	defer c.http.CloseIdleConnections()
	x := &etcdExport{exporter: newExporter(nil, w), c: c, leases: map[int64]bool{}}
	// Leases come first, so that the revision is young when the keys are read.
	var all struct {
		Leases []etcdLease `json:"leases"`
	}
	_, err = c.call(ctx, "lease/leases", struct{}{}, &all)
	for i := 0; i < len(all.Leases) && err == nil; i++ {
		err = x.addLease(ctx, all.Leases[i].ID, false)
	}
	if err == nil {
		err = x.keys(ctx)
	}
	if err == nil {
		err = x.finish()
	}
	return x.Exported, err
}

// addLease adds the line of a lease. If the lease has ended, it adds one only for a key, which then ends at its import.
func (x *etcdExport) addLease(ctx context.Context, id int64, hasKey bool) error {
	if id == 0 || x.leases[id] {
		return nil
	}
	var l etcdLease
	_, err := x.c.call(ctx, "lease/timetolive", etcdLease{ID: id}, &l)
	if err != nil || l.Left < 0 && !hasKey {
		return err
	}
	ttl := min(max(l.Granted, 1), int64(store.MaxTTL/time.Second))
	info := store.LeaseInfo{ID: id, TTL: time.Duration(ttl) * time.Second}
	info.Left = max(time.Duration(min(l.Left, ttl-1)+1)*time.Second, time.Millisecond)
	line := datajson.LeaseLine(info)
	x.text, x.leases[id] = line.Append(x.text), true
	return nil
}

// keys writes all pages.
func (x *etcdExport) keys(ctx context.Context) error {
	from, limit := []byte{0}, firstPage
	for more := true; more; {
		var p etcdPage
		q := map[string]any{"key": from, "range_end": []byte{0}, "limit": limit, "revision": x.revision}
		size, err := x.c.call(ctx, "kv/range", q, &p)
		if errors.Is(err, errLargeAnswer) && limit > 1 {
			limit = max(limit/16, 1)
			continue
		}
		if err == nil && x.revision == 0 {
			err = x.begin(&p)
		}
		if err == nil {
			err = x.write(ctx, &p, from)
		}
		if err != nil {
			return err
		}
		more = p.More
		if more {
			from = append(p.KVs[len(p.KVs)-1].Key, 0)
			limit = max(min(4*limit, largestPage, int(int64(limit)*etcdPageBytes/int64(size))), 1)
		}
	}
	return nil
}

// begin takes the revision of the first page, and writes the header.
func (x *etcdExport) begin(p *etcdPage) error {
	x.revision, x.Spaces = p.Header.Revision, 1
	switch {
	case x.revision < 1 || x.revision > store.MaxRevision:
		return fail(cli.ExitFailure, "the answer of %s has no valid revision; is this an etcd?", x.c.url)
	case len(p.KVs)+len(x.leases) == 0:
		return fail(cli.ExitFailure, "%s has no keys and no leases, so there is nothing to export", x.c.url)
	}
	line := datajson.Line{StoreFields: datajson.StoreFields{Revision: x.revision}}
	x.text = slices.Concat(line.Append(nil), x.text)
	h := header{Format: formatTwo, Space: store.StoreSpace, Position: uint64(x.revision), Time: now()}
	return writeJSON(x.out, &h)
}

// write writes a page that begins at a key.
func (x *etcdExport) write(ctx context.Context, p *etcdPage, from []byte) error {
	if len(p.KVs) == 0 && p.More || len(p.KVs) > 0 && string(p.KVs[len(p.KVs)-1].Key) < string(from) {
		return fail(cli.ExitFailure, "the pages of %s do not advance; is this an etcd?", x.c.url)
	}
	for _, kv := range p.KVs {
		if len(kv.Key) > store.MaxStoreKey || len(kv.Value) > store.MaxStoreValue {
			return fail(cli.ExitFailure, "the key %.100q has %d bytes, and its value %d; "+
				"Evensong takes at most %d and %d. Delete the key in etcd, or make it smaller",
				kv.Key, len(kv.Key), len(kv.Value), store.MaxStoreKey, store.MaxStoreValue)
		}
		err := x.addLease(ctx, kv.Lease, true)
		if err != nil {
			return err
		}
		line := datajson.KeyLine(&store.StoredKey{KeyValue: store.KeyValue(kv)})
		x.text = line.Append(x.text)
	}
	err := x.count(store.StoreSpace, x.text)
	if err == nil {
		_, err = x.out.Write(x.text)
	}
	x.text = x.text[:0]
	return err
}

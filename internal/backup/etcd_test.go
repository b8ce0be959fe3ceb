// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	store "evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/testing/testlong"
)

// fakeEtcd has two leases, of which one has ended.
type fakeEtcd func(from []byte, limit int, revision int64) (EtcdPage, error)

func (fakeEtcd) String() string                            { return "the etcd" }
func (fakeEtcd) Auth(context.Context) (*store.Auth, error) { return &store.Auth{}, nil }
func (fakeEtcd) Leases(context.Context) ([]int64, error)   { return []int64{-1, 2}, nil }

func (fakeEtcd) Lease(_ context.Context, id int64) (granted, left int64, err error) {
	if id == -1 {
		return 60, 29, nil
	}
	return 0, -1, nil
}

func (e fakeEtcd) Range(_ context.Context, from []byte, limit int, revision int64) (EtcdPage, error) {
	return e(from, limit, revision)
}

// The etcd has 100 keys at revision 7, and its revision grows after each range. It refuses pages of more than 40 keys.
func TestExportEtcd(t *testing.T) {
	ranges := int64(0)
	etcd := fakeEtcd(func(from []byte, limit int, revision int64) (EtcdPage, error) {
		if limit > 40 {
			return EtcdPage{}, ErrLargeAnswer
		}
		if ranges > 0 && revision != 7 {
			t.Errorf("a page at revision %d", revision)
		}
		var keys []store.KeyValue
		for i := range 100 {
			kv := store.KeyValue{Key: fmt.Appendf(nil, "k%02d", i), Create: 2, Mod: 7, Version: 3}
			if i == 50 {
				kv.Lease = 3 // it has ended since
			}
			if bytes.Compare(kv.Key, from) >= 0 {
				keys = append(keys, kv)
			}
		}
		ranges++
		return EtcdPage{Revision: 6 + ranges, Keys: keys[:min(len(keys), limit)], More: len(keys) > limit}, nil
	})
	var file bytes.Buffer
	x, err := ExportEtcd(t.Context(), etcd, ExportOptions{}, &file)
	if err != nil || x.Contents() != "100 entries with 2 leases" || !strings.Contains(file.String(), formatTwo) {
		t.Fatal(err, x.Contents())
	}
	c := newStoreCluster(t)
	if err := Import(t.Context(), c, &file, ImportOptions{}, io.Discard); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		revisionLine(testSteps), `{"lease":"ffffffffffffffff","granted":60,"ttl":30.75}`,
		`{"lease":"0000000000000003","granted":1,"ttl":0.751}`,
		`"key":"k99","create_revision":2,"mod_revision":7,"puts":3,"text":""}`,
	} {
		if !strings.Contains(c.file("etcd"), want) {
			t.Errorf("the store lacks %s:\n%.500s", want, c.file("etcd"))
		}
	}
}

type withoutLeases struct{ fakeEtcd }

func (withoutLeases) Leases(context.Context) ([]int64, error) { return nil, nil }

// Answers that no etcd gives end the export.
func TestExportOfNoEtcd(t *testing.T) {
	for want, page := range map[string]EtcdPage{
		"no valid revision": {},
		"nothing to export": {Revision: 2},
		"do not advance":    {Revision: 2, Keys: []store.KeyValue{{Key: []byte("a")}}, More: true},
		"takes at most":     {Revision: 2, Keys: []store.KeyValue{{Key: make([]byte, 1<<17)}}},
	} {
		etcd := withoutLeases{func([]byte, int, int64) (EtcdPage, error) { return page, nil }}
		_, err := ExportEtcd(t.Context(), etcd, ExportOptions{}, io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200v, want %s", err, want)
		}
	}
}

// historyOf returns the history of a snapshot. A key without numbers is a delete.
func historyOf(keys ...store.KeyValue) func(func(*store.KeyValue, bool) error) error {
	return func(visit func(*store.KeyValue, bool) error) (err error) {
		for i := 0; i < len(keys) && err == nil; i++ {
			err = visit(&keys[i], keys[i].Mod == 0)
		}
		return err
	}
}

func TestLargestValueMovesIn(t *testing.T) {
	testlong.Test(t, "large data")
	snapshot := func(bytes int) *EtcdSnapshot {
		value := slices.Repeat([]byte(`"`), bytes) // as text, it would be twice as long
		key := store.KeyValue{Key: []byte("a"), Value: value, Create: 2, Mod: 2, Version: 1}
		return &EtcdSnapshot{Revision: 9, Auth: &store.Auth{}, History: historyOf(key)}
	}
	c := newClusterOf(t, testClock)
	for most, bytes := range map[int]int{4 << 20: 3 << 20, frame.DefaultNativeMessage: store.MaxLargeValue + 1} {
		c.most = most
		err := ImportSnapshot(t.Context(), c, snapshot(bytes), ImportOptions{}, io.Discard)
		if err == nil || !strings.Contains(err.Error(), "at most") || c.changes > 0 {
			t.Errorf("%d bytes in messages of %d: %.200v after %d changes", bytes, most, err, c.changes)
		}
	}
	c.most = frame.DefaultNativeMessage
	var notes strings.Builder
	err := ImportSnapshot(t.Context(), c, snapshot(store.MaxLargeValue), ImportOptions{Notes: &notes}, io.Discard)
	value, _ := c.s.Value("etcd", "keys", "a")
	if err != nil || len(value) != store.MaxLargeValue || !strings.Contains(notes.String(), "EtcdMaxRequestBytes") {
		t.Errorf("%d bytes: %.200v, %s", len(value), err, &notes)
	}
}

func TestImportSnapshot(t *testing.T) {
	snapshot := func(last []byte) *EtcdSnapshot {
		return &EtcdSnapshot{Revision: 9, History: historyOf( // without its users
			store.KeyValue{Key: []byte("a"), Value: make([]byte, store.MaxStoreValue+1), Create: 2, Mod: 2, Version: 1},
			store.KeyValue{Key: []byte("gone"), Create: 3, Mod: 3, Version: 1},
			store.KeyValue{Key: []byte("a"), Create: 2, Mod: 4, Version: 2},
			store.KeyValue{Key: []byte("z"), Value: last, Create: 5, Mod: 5, Version: 1},
			store.KeyValue{Key: []byte("gone")},
		)}
	}
	for _, o := range []ImportOptions{{}, {Exact: true}, {Space: "copy"}} {
		c := newStoreCluster(t)
		err := ImportSnapshot(t.Context(), c, snapshot(make([]byte, store.MaxStoreValue+1)), o, io.Discard)
		if err == nil || !strings.Contains(err.Error(), "nothing was changed") || c.changes > 0 {
			t.Errorf("%+v: %.200v after %d changes", o, err, c.changes)
		}
		err = ImportSnapshot(t.Context(), c, snapshot(nil), o, io.Discard)
		space := "etcd"
		want := `"key":"a","create_revision":2,"mod_revision":4,"puts":2,"text":""}`
		if o.Space != "" {
			space = o.Space
			want = `"key":"a","text":""}`
		}
		if err != nil || !strings.Contains(c.file(space), want) || c.s.Len(space, "keys") != 2 {
			t.Errorf("%+v: %v\n%s", o, err, c.file(space))
		}
	}
}

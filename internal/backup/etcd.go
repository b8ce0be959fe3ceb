// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"evensong/internal/proto/advice"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
)

// etcd limits a page only by the number of its keys. So pages begin small, and follow the size of the values.
const (
	firstPage     = 16
	largestPage   = 5000
	etcdPageBytes = 8 << 20
)

// An Etcd is a connection to an etcd. The module of the program implements it, so this module needs no gRPC.
type Etcd interface {
	// Auth returns the users and roles; nil: the login may not read them.
	Auth(ctx context.Context) (*store.Auth, error)
	Leases(ctx context.Context) ([]int64, error)
	// Lease returns the time to live and the time left in seconds, rounded down. An ended lease has -1 left.
	Lease(ctx context.Context, id int64) (granted, left int64, err error)
	// Range reads at most limit keys, starting at from. The revision zero is the present one.
	Range(ctx context.Context, from []byte, limit int, revision int64) (EtcdPage, error)
	// String returns its URL.
	String() string
}

// ErrLargeAnswer is the error of a Range that needs a lower limit.
var ErrLargeAnswer = errors.New("the answer is too large")

// EtcdPage is the answer to a range.
type EtcdPage struct {
	Revision int64 // of the store
	Keys     []store.KeyValue
	More     bool
}

// EtcdSnapshot is the content of a snapshot of etcd.
type EtcdSnapshot struct {
	Revision int64
	Leases   []store.LeaseInfo
	Auth     *store.Auth // nil: the import leaves out the users and roles
	// History calls visit for each put and delete, from the oldest one on. The bytes are valid during that call.
	History func(visit func(key *store.KeyValue, isDelete bool) error) error
}

// ImportSnapshot is Import for a snapshot of etcd.
func ImportSnapshot(ctx context.Context, t Target, from *EtcdSnapshot, o ImportOptions, out io.Writer) error {
	b := newBackup(&o)
	defer b.spool.close()
	err := b.newSpace(update.StoreSpace).readSnapshot(ctx, from)
	if err != nil {
		return Unreadable(o.File, err)
	}
	return b.restore(ctx, t, o, out)
}

func (s *space) readSnapshot(ctx context.Context, from *EtcdSnapshot) error {
	s.revision = from.Revision
	s.isHistory = true
	if from.Auth != nil && from.Auth.Exists() {
		s.users = &usersFile{Auth: *from.Auth}
	}
	for _, l := range from.Leases {
		err := s.storeFile.add(new(datajson.LeaseLine(l)))
		if err != nil {
			return err
		}
	}
	err := from.History(func(key *store.KeyValue, isDelete bool) error {
		l := datajson.KeyLine(&store.StoredKey{KeyValue: *key})
		if isDelete {
			return s.addRecord(recordOfDelete, &l, 0)
		}
		return s.addRecord(recordOfMap, &l, 0)
	})
	if err == nil {
		err = s.finish()
	}
	if err != nil {
		return err
	}
	return s.check(ctx)
}

// checkSize returns an error for a key that the store cannot take.
func checkSize(key string, valueBytes int) error {
	if len(key) <= store.MaxStoreKey && valueBytes <= store.MaxLargeValue {
		return nil
	}
	return fail(dataclient.Failed, "the key %.100q has %d bytes, and its value %d; "+
		"Evensong takes at most %d and %d. Delete the key in etcd, or make it smaller",
		key, len(key), valueBytes, store.MaxStoreKey, store.MaxLargeValue)
}

// etcdExport is an export from an etcd.
type etcdExport struct {
	*exporter
	c        Etcd
	revision int64          // zero: the first page has not come
	leases   map[int64]bool // that have a line
	text     []byte         // lines that are not written yet
}

// ExportEtcd writes the keys of an etcd at one revision, its leases, users and roles, as the space of the store.
func ExportEtcd(ctx context.Context, c Etcd, o ExportOptions, w io.Writer) (Exported, error) {
	x := &etcdExport{exporter: newExporter(nil, o, w), c: c, leases: map[int64]bool{}}
	// The keys come last, so that etcd has little time to compact their revision.
	if !o.WithoutUsers {
		auth, err := c.Auth(ctx)
		if err != nil {
			return x.Exported, err
		}
		x.HiddenUsers, x.usersAdvice = auth == nil, advice.Plain("to save them, log in as a user with the role root")
		x.setUsers(auth)
	}
	leases, err := c.Leases(ctx)
	x.progress.Begin("reading the leases", int64(len(leases)))
	for i := 0; i < len(leases) && err == nil; i++ {
		err = x.addLease(ctx, leases[i], false)
		x.progress.Add(1)
	}
	if err == nil {
		x.progress.Begin("exporting the keys", 0)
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
	granted, left, err := x.c.Lease(ctx, id)
	if err != nil || left < 0 && !hasKey {
		return err
	}
	ttl := min(max(granted, 1), int64(update.MaxTTL/time.Second))
	info := store.LeaseInfo{ID: id, TTL: time.Duration(ttl) * time.Second}
	info.Left = max(time.Duration(min(left, ttl-1)+1)*time.Second, time.Millisecond)
	line := datajson.LeaseLine(info)
	x.text, x.leases[id] = line.Append(x.text), true
	return nil
}

// keys writes all pages.
func (x *etcdExport) keys(ctx context.Context) error {
	from, limit := []byte{0}, firstPage
	for more := true; more; {
		p, err := x.c.Range(ctx, from, limit, x.revision)
		if errors.Is(err, ErrLargeAnswer) && limit > 1 {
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
			from = append(slices.Clip(p.Keys[len(p.Keys)-1].Key), 0)
			limit = max(min(4*limit, largestPage, int(int64(limit)*etcdPageBytes/p.size())), 1)
		}
	}
	return nil
}

// size returns the bytes of the page, roughly.
func (p *EtcdPage) size() (bytes int64) {
	const numberBytes = 32
	for i := range p.Keys {
		bytes += int64(numberBytes + len(p.Keys[i].Key) + len(p.Keys[i].Value))
	}
	return bytes
}

// begin takes the revision of the first page, and writes the header.
func (x *etcdExport) begin(p *EtcdPage) error {
	x.revision = p.Revision
	x.Spaces = 1
	switch {
	case x.revision < 1 || x.revision > store.MaxRevision:
		return fail(dataclient.Failed, "the answer of %s has no valid revision; is this an etcd?", x.c)
	case len(p.Keys)+len(x.leases)+len(x.users) == 0:
		return fail(dataclient.Failed, "%s has no keys and no leases, so there is nothing to export", x.c)
	}
	line := datajson.Line{StoreFields: datajson.StoreFields{Revision: x.revision}}
	x.text = slices.Concat(line.Append(nil), x.text)
	h := header{Format: x.format(formatTwo), Space: update.StoreSpace, Position: uint64(x.revision), Time: now()}
	err := writeJSON(x.out, &h)
	if err != nil {
		return err
	}
	return x.writeUsers()
}

// write writes a page that begins at a key.
func (x *etcdExport) write(ctx context.Context, p *EtcdPage, from []byte) error {
	standsStill := len(p.Keys) == 0 && p.More
	goesBack := len(p.Keys) > 0 && string(p.Keys[len(p.Keys)-1].Key) < string(from)
	if standsStill || goesBack {
		return fail(dataclient.Failed, "the pages of %s do not advance; is this an etcd?", x.c)
	}
	for _, kv := range p.Keys {
		err := checkSize(string(kv.Key), len(kv.Value))
		if err == nil {
			err = x.addLease(ctx, kv.Lease, true)
		}
		if err != nil {
			return err
		}
		line := datajson.KeyLine(&store.StoredKey{KeyValue: kv})
		x.text = line.AppendFor(x.text, update.StoreSpace)
	}
	err := x.writeLines(update.StoreSpace, x.text)
	x.text = x.text[:0]
	return err
}

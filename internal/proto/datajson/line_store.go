// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// The map of etcd's clients has further lines and fields. An ID is hexadecimal, as etcdctl shows it. As a number, it
// would lose digits in many tools.
//
//	{"revision":812}
//	{"lease":"694d77aa9e38260f","granted":60,"ttl":29.5}
//	{"map":"keys","key":"a","create_revision":2,"mod_revision":9,"puts":3,"lease":"694d77aa9e38260f","text":"hello"}
//	{"map":"keys","key_bytes":"/w==","create_revision":4,"mod_revision":4,"puts":1,"text":""}

// StoreFields are the fields of a Line that only the store has.
type StoreFields struct {
	Revision          int64         // of the store; the line has nothing else
	Lease             int64         // of a key, or the ID of the lease that the line is
	Granted           time.Duration // not zero: the line is a lease with this time to live, of which TTL is left
	Create, Mod, Puts int64         // of a key; zero: unknown
}

// storeJSON is StoreFields as JSON.
type storeJSON struct {
	KeyBytes []byte   `json:"key_bytes"`
	Revision int64    `json:"revision"`
	Lease    string   `json:"lease"`
	Granted  *Seconds `json:"granted"`
	Create   int64    `json:"create_revision"`
	Mod      int64    `json:"mod_revision"`
	Puts     int64    `json:"puts"`
}

// KeyLine returns the line of a key of the store.
func KeyLine(k *data.StoredKey) Line {
	fields := StoreFields{Lease: k.Lease, Create: k.Create, Mod: k.Mod, Puts: k.Version}
	return Line{Map: update.StoreMap, Key: string(k.Key), Value: k.Value, TTL: k.TTL, StoreFields: fields}
}

// LeaseLine returns the line of a granted lease.
func LeaseLine(l data.LeaseInfo) Line {
	return Line{TTL: l.Left, StoreFields: StoreFields{Lease: l.ID, Granted: l.TTL}}
}

// IsEntry reports whether the line is neither a revision nor a lease.
func (l *Line) IsEntry() bool { return l.Revision == 0 && l.Granted == 0 }

// NeedsStore reports whether no other map can take the key of the line.
func (l *Line) NeedsStore() bool { return IsBinary([]byte(l.Key)) }

// append appends the fields of a key or a lease, each with a comma behind it.
func (f *StoreFields) append(b []byte) []byte {
	if f.Mod != 0 {
		b = fmt.Appendf(b, `"create_revision":%d,"mod_revision":%d,"puts":%d,`, f.Create, f.Mod, f.Puts)
	}
	if f.Lease != 0 {
		b = fmt.Appendf(b, `"lease":"%016x",`, uint64(f.Lease))
	}
	if f.Granted != 0 {
		b = append(appendSeconds(append(b, `"granted":`...), f.Granted), ',')
	}
	return b
}

// readStore checks the fields of the store, and sets them in l. The caller has set TTL.
func (j *lineJSON) readStore(l *Line) error {
	l.StoreFields = StoreFields{Revision: j.Revision, Create: j.Create, Mod: j.Mod, Puts: j.Puts}
	if j.Lease != "" {
		id, err := strconv.ParseUint(j.Lease, 16, 64)
		if err != nil || id == 0 {
			return fmt.Errorf(`"lease" is an ID of up to 16 hexadecimal digits, not %.30q`, j.Lease)
		}
		l.Lease = int64(id)
	}
	numbered := j.Create|j.Mod|j.Puts != 0
	isEntry := j.Map+j.Key+j.Counter != "" || j.KeyBytes != nil || j.Value != nil || j.Text != nil || j.Bytes != nil
	switch {
	case j.Revision != 0:
		hasMore := isEntry || numbered || l.Lease != 0 || l.TTL != 0 || j.Granted != nil
		if hasMore || j.Revision < 0 || j.Revision > data.MaxRevision {
			return errors.New(`"revision" is a number above 0 and below 2^53, and has a line of its own`)
		}
	case j.Granted != nil:
		l.Granted = j.Granted.Duration()
		if isEntry || numbered || l.Lease == 0 || checkTTL(j.Granted) != nil || l.TTL == 0 || l.TTL > l.Granted {
			return errors.New(`a lease has only a "lease", its "granted" seconds, and as "ttl" those that are left`)
		}
	case !numbered && l.Lease == 0 && j.KeyBytes == nil:
	case j.Map != update.StoreMap || l.Machine:
		return fmt.Errorf(`only the map %q has revisions, leases and "key_bytes"`, update.StoreMap)
	case j.Key != "" && j.KeyBytes != nil, l.Lease != 0 && l.TTL != 0:
		return errors.New(`an entry has either a "key" or "key_bytes", and either a "lease" or a "ttl"`)
	case numbered && (j.Create < 1 || j.Create > j.Mod || j.Puts < 1):
		return errors.New(`"create_revision" and "puts" are above 0, and "mod_revision" is at least the first`)
	}
	l.Key += string(j.KeyBytes)
	return nil
}

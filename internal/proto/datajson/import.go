// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"errors"
	"fmt"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// An import brings leases and keys of an export into the map of etcd's clients: see data.Import. Their lines follow the
// JSON of the request, as they follow the answer to an export. Other maps need only ordinary puts.

// maxImport has room for the longest line.
const maxImport = 15 << 20

// limitOf returns the most bytes that a request may have.
func limitOf(request []byte) int {
	if bytes.Contains(request[:min(len(request), 2*maxID)], []byte(`"do":"import"`)) {
		return maxImport
	}
	return MaxRequest
}

// readImport turns the lines of a request into an update of the store.
func (r *Request) readImport(lines []byte) error {
	if !IsStore(r.Space, r.Map) {
		return fmt.Errorf(`import is only for the map %q of the space %q; use put`, update.StoreMap, update.StoreSpace)
	}
	if r.Revision > data.MaxLift {
		return fmt.Errorf("the revision %d is out of range: revisions must stay below 2^53", r.Revision)
	}
	m := &data.Import{Revision: r.Revision, Replace: r.Replace}
	for line := range bytes.Lines(bytes.TrimSpace(lines)) {
		l, err := ParseLine(line)
		switch {
		case err != nil:
			return err
		case len(m.Leases)+len(m.Keys) > data.MaxImported:
			return m.Check()
		case l.Granted != 0:
			m.Leases = append(m.Leases, data.LeaseInfo{ID: l.Lease, TTL: l.Granted, Left: l.TTL})
		case l.Map != update.StoreMap || l.Machine:
			return errors.New("the lines of an import are leases, and keys of its map")
		default:
			kv := data.KeyValue{Key: []byte(l.Key), Value: l.Value, Lease: l.Lease}
			if r.Revision != 0 {
				kv.Create, kv.Mod, kv.Version = l.Create, l.Mod, l.Puts
			}
			m.Keys = append(m.Keys, data.StoredKey{KeyValue: kv, TTL: l.TTL})
		}
	}
	u := &data.StoreUpdate{Do: data.StoreImport, Import: m}
	r.imported = u.Append(nil)
	if len(r.imported) > data.MaxLargeUpdate {
		return fmt.Errorf("the import has %d bytes; at most %d are allowed", len(r.imported), data.MaxLargeUpdate)
	}
	return m.Check()
}

// importOutcome returns the answer to an import.
func (r *Request) importOutcome(s *data.State, a data.Answer, result *data.Result) Answer {
	switch {
	case a.Outcome == update.Invalid:
		return Answer{Outcome: Refused, Text: "the daemons have refused the import"}
	case a.Outcome != update.Done && a.Outcome != update.Conflict:
		return r.outcome(s, a)
	case result == nil && a.Outcome == update.Conflict:
		return Answer{Outcome: Busy, Text: "this step of the import has changed nothing, and this daemon lost the " +
			"reason while it caught up; try again"}
	case result == nil: // only the result has the revision, and the existing keys that the import has skipped
		return Answer{Outcome: Unknown, Text: "the daemons have applied this step of the import, but this daemon " +
			"lost the answer while it caught up"}
	case errors.Is(result.Err, data.ErrFull):
		return Answer{Outcome: Full, Text: s.WhyFull(r.Space, update.Map)}
	case errors.Is(result.Err, data.ErrUnknownRole): // the mark is gone already
	case result.Err != nil && (r.Auth != nil || r.Unmark != ""):
		return Answer{Outcome: Refused, Text: result.Err.Error()}
	case result.Err != nil:
		return Answer{Outcome: Refused, Text: "a key with a time to live uses the ID of an imported lease; " +
			"wait until that key ends, or delete it, or import with " + advice.Exact.For(s.Reader)}
	}
	out := Answer{Outcome: Done, Version: a.Version, Revision: result.Revision}
	for _, kv := range result.KVs {
		var e Entry
		e.Key, e.KeyBytes = SplitKey(string(kv.Key))
		out.Entries = append(out.Entries, e)
	}
	return out
}

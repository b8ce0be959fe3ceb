// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// These are the fields of a request for times to live, ranges, and breaking a lock.

// Seconds is a time in JSON.
type Seconds float64

// SecondsOf returns a time for JSON.
func SecondsOf(d time.Duration) Seconds { return Seconds(d.Seconds()) }

// Duration returns the time, rounded to milliseconds. The result is at least 1 ms.
func (s Seconds) Duration() time.Duration {
	return time.Duration(max(math.Round(float64(s)*1000), 1)) * time.Millisecond
}

// checkTTL checks a time to live; nil is none.
func checkTTL(ttl *Seconds) error {
	if ttl != nil && (*ttl <= 0 || *ttl > SecondsOf(update.MaxTTL)) {
		return fmt.Errorf(`"ttl" is a number of seconds above 0 and up to %d, not %v; omit it for a permanent entry`,
			update.MaxTTL/time.Second, *ttl)
	}
	return nil
}

// checkOptions finds a time to live or a range that the verb does not take.
func (r *Request) checkOptions() error {
	switch {
	case r.TTL != nil && r.Do != DoPut:
		return fmt.Errorf(`%s takes no "ttl"; give it to each put`, r.Do)
	case r.Prefix != nil && r.Do != DoList && r.Do != DoDelete:
		return fmt.Errorf(`%s takes no "prefix"; it is for list and delete`, r.Do)
	case r.All && r.Do != DoDelete:
		return fmt.Errorf(`%s takes no "all"; it is for delete`, r.Do)
	case r.Format != 0 && r.Do != DoExport:
		return fmt.Errorf(`%s takes no "format"`, r.Do)
	case r.Prefix == nil && !r.All:
		return checkTTL(r.TTL)
	case r.Key != "" || r.Counter != "" || r.Version != nil || r.Prefix != nil && r.All:
		return errors.New(`"prefix" and "all" cannot be combined with each other, nor with "key", "counter" or "version"`)
	case len(r.prefix()) > update.MaxKey:
		return fmt.Errorf(`"prefix" has %d bytes; at most %d are allowed`, len(r.prefix()), update.MaxKey)
	case r.Do == DoDelete && !r.All && (r.Map == "" || r.prefix() == ""):
		return errors.New(`delete needs a "map" and a "prefix" that is not empty; to delete all keys, set "all" to true`)
	}
	return nil
}

// hasEmptyName reports whether a request has the field "space" or "map" without a name, as from an unset variable.
func hasEmptyName(request []byte) bool {
	var fields struct{ Space, Map json.RawMessage }
	_ = json.Unmarshal(request, &fields) // the caller has read it
	return slices.ContainsFunc([]json.RawMessage{fields.Space, fields.Map}, func(name json.RawMessage) bool {
		return string(name) == `""` || string(name) == "null"
	})
}

// prefix returns the beginning of the keys or names that the request is about.
func (r *Request) prefix() string {
	if r.Prefix == nil {
		return ""
	}
	return *r.Prefix
}

// deletesRange reports whether the request deletes the keys with a prefix, a map or a space.
func (r *Request) deletesRange() bool { return r.Do == DoDelete && (r.All || r.Prefix != nil) }

// write returns the write of a request with one of these fields; ok is false for all others.
func (r *Request) write() (w update.Write, ok bool) {
	switch {
	case r.deletesRange():
		return update.DeletePrefix(r.Map, r.prefix()), true // without a map, that is the space
	case r.Do == DoBreak:
		return update.Write{Do: update.WriteBreak, Kind: update.Map, Object: r.Map, Key: r.Key}, true
	case r.TTL != nil:
		return update.Write{
			Do: update.WriteExpiring, Kind: update.Map, Object: r.Map, Key: r.Key, Value: r.stored(),
			TTL: r.TTL.Duration(),
		}, true
	}
	return w, false
}

// appendWrite appends the request as a transaction with one write.
func (r *Request) appendWrite(b []byte, o update.Operation, w update.Write) []byte {
	var checks []update.Check
	if r.Version != nil {
		checks = []update.Check{{Kind: update.Map, Object: r.Map, Key: r.Key, Version: *r.Version}}
	}
	o.Object = ""
	return o.AppendTransact(b, checks, []update.Write{w})
}

// Update returns the request as an update of no client, to ask the state about it.
func (r *Request) Update() []byte {
	return r.AppendUpdate(nil, &update.Operation{Number: 1, Space: r.Space, Object: r.Object()})
}

// WrittenBytes returns the size of the value of a put, or of the keys and values that a transaction writes.
func (r *Request) WrittenBytes() int {
	n := len(r.Value) + len(r.Bytes)
	for i := range r.Then {
		n += len(r.Then[i].Key) + len(r.Then[i].Value) + len(r.Then[i].Bytes)
	}
	return n
}

// TravelTime returns the further time that a daemon allows for the bytes that the request writes.
func (r *Request) TravelTime() time.Duration { return update.TravelTime(r.WrittenBytes()) }

// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"errors"
	"fmt"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// checkKeys finds the mistakes in a request for several keys.
func (r *Request) checkKeys() error {
	switch {
	case r.Keys == nil:
		return nil
	case r.Do != DoGet || r.Map == "" || r.Key != "" || r.KeyBytes != nil:
		return errors.New(`"keys" is only for get, with a "map" and in place of "key"`)
	}
	for i, key := range r.Keys {
		if key == "" || len(key) > update.MaxKey {
			return fmt.Errorf(`key %d of "keys" has %d bytes; use 1 to %d`, i+1, len(key), update.MaxKey)
		}
	}
	return checkKeyCount(len(r.Keys))
}

func checkKeyCount(n int) error {
	if n > MaxPage {
		return fmt.Errorf(`"keys" has %d keys; at most %d are allowed, so split the request`, n, MaxPage)
	}
	return nil
}

// readKeys answers with an entry for each key, as far as they fit. The entry of a missing key has no version.
func (r *Request) readKeys(s *data.State, most int) Answer {
	if s.Kind(r.Space, r.Map) == update.Log {
		return r.wrongKind(s)
	}
	l := newList(r, 0, most-len(`,"revision":9223372036854775807`))
	l.limit = len(r.Keys)
	for _, key := range r.Keys {
		e := Entry{Key: key}
		v, version := s.Value(r.Space, r.Map, key)
		if version != 0 {
			e = r.entry(s, []byte(key), v, version)
			e.Owned = s.IsOwned(r.Space, r.Map, key)
		}
		if !l.add(e) {
			break
		}
	}
	return l.Answer
}

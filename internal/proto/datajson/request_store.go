// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// The map of etcd's clients differs from other maps in JSON. Answers have its revision. It can also have binary keys:
// these are not UTF-8, or longer than update.MaxKey. Requests and answers carry them in base64, and only on request,
// because a program that does not know them would ask for the same page forever.

// MaxSkipped bounds the binary keys that one list skips. Other requests wait meanwhile.
const MaxSkipped = 20000

// IsStore reports whether a map is that of etcd's clients.
func IsStore(space, name string) bool { return space == update.StoreSpace && name == update.StoreMap }

// IsBinary reports whether JSON carries a key only in base64.
func IsBinary(key []byte) bool { return len(key) > update.MaxKey || !utf8.Valid(key) }

// SplitKey returns a key for JSON: as text, or else as bytes.
func SplitKey(key string) (text string, binary []byte) {
	if IsBinary([]byte(key)) {
		return "", []byte(key)
	}
	return key, nil
}

// AnyKey returns the key of an entry, also a binary one.
func (e *Entry) AnyKey() string { return e.Key + string(e.KeyBytes) }

// MoveBinaryKeys moves binary keys to the fields that JSON can carry. The check of a write then says why it fails.
func (r *Request) MoveBinaryKeys() {
	switch {
	case !IsStore(r.Space, r.Map):
	case r.Do != DoList && r.KeyBytes == nil:
		r.Key, r.KeyBytes = SplitKey(r.Key)
	case r.Do == DoList && r.AfterBytes == nil:
		r.After, r.AfterBytes = SplitKey(r.After)
	}
}

// ParseValueFor is ParseValue for a map. Clients of etcd expect no quotes around a text, so their map gets its bytes.
func ParseValueFor(space, name string, text []byte) (value json.RawMessage, other []byte) {
	if IsStore(space, name) {
		return nil, append([]byte{}, text...)
	}
	return ParseValue(text)
}

// checkBinary finds the mistakes in the fields for binary keys.
func (r *Request) checkBinary() error {
	switch {
	case r.KeyBytes != nil && r.Changes():
		return fmt.Errorf("only etcd's clients can change a key that is not UTF-8, or above %d bytes", update.MaxKey)
	case r.KeyBytes != nil && (r.Do != DoGet || r.Key != "" || r.Map == ""):
		return errors.New(`"key_bytes" is only for get, with a "map" and in place of "key"`)
	case r.AfterBytes != nil && (r.Do != DoList || r.After != "" || r.Map == ""):
		return errors.New(`"after_bytes" is only for the list of a map, in place of "after"`)
	case r.Binary && r.Do != DoList:
		return fmt.Errorf(`%s takes no "binary"; it is for list`, r.Do)
	case max(len(r.KeyBytes), len(r.AfterBytes)) > data.MaxStoreKey:
		return fmt.Errorf("a key has at most %d bytes", data.MaxStoreKey)
	}
	return nil
}

// addRevision completes an answer about the map of etcd's clients.
func (r *Request) addRevision(s *data.State, a Answer) Answer {
	st := s.Store()
	if st == nil || r.Space != update.StoreSpace {
		return a
	}
	about := r.Map == update.StoreMap
	for i := range r.Then {
		about = about || r.Then[i].Map == update.StoreMap
	}
	if about {
		a.Revision = st.Revision()
	}
	return a
}

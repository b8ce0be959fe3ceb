// SPDX-License-Identifier: Apache-2.0

package replicated

import "fmt"

// Raw is the [Codec] that stores a string or a []byte unchanged. It takes no other type.
//
// Use it for the keys of etcd's clients, which are the map "keys" in the space "etcd". A copy of that map has all their
// keys, also binary and long ones. Writes of this package keep the limits of other maps.
type Raw struct{}

// Marshal returns a copy of the bytes of v.
func (Raw) Marshal(v any) ([]byte, error) {
	switch v := v.(type) {
	case string:
		return []byte(v), nil
	case []byte:
		return append([]byte{}, v...), nil
	}
	return nil, fmt.Errorf("the codec Raw takes a string or a []byte, not %T", v)
}

// appendRaw is Raw.Marshal without its two allocations. It returns false for another codec or type.
func appendRaw[V any](b []byte, codec Codec, value *V) ([]byte, bool) {
	if _, isRaw := codec.(Raw); !isRaw {
		return nil, false
	}
	if b == nil {
		b = []byte{} // an empty value is not nil
	}
	switch v := any(value).(type) {
	case *string:
		return append(b, *v...), true
	case *[]byte:
		return append(b, *v...), true
	}
	return nil, false
}

// Unmarshal copies data into the variable that v points to.
func (Raw) Unmarshal(data []byte, v any) error {
	switch v := v.(type) {
	case *string:
		*v = string(data)
	case *[]byte:
		*v = append([]byte{}, data...)
	default:
		return fmt.Errorf("the codec Raw needs a pointer to a string or a []byte, not %T", v)
	}
	return nil
}

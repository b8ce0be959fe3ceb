// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"reflect"

	"evensong/internal/shared/statecodec"
)

// A result is the result of Apply.
type result struct {
	value   any    // for the caller; nil: decode it
	encoded []byte // equal in all copies
	err     error  // why the caller cannot decode it
}

// results carries the results of Apply to the callers of Do.
type results[R any] struct {
	codec       statecodec.Codec
	isImmutable bool                // callers can share a result with the state
	json        *statecodec.Results // nil: another codec, which has other rules
}

func newResults[M, R any](codec statecodec.Codec) results[R] {
	p := results[R]{codec: codec, isImmutable: statecodec.Immutable(reflect.TypeFor[R]())}
	_, isJSON := codec.(statecodec.JSON)
	if isJSON {
		p.json = statecodec.NewResults(reflect.TypeFor[M](), reflect.TypeFor[R]())
	}
	return p
}

// encode must run before the next operation, because the value can point into the state. isOwn means that the caller
// is in this program.
func (p *results[R]) encode(value R, isOwn bool) (r result) {
	boxed := any(value)
	if p.json != nil {
		r.encoded, r.err = statecodec.Marshal(boxed)
	} else {
		r.encoded, r.err = p.codec.Marshal(boxed)
	}
	if r.err != nil {
		r.encoded = []byte(r.err.Error())
	}
	switch {
	case !isOwn:
	case p.isImmutable:
		r.value = boxed
	case p.json != nil && r.err == nil:
		r.value, r.err = p.json.Rescue(boxed, r.encoded)
	}
	return r
}

// decode returns the value for the caller.
func (p *results[R]) decode(res result) (R, error) {
	if res.value != nil {
		return res.value.(R), nil
	}
	var r R // it escapes, so only this path allocates it
	err := res.err
	if err == nil {
		err = p.codec.Unmarshal(res.encoded, &r)
	}
	if err != nil {
		err = noResult(err)
	}
	return r, err
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import "reflect"

// A result is the result of Apply.
type result struct {
	value   any    // if callers can share it; nil: decode it
	encoded []byte // equal in all copies
	err     error  // why it cannot be encoded
}

// results carries the results of Apply to the callers of Do.
type results[R any] struct {
	codec       Codec
	isImmutable bool // callers can share a result with the state
}

func newResults[M, R any](codec Codec) results[R] {
	return results[R]{codec: codec, isImmutable: immutable(reflect.TypeFor[R]())}
}

// encode must run before the next operation, because the value can point into the state. isOwn means that the caller
// is in this program.
func (p *results[R]) encode(value R, isOwn bool) (r result) {
	r.encoded, r.err = p.codec.Marshal(value)
	if r.err != nil {
		r.encoded = []byte(r.err.Error())
	}
	if isOwn && p.isImmutable {
		r.value = value
	}
	return r
}

// decode returns the value for the caller.
func (p *results[R]) decode(res result) (r R, err error) {
	if res.value != nil {
		return res.value.(R), nil
	}
	err = res.err
	if err == nil {
		err = p.codec.Unmarshal(res.encoded, &r)
	}
	if err != nil {
		err = noResult(err)
	}
	return r, err
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"io"
	"reflect"

	"evensong/internal/shared/statecodec"
)

// rules is a state machine without its types, as a replay needs it. A panic in the user's code becomes an error.
type rules interface {
	// apply applies an encoded operation. An error means that the copy cannot continue.
	apply(m Moment, operation []byte) (result, error)
	// save writes the state, and load replaces it.
	save(io.Writer) error
	load(io.Reader) error
	// answer answers an encoded question.
	answer(share Share, question []byte) ([]byte, error)
}

// A result is the result of Apply.
type result struct {
	value   any    // if callers can share it; nil: decode it
	encoded []byte // equal in all copies
	err     error  // why it cannot be encoded
}

// machineRules are the rules of the user's type.
type machineRules[M Machine[Op, R], Op, R any] struct {
	codec   Codec
	fresh   func() M
	machine M
	shared  bool              // callers can share a result
	strict  statecodec.Strict // decodes operations in place of the default codec
}

// newRules checks the types, so that a mistake shows at the first start and not at the first snapshot.
func newRules[M Machine[Op, R], Op, R any](codec Codec, fresh func() M) (*machineRules[M, Op, R], error) {
	p := &machineRules[M, Op, R]{codec: codec, fresh: fresh, shared: immutable(reflect.TypeFor[R]())}
	if err := statecodec.CheckValues(codec, reflect.TypeFor[Op](), reflect.TypeFor[R]()); err != nil {
		return nil, err
	}
	if err := statecodec.CheckMachine(codec, func() any { return fresh() }); err != nil {
		return nil, err
	}
	p.machine = fresh()
	return p, nil
}

func (p *machineRules[M, Op, R]) apply(m Moment, operation []byte) (r result, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%w; mend Apply, and start the program again", statecodec.Panicked(v))
		}
	}()
	var op Op
	if _, ok := p.codec.(statecodec.JSON); ok {
		err = p.strict.Unmarshal(operation, &op)
	} else {
		err = p.codec.Unmarshal(operation, &op)
	}
	if err != nil {
		return r, fmt.Errorf("this program does not understand it (%w); update the program, or open the state machine with its own type", err)
	}
	value := p.machine.Apply(m, op)
	if r.encoded, r.err = p.codec.Marshal(value); r.err != nil {
		r.encoded = []byte(r.err.Error())
	}
	if p.shared {
		r.value = value
	}
	return r, nil
}

func (p *machineRules[M, Op, R]) save(w io.Writer) error {
	return statecodec.Save(p.codec, p.machine, w)
}

func (p *machineRules[M, Op, R]) load(r io.Reader) error {
	m, err := statecodec.Load(p.codec, p.fresh(), r)
	if err == nil {
		p.machine = m.(M)
	}
	return err
}

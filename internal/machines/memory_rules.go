// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

// rules is a state machine without its types, as a replay needs it. A panic in the user's code becomes an error.
type rules interface {
	// apply applies an encoded operation. An error means that the copy cannot continue. isOwn means that this
	// program has sent the operation.
	apply(m Moment, operation []byte, isOwn bool) (result, error)
	// untyped returns the states of the machine.
	untyped() *states
	// answer answers an encoded question.
	answer(rank, count int, question []byte) ([]byte, error)
}

// machineRules are the rules of the user's type.
type machineRules[M, Op, R any] struct {
	code       Type[M, Op, R]
	states     *states
	machine    M // the current one of states
	results    results[R]
	operations *statecodec.Operations[Op]
	isKeyed    bool              // see mayBeKeyed
	reused     *Op               // decodes all operations; nil: an operation could point into its own variable
	strict     statecodec.Strict // decodes operations in place of the default codec
}

// newRules checks the types, so that a mistake shows at the first start and not at the first snapshot.
func newRules[M, Op, R any](codec statecodec.Codec, t Type[M, Op, R]) (*machineRules[M, Op, R], error) {
	p := &machineRules[M, Op, R]{code: t, results: newResults[M, R](codec), isKeyed: mayBeKeyed[Op]()}
	if err := statecodec.CheckValues(codec, reflect.TypeFor[Op](), reflect.TypeFor[R]()); err != nil {
		return nil, err
	}
	p.operations = statecodec.NewOperations[Op](codec)
	if statecodec.Immutable(reflect.TypeFor[Op]()) {
		p.reused = new(Op)
	}
	var err error
	p.states, err = newStates(codec, func() any { return t.Fresh() }, func(m any) { p.machine = m.(M) })
	return p, err
}

func (p *machineRules[M, Op, R]) apply(m Moment, operation []byte, isOwn bool) (r result, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%w; fix Apply, and start the program again", statecodec.Panicked(v))
		}
	}()
	op := p.emptyOperation()
	err = p.operations.Decode(&p.strict, operation, op)
	if err != nil {
		return r, fmt.Errorf("this program does not understand it (%w); update the program, or open the state "+
			"machine with its own type. Keep a field until a release has stopped setting it, and raised Version", err)
	}
	return p.results.encode(p.code.Apply(p.machine, m, *op), isOwn), nil
}

func (p *machineRules[M, Op, R]) answer(rank, count int, question []byte) ([]byte, error) {
	return p.code.Answer(p.machine, rank, count, question)
}

func (p *machineRules[M, Op, R]) untyped() *states { return p.states }

// emptyOperation returns a zero variable for the next operation.
func (p *machineRules[M, Op, R]) emptyOperation() *Op {
	if p.reused == nil {
		return new(Op)
	}
	var zero Op
	*p.reused = zero
	return p.reused
}

// A Moment converts to replicated.Moment, which describes the fields.
type Moment struct {
	Time    time.Time
	Rand    *rand.Rand
	Sender  string
	Version int
}

// set fills m for an operation. It reuses the source of random numbers.
func (m *Moment) set(e *update.Envelope, random *rand.PCG) {
	m.Time = time.Unix(0, e.Time).UTC()
	if m.Sender != string(e.Sender) {
		m.Sender = string(e.Sender)
	}
	random.Seed(uint64(e.Time), e.Number<<32|uint64(crc32.ChecksumIEEE(e.Sender)))
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"evensong/internal/machines"
	"evensong/internal/shared/statecodec"
)

// Ask asks all programs that have a copy of a state machine. Each one computes its share of the answer, so a search of
// two programs takes half the time. All copies are in the same state then.
//
// M needs a method Answer, which must not change the state:
//
//	func (x *Index) Answer(share replicated.Share, word string) []int {
//		var found []int
//		from, to := share.Range(len(x.Lines))
//		for i := from; i < to; i++ {
//			if strings.Contains(x.Lines[i], word) {
//				found = append(found, i)
//			}
//		}
//		return found
//	}
//
// Ask returns the answers in the order of the ranks. An encoded answer has up to 1 MiB, and a question 750 KiB.
// Operations wait in all programs until their Answer has returned. If JSON would lose content of an answer, such as
// an error or an unexported field, Ask returns an error that names it.
//
// If a program fails meanwhile, Ask asks the others again. If ctx ends first, Ask returns the answers that it has, and
// an [IncompleteError] with the names of the other programs.
func Ask[M interface {
	Machine[Op, R]
	Answer(Share, Q) A
}, Op, R, Q, A any](ctx context.Context, o *Object[M, Op, R], question Q) ([]A, error) {
	b, err := statecodec.Encode(o.space.codec, question)
	if err != nil {
		return nil, fmt.Errorf("ask state machine %q: %w", o.name, err)
	}
	core, err := o.running(ctx)
	if err != nil {
		return nil, err
	}
	replies, err := core.Ask(ctx, b)
	if u, ok := errors.AsType[machines.Unanswered](err); ok {
		err = &IncompleteError{u.Programs, ctx.Err()}
	}
	answers := make([]A, 0, len(replies))
	for _, r := range replies {
		var a A
		if e := o.space.codec.Unmarshal(r, &a); e != nil {
			err = errors.Join(err, e)
			continue
		}
		answers = append(answers, a)
	}
	if err != nil {
		err = fmt.Errorf("ask state machine %q: %w", o.name, err)
	}
	return answers, err
}

// IncompleteError means that the context of [Ask] ended before all programs had answered.
type IncompleteError struct {
	// Missing has the names of the programs without an answer: host, process ID and random letters.
	Missing []string
	cause   error
}

// Error implements error.
func (e *IncompleteError) Error() string {
	return fmt.Sprintf("no answer from %s: %v", strings.Join(e.Missing, ", "), e.cause)
}

// Unwrap returns the error of the context.
func (e *IncompleteError) Unwrap() error { return e.cause }

// answerOf calls the user's method. Its types are not known here.
func answerOf(codec Codec, machine any, share Share, question []byte) (b []byte, err error) {
	defer statecodec.Catch(&err)
	f := reflect.ValueOf(machine).MethodByName("Answer")
	if !f.IsValid() || f.Type().NumIn() != 2 || f.Type().NumOut() != 1 || f.Type().In(0) != reflect.TypeFor[Share]() {
		return nil, fmt.Errorf("this program's %T has no method Answer; update the program", machine)
	}
	q := reflect.New(f.Type().In(1))
	if err := codec.Unmarshal(question, q.Interface()); err != nil {
		return nil, err
	}
	return statecodec.EncodeAnswer(codec, f.Call([]reflect.Value{reflect.ValueOf(share), q.Elem()})[0])
}

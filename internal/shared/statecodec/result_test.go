// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"reflect"
	"testing"
	"time"
)

type codeError struct {
	Code int `json:",omitempty"`
}

func (codeError) Error() string { return "code" }

type linkError struct {
	link  *link
	cause error
}

func (*linkError) Error() string { return "link" }

func (e *linkError) Unwrap() error { return e.cause }

type message struct{ sizeCache int }

func (*message) ProtoReflect() {}

func rescue[R any](value R) (any, error) {
	encoded, err := Marshal(value)
	if err != nil {
		return nil, err
	}
	return NewResults(reflect.TypeFor[*link](), reflect.TypeFor[R]()).Rescue(value, encoded)
}

func TestResults(t *testing.T) {
	for _, kept := range []any{
		nil, 1, "\ufffd", []int{1}, codeError{1}, hiddenState{Count: 1}, time.Now(), lostTag{1}, &message{sizeCache: 1},
	} {
		got, err := rescue(kept)
		if got != nil || err != nil {
			t.Errorf("RESULT: %#v does not arrive as JSON: %v", kept, err)
		}
	}
	for _, same := range []any{
		io.EOF, fmt.Errorf("a: %w", io.EOF), errors.Join(io.EOF), context.DeadlineExceeded, codeError{}, &codeError{},
		"\xff", int64(1<<53 + 1), hiddenState{total: 1}, *pairOf(io.EOF, time.Now()),
		*pairOf(io.EOF, netip.IPv6Loopback()),
	} {
		got, err := rescue(same)
		if got != same || err != nil {
			t.Errorf("RESULT: %#v arrives as %#v, %v", same, got, err)
		}
	}
	_, err := rescue[any](struct{ file *os.File }{os.Stdout})
	wantError(t, 0, err, "the value.file would get lost")
}

func TestResultsShareNoMemory(t *testing.T) {
	texts := map[string][]*string{"a": {new("\xff")}}
	got, err := rescue(texts)
	*texts["a"][0] = "later"
	if !reflect.DeepEqual(got, map[string][]*string{"a": {new("\xff")}}) {
		t.Error("RESULT:", got, err)
	}
	state := newList(2, true)
	got, _ = rescue[any](fmt.Errorf("a: %w", &linkError{state, io.EOF}))
	state.Next.N = 9
	err, _ = got.(error)
	inner, ok := errors.AsType[*linkError](err)
	if !ok || !errors.Is(err, io.EOF) || !reflect.DeepEqual(inner.link, newList(2, true)) {
		t.Error("RESULT:", got)
	}
}

type countsError struct{ counts map[string]int }

func (countsError) Error() string { return "counts" }

func TestErrorsShareNoHiddenMemory(t *testing.T) {
	rescueFrom := func(state any, result error) any {
		got, _ := NewResults(reflect.TypeOf(state), reflect.TypeFor[any]()).Rescue(result, []byte("{}"))
		return got
	}
	untyped := pairOf[any](nil, 0)
	for _, state := range []any{tags{}, untyped} {
		counts := tags{}
		got := rescueFrom(state, countsError{counts})
		counts["later"]++
		if len(got.(countsError).counts) > 0 {
			t.Errorf("RESULT: the error shares a map with %T", state)
		}
	}
	inner := &link{}
	joined := errors.Join(io.EOF)
	if rescueFrom(untyped, &linkError{link: inner}).(*linkError).link == inner {
		t.Error("RESULT: the error shares a pointer")
	}
	if rescueFrom(untyped, joined) != any(joined) {
		t.Error("RESULT: the error has lost its identity")
	}
}

// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
)

type (
	noMethods    struct{}
	wrongVersion struct{}
	goodVersion  struct{}
	raftLike     struct{}
	wrongFreeze  struct{}
	goodFreezer  struct{ raftLike }
	wrongDiscard struct{ goodFreezer }
	cardGame     struct{}
	wrongKeys    struct{}
	goodKeys     struct{}
)

func (*wrongVersion) Version() uint64              { return 2 }
func (*goodVersion) Version() int                  { return 2 }
func (*raftLike) Snapshot() ([]byte, error)        { return nil, nil }
func (*raftLike) Restore(io.ReadCloser) error      { return nil }
func (*wrongFreeze) Freeze(io.Writer) error        { return nil }
func (*goodFreezer) Freeze() func(io.Writer) error { return nil }
func (*goodFreezer) Restore(io.Reader) error       { return nil }
func (*wrongDiscard) Discard() error               { return nil }
func (*cardGame) Discard(int)                      {}
func (*wrongKeys) EvensongKeys() string            { return "" }
func (*goodKeys) EvensongKeys() []string           { return nil }

func TestCheckMethods(t *testing.T) {
	for _, row := range []struct {
		machine, operation any
		want               []string
	}{
		{&noMethods{}, 0, nil},
		{&goodVersion{}, goodKeys{}, nil},
		{&goodFreezer{}, &goodKeys{}, nil},
		{&cardGame{}, 0, nil},
		{&wrongVersion{}, 0, []string{"signature Version() int,"}},
		{goodVersion{}, 0, []string{"use the type *statecodec.goodVersion"}},
		{&raftLike{}, 0, []string{"signature Restore(io.Reader) error,", "signature Snapshot(io.Writer) error,"}},
		{&wrongFreeze{}, 0, []string{"signature Freeze() func(io.Writer) error,"}},
		{&wrongDiscard{}, 0, []string{"signature Discard(),"}},
		{&noMethods{}, wrongKeys{}, []string{"signature EvensongKeys() []string,"}},
		{&noMethods{}, &wrongKeys{}, []string{"signature EvensongKeys() []string,"}},
	} {
		got := fmt.Sprint(CheckMethods(reflect.TypeOf(row.machine), reflect.TypeOf(row.operation)))
		isRight := strings.Count(got, "never called") == len(row.want)
		for _, want := range row.want {
			isRight = isRight && strings.Contains(got, want)
		}
		if !isRight {
			t.Errorf("%T with %T: got %q, want %q", row.machine, row.operation, got, row.want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	"io"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"
)

type upperKey string

func (k upperKey) MarshalText() ([]byte, error) { return []byte(strings.ToUpper(string(k))), nil }

type failing int

func (failing) MarshalText() ([]byte, error) { return nil, io.EOF }

// The texts are those of Go 1.26.
func TestMarshalIsClassic(t *testing.T) {
	type options struct {
		A *bool     `json:"<a>,string"`
		B string    `json:",string"`
		C time.Time `json:",omitzero"`
		D any       `json:",omitempty"`
		*Extra
	}
	const calling = "json: error calling "
	for _, r := range []struct {
		value any
		want  string
	}{
		{"\xe2\x82\ufffd\x7f\b\x01&", `"\ufffd\ufffd` + "\ufffd\x7f" + `\b\u0001\u0026"`},
		{map[string]int{"\x80": 1, "é": 2, "\xff": 3}, `{"\ufffd":1,"é":2,"\ufffd":3}`},
		{map[upperKey]upperKey{"a": "b"}, `{"a":"B"}`},
		{map[int]textKey{9: {"\xff"}, 10: {}}, `{"10":"","9":"\ufffd"}`},
		{options{A: new(true), B: "\xff<"}, `{"\u003ca\u003e":"true","B":"\"\\ufffd\\u003c\""}`},
		{[]any{nil, 1e21, float32(1e-7), math.Copysign(0, -1), json.Number("")}, `[null,1e+21,1e-7,-0,0]`},
		{[]any{[]byte{1}, [1]byte{}, io.EOF, big.NewInt(1), big.Int{}, time.Second}, `["AQ==",[0],{},1,{},1000000000]`},
		{json.RawMessage(" [\"\xff<\\u0061\", 1.0]"), "[\"\xff\\u003c\\u0061\",1.0]"},
		{math.NaN(), "json: unsupported value: NaN"},
		{float32(math.Inf(1)), "json: unsupported value: +Inf"},
		{newList(2, true), "json: unsupported value: encountered a cycle via *statecodec.link"},
		{map[float64]int{1: 1}, "json: unsupported type: map[float64]int"},
		{[]any{func() {}}, "json: unsupported type: func()"},
		{json.Number("x"), `json: invalid number literal "x"`},
		{[]failing{1}, calling + "MarshalText for type statecodec.failing: EOF"},
		{new(failing), calling + "MarshalText for type *statecodec.failing: EOF"},
		{map[failing]int{1: 1}, `json: encoding error for type "map[statecodec.failing]int": "EOF"`},
		{json.RawMessage{}, calling + "MarshalJSON for type json.RawMessage: unexpected end of JSON input"},
		{json.RawMessage("x"), calling + "MarshalJSON for type json.RawMessage: " +
			"invalid character 'x' looking for beginning of value"},
	} {
		got, err := Marshal(r.value)
		if err != nil {
			got = []byte(err.Error())
		}
		if string(got) != r.want {
			t.Errorf("RELEASED: %T: %s, want %s", r.value, got, r.want)
		}
	}
}

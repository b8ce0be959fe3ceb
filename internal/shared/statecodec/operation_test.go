// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

type oldLine struct{ Item string }

type oldOrder struct {
	Lines  []oldLine
	ByName map[string]*oldLine
	Any    any
}

type newLine struct {
	Item  string
	Price int
}

type Gift struct{ Paper, Card string }

type newOrder struct {
	*Gift
	Lines  []newLine `json:"lines"`
	ByName map[string]*newLine
	Any    any
	Limit  *int
	Due    time.Time `json:"due<"`
	Pair   [2]int
	Tags   map[string]int
	Inner  newLine
	Raw    json.RawMessage
	Count  int `json:",string"`
	Extra  any
}

func TestUnsetFields(t *testing.T) {
	sender, reader := NewOperations[newOrder](JSON{}), NewOperations[oldOrder](JSON{})
	for _, row := range []struct {
		order newOrder
		field string
	}{
		{newOrder{}, ""},
		{newOrder{Lines: []newLine{{Item: `a\": "\`}, {}}, ByName: map[string]*newLine{"<": {}, "b": nil}}, ""},
		{newOrder{Any: newLine{Price: 1}}, ""},
		{newOrder{Lines: []newLine{{}, {Price: 1}}}, "oldLine.Price"},
		{newOrder{ByName: map[string]*newLine{"a": {}, "b": {Price: 1}}}, "oldLine.Price"},
		{newOrder{Limit: new(0)}, "oldOrder.Limit"},
		{newOrder{Gift: &Gift{}}, "oldOrder.Paper"},
		{newOrder{Gift: &Gift{Card: "x"}}, "oldOrder.Card"},
		{newOrder{Tags: map[string]int{}}, "oldOrder.Tags"},
		{newOrder{Due: time.Unix(1, 0)}, "oldOrder.due<"},
		{newOrder{Extra: 0}, "oldOrder.Extra"},
	} {
		b, err := sender.Encode(row.order, 1000)
		plain, _ := json.Marshal(row.order)
		if err != nil || !EqualJSON(b, plain) {
			t.Fatalf("%s is encoded as %s: %v", plain, b, err)
		}
		var got, want oldOrder
		_ = json.Unmarshal(plain, &want)
		err = reader.Decode(new(Strict), b, &got)
		field := ParseOutline(reader.Outline.String()).UnknownField(b)
		if field != row.field || (err == nil) != (field == "") {
			t.Errorf("UNSET: %s sets %q, want %q: %v", b, field, row.field, err)
		}
		if err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%s is decoded as %+v", b, got)
		}
		if reader.Decode(new(Strict), plain, &got) == nil {
			t.Errorf("UNSET: %s has no marks, so its zeros can be pointers", plain)
		}
	}
}

func refusesEncoding[Op any](t *testing.T, operation Op) {
	t.Helper()
	_, err := NewOperations[Op](JSON{}).Encode(operation, 1<<20)
	if err == nil || !strings.Contains(err.Error(), "cannot be decoded") {
		t.Errorf("DECODED: %T: %v", operation, err)
	}
}

type panicsInDecoder int

func (*panicsInDecoder) UnmarshalJSON([]byte) error { panic("no") }

func TestUndecodableOperations(t *testing.T) {
	prefix := netip.PrefixFrom(netip.IPv4Unspecified(), 33)
	refusesEncoding(t, struct{ P []*netip.Prefix }{[]*netip.Prefix{&prefix}})
	refusesEncoding(t, map[netip.Prefix]int{prefix: 1})
	refusesEncoding[any](t, json.Number("1e999"))
	refusesEncoding(t, panicsInDecoder(1))
	type nested []nested
	var deep nested
	for range maxNesting + 1 {
		deep = nested{deep}
	}
	if _, err := NewOperations[nested](JSON{}).Encode(deep, 1<<20); err == nil {
		t.Error("an operation that is nested too deeply to decode is accepted")
	}
	if !NewOperations[struct{ A, B []*newLine }](JSON{}).alwaysDecodes {
		t.Error("a plain type is decoded as a test")
	}
}

// Outlines and operations come from other programs.
func FuzzOutline(f *testing.F) {
	own := OutlineOf(reflect.TypeFor[oldOrder]())
	f.Add(OutlineOf(reflect.TypeFor[newOrder]()).String(), []byte(` {"Lines" : [{"a\\\"":[1 ,{}]}],"Inner":{"":0}} `))
	f.Add(`[{},{"Elem":1,"Fields":{"Lines":1}}]`, []byte(`1e3`))
	f.Fuzz(func(t *testing.T, text string, value []byte) {
		other := ParseOutline(text)
		own.Lacks(other)
		other.Lacks(own.Changes(other, [][]byte{value}, value).Stored)
		other.Project(value)
		if !json.Valid(value) {
			return
		}
		if other != nil {
			other.UnknownField(value)
		}
		got := (&cursor{text: value}).skip()
		if !bytes.Equal(got, bytes.TrimSpace(value)) {
			t.Errorf("the value of %q is %q", value, got)
		}
	})
}

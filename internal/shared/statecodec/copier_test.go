// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	"encoding/json/jsontext"
	"math/big"
	"net"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
)

type copiedTree struct {
	Name     string
	Children []*copiedTree
	ByName   map[string]copiedTree
}

type copiedBase struct{ Tags []string }

// CopiedExtra is exported, because JSON can set only such an embedded pointer.
type CopiedExtra struct{ Notes []string }

// shouted has its own decoder, and no mutable memory.
type shouted string

func (s *shouted) UnmarshalText(b []byte) error {
	*s = shouted(strings.ToUpper(string(b)))
	return nil
}

type copiedParts struct {
	copiedBase
	*CopiedExtra
	*copiedTree // stays nil

	Bytes     []byte
	Empty     []int
	Nil       []int
	Grid      [2][]int
	Twice     **int
	Time      time.Time
	Times     []*time.Time
	Raw       json.RawMessage
	Number    json.Number
	Address   netip.AddrPort
	Shouted   map[shouted][]shouted
	Texts     map[string]string
	Counts    map[string]int
	Set       map[string]bool
	NoEntries map[int]int
	Object    map[string]any
	Any       any
	Error     error
	//lint:ignore SA5008 programs have such tags
	Dash     []int    `json:"-,"` //nolint:staticcheck // likewise
	Skipped  *big.Int `json:"-"`
	Function func()

	lock  sync.Mutex
	cache *big.Int
}

var _ = []any{&new(copiedParts).lock, new(copiedParts).cache} // only reflection reads these fields

// spoil overwrites all memory that a program can reach from a value.
func spoil(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		spoil(v.Elem())
	case reflect.Array, reflect.Slice:
		for i := range v.Len() {
			spoil(v.Index(i))
		}
	case reflect.Struct:
		for f, part := range v.Fields() {
			if f.IsExported() || f.Anonymous {
				spoil(part)
			}
		}
	case reflect.Map:
		for _, element := range v.Seq2() {
			spoil(element)
		}
		v.Clear()
	default:
	}
	if v.CanSet() {
		v.SetZero()
	}
}

func checkCopies[V any](t *testing.T, text string) {
	t.Helper()
	var cached, fresh V
	for _, v := range []*V{&cached, &fresh} {
		if err := json.Unmarshal([]byte(text), v); err != nil {
			t.Fatal(err)
		}
	}
	c := NewCopier[V](JSON{})
	if c == nil {
		t.Fatalf("%v has no copier", reflect.TypeFor[V]())
	}
	for i := range 2 {
		got, _ := c.Copy(&cached)
		if !reflect.DeepEqual(&got, &fresh) {
			t.Fatalf("COPY: copy %d of %s is %+v", i, text, &got)
		}
		spoil(reflect.ValueOf(&got))
	}
}

// A copy equals a fresh decoding, also after a caller has overwritten an earlier copy.
func TestCopies(t *testing.T) {
	const untyped = `{"list":[1,"a",null,true,[],{},[[2]],{"k":[3]}],"object":{"inner":{"k":4}},"none":null}`
	checkCopies[copiedParts](t, `{}`)
	checkCopies[copiedParts](t, `{"Tags":["a"],"Notes":["b"],"Bytes":"AQI=","Empty":[],"Grid":[[1],[2]],"Twice":3,
		"Time":"2026-01-02T03:04:05+05:30","Times":["2026-01-02T03:04:05Z",null],"Raw":{"a": 1},"Number":1.50,
		"Address":"[fe80::1%eth0]:80","Shouted":{"a":["b"],"c":["d"]},"Texts":{"a":"b"},"Counts":{"a":1},
		"Set":{"a":true},"NoEntries":{},"Object":`+untyped+`,"Any":`+untyped+`,"-":[1]}`)
	checkCopies[*copiedTree](t, `{"Children":[{"Children":[{"Name":"a"}]},null],"ByName":{"b":{"Children":[{}]},"c":{}}}`)
	checkCopies[*copiedTree](t, `null`)
	checkCopies[any](t, untyped)
	checkCopies[[]any](t, `[1,null,[2]]`)
	checkCopies[json.RawMessage](t, `null`)
	checkCopies[int](t, `1`)
}

// aliased decodes into two fields that share their memory.
type aliased struct{ A, B *int }

func (a *aliased) UnmarshalJSON(b []byte) error {
	err := json.Unmarshal(b, &a.A)
	a.B = a.A
	return err
}

// cyclic decodes into a cycle.
type cyclic struct{ Next *cyclic }

func (c *cyclic) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	c.Next = c
	return d.SkipValue()
}

// A type's own decoder, or another codec, can build values that a copy would change.
func TestUncopied(t *testing.T) {
	type otherCodec struct{ JSON }
	for name, isRefused := range map[string]bool{
		"aliases":           NewCopier[[]aliased](JSON{}) == nil,
		"embedded decoder":  NewCopier[struct{ aliased }](JSON{}) == nil,
		"cycle":             NewCopier[map[string]*cyclic](JSON{}) == nil,
		"unexported memory": NewCopier[struct{ N *big.Int }](JSON{}) == nil,
		"text":              NewCopier[[1]net.IP](JSON{}) == nil,
		"pointers as keys":  NewCopier[map[*shouted]int](JSON{}) == nil,
		"other codec":       NewCopier[[]int](otherCodec{}) == nil,
	} {
		if !isRefused {
			t.Errorf("COPY: %s: the type has a copier", name)
		}
	}
}

func copiedBytes[V any](t *testing.T, text string) int {
	var v V
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	_, bytes := NewCopier[V](JSON{}).Copy(&v)
	return bytes
}

// The size of a copy includes the memory behind each kind of reference.
func TestCopiedBytes(t *testing.T) {
	type page = [1000]int8
	list := "[0" + strings.Repeat(",0", 124) + "]"
	for name, bytes := range map[string]int{
		"slice":     copiedBytes[[]page](t, `[[],[]]`),
		"pointers":  copiedBytes[struct{ A, B *page }](t, `{"A":[],"B":[]}`),
		"nested":    copiedBytes[[1][]*[]page](t, `[[[[]],[[]]]]`),
		"map":       copiedBytes[map[int]*page](t, `{"1":[],"2":[]}`),
		"map slots": copiedBytes[map[int][250]int8](t, `{"1":[]}`),
		"object":    copiedBytes[map[string]any](t, `{"a":`+list+`}`),
		"any":       copiedBytes[any](t, `[{"a":`+list+`}]`),
	} {
		if bytes < 2000 || bytes > 2500 {
			t.Errorf("%s: %d bytes, want a little over 2,000", name, bytes)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testseed"
)

// drawStored returns a type, and a stored value that it reads with losses. A struct has the field Count, which is 1.
// counted is the stored value in which each Count outside of lists is 2.
func drawStored(r *rand.Rand, depth int) (t reflect.Type, stored, counted string) {
	leaves := []struct {
		zero   any
		values []string
	}{
		{0, []string{"null", "-0", "7"}}, {float32(0), []string{"16777217", "1.10", "1e-400"}},
		{"", []string{`"\ud800"`, `"\u0061<"`, "null"}}, {[2]int{}, []string{"[1,2,3]", "[ ]"}},
		{[]any{}, []string{"[1234567890123456789]", "null"}}, {time.Time{}, []string{`"2027-01-01T00:00:00.50+00:00"`}},
	}
	if depth == 0 {
		leaf := leaves[r.IntN(len(leaves))]
		stored = leaf.values[r.IntN(len(leaf.values))]
		return reflect.TypeOf(leaf.zero), stored, stored
	}
	t, stored, counted = drawStored(r, r.IntN(depth))
	switch r.IntN(6) {
	case 0:
		return reflect.SliceOf(t), "[" + stored + "]", "[" + stored + "]"
	case 1:
		return reflect.MapOf(reflect.TypeFor[string](), t), `{"k": ` + stored + "}", `{"k":` + counted + "}"
	case 2:
		return reflect.PointerTo(t), stored, counted
	}
	tag := []reflect.StructTag{"", `json:",omitempty"`, `json:",omitzero"`, `json:"part"`}[r.IntN(4)]
	t = reflect.StructOf([]reflect.StructField{{Name: "Part", Type: t, Tag: tag},
		{Name: "Count", Type: reflect.TypeFor[int]()}, {Name: "Added", Type: reflect.TypeFor[bool]()}})
	_, unknown, _ := drawStored(r, r.IntN(depth))
	spell := []func(string) string{strings.ToLower, strings.ToUpper, strings.Clone}[r.IntN(3)]
	form := `{"` + spell("Count") + `": %d, "Newer": %s, "` + spell("Part") + `": %s}`
	return t, fmt.Sprintf(form, 1, unknown, stored), fmt.Sprintf(form, 2, unknown, counted)
}

// countOutsideLists sets each field Count that drawStored has promised.
func countOutsideLists(v reflect.Value) {
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.Pointer:
		countOutsideLists(v)
	case v.Kind() == reflect.Map:
		elem := reflect.New(v.Type().Elem()).Elem()
		elem.Set(v.MapIndex(reflect.ValueOf("k")))
		countOutsideLists(elem)
		v.SetMapIndex(reflect.ValueOf("k"), elem)
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
		v.FieldByName("Count").SetInt(2)
		countOutsideLists(v.FieldByName("Part"))
	}
}

func TestMergeChangesOnlyTheChangedFields(t *testing.T) {
	for seed := range testseed.Of(t, 20, 1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		for range 100 {
			typ, stored, counted := drawStored(r, 5)
			v := reflect.New(typ)
			if err := json.Unmarshal([]byte(stored), v.Interface()); err != nil {
				t.Fatal(typ, stored, err)
			}
			base := Base(JSON{}, v.Interface())
			if got, err := mergeAs(typ, []byte(stored), base, base); err != nil || string(got) != stored {
				t.Fatalf("%v has turned %s into %s: %v", typ, stored, got, err)
			}
			countOutsideLists(v)
			got, err := mergeAs(typ, []byte(stored), base, Base(JSON{}, v.Interface()))
			if err != nil || !EqualJSON(got, []byte(counted)) {
				t.Fatalf("%v has turned %s into %s, want %s: %v", typ, stored, got, counted, err)
			}
		}
	}
}

type (
	mergedPart  struct{ N int }
	mergedValue struct {
		Note    string                `json:",omitempty"`
		Part    mergedPart            `json:",omitzero"`
		Pointer *mergedPart           `json:",omitempty"`
		List    []mergedPart          `json:",omitempty"`
		ByID    map[int]mergedPart    `json:",omitempty"`
		ByName  map[string]mergedPart `json:",omitempty"`
	}
)

func TestMerge(t *testing.T) {
	for _, c := range []struct{ stored, next, want string }{
		{`{"note":"a","X":1}`, `{}`, `{"X":1}`},
		{`{"note":"","X":1}`, `{"Note":"a"}`, `{"note":"a","X":1}`},
		{`{"Part":{"N":1,"X":1}}`, `{}`, `{"Part":{"X":1}}`},
		{`{"Pointer":{"N":1,"X":1}}`, `{}`, `{}`},
		{`{"List":[{"N":1,"X":1}]}`, `{}`, `{}`},
		{`{"List":[{"N":1,"X":1}]}`, `{"List":[{"N":2}]}`, "the value.List has changed"},
		{`{"List":[{"n":1}]}`, `{"List":[{"N":2}]}`, "the value.List has changed"},
		{`{"List":[{}]}`, `{"List":[{"N":2}]}`, `{"List":[{"N":2}]}`},
		{`{"ByName":{"a":{"X":1},"b":{"X":2}}}`, `{"ByName":{"b":{"N":0}}}`, `{"ByName":{"b":{"X":2}}}`},
		{`{"ByName":{"a":{"X":1}}}`, `{"ByName":{"b":{"N":0}}}`, "may have moved"},
		{`{"ByID":{"01":{"N":1},"2":{"N":2}}}`, `{"ByID":{"2":{"N":2}}}`, "would override"},
		{`{"Note":"\ud800"}`, "{\"Note\":\"\ufffda\"}", "not valid Unicode"},
	} {
		stored := []byte(c.stored)
		got, err := Merge[mergedValue](JSON{}, stored, recode(reflect.TypeFor[mergedValue](), stored), []byte(c.next))
		if (err == nil && string(got) != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s to %s: got %s, %v; want %s", c.stored, c.next, got, err, c.want)
		}
	}
}

// A merged value reads as the next one does.
func FuzzMerge(f *testing.F) {
	f.Add([]byte(` {"part": {"n":1,"X":[{}]}, "ByID":{"01":{}}, "List":[{"N":1}, null]} `), []byte(`{"Part":{"N":2},"List":[{}]}`))
	f.Fuzz(func(t *testing.T, stored, changed []byte) {
		for _, typ := range []reflect.Type{reflect.TypeFor[mergedValue](), reflect.TypeFor[any]()} {
			next := recode(typ, changed)
			if next == nil {
				continue
			}
			got, err := mergeAs(typ, stored, recode(typ, stored), next)
			if err == nil && !bytes.Equal(recode(typ, got), next) {
				t.Errorf("%v: %s with %s has become %s", typ, stored, next, got)
			}
		}
	})
}

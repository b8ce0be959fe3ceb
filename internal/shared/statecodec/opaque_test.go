// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// wordSet has the JSON null while it is empty.
type wordSet struct{ words []string }

func (s wordSet) MarshalJSON() ([]byte, error) {
	return Marshal(append([]string(nil), s.words...))
}

func (s *wordSet) UnmarshalJSON(b []byte) error {
	err := json.Unmarshal(b, &s.words)
	s.words = append([]string{}, s.words...)
	return err
}

type limited struct {
	List  []int
	Limit int
}

func (l *limited) UnmarshalJSON(b []byte) error {
	type plain limited
	*l = limited{[]int{1}, 10}
	return json.Unmarshal(b, (*plain)(l))
}

type Scope struct {
	*Scope
	N int
}

// survives tests a value in a flat state, and in one that is scanned completely.
func survives[T any](t *testing.T, value T) {
	t.Run(fmt.Sprintf("%T", value), func(t *testing.T) {
		roundTrip(t, &value)
		inBothForms(t, value, func(got T) bool { return reflect.DeepEqual(got, value) })
		inBothForms(t, []*T{&value}, func(got []*T) bool { return reflect.DeepEqual(got[0], &value) })
	})
}

func TestValuesThatJSONLoses(t *testing.T) {
	late := time.Unix(1.7e12, 0).UTC()
	survives(t, &wordSet{[]string{}})
	survives(t, json.RawMessage(`{"a": "<"}`))
	survives(t, json.RawMessage{})
	survives(t, json.Number("x"))
	survives(t, late)
	survives(t, map[time.Time]int{late: 1})
	survives(t, Scope{&Scope{N: 1}, 2})
	inBothForms(t, struct{ List []int }{}, func(l limited) bool { return l.List == nil && l.Limit == 10 })
}

func TestLossesAreNamed(t *testing.T) {
	now := time.Unix(5, 0)
	for want, state := range map[string]any{
		"A has different keys": &struct{ A map[time.Time]int }{
			map[time.Time]int{now.UTC(): 1, now.In(time.FixedZone("", 0)): 2},
		},
		"B has a string": &struct{ B wordSet }{wordSet{[]string{"\xff"}}},
		"map[[2]int]int": &[]struct{ C map[[2]int]int }{},
	} {
		got := strings.Join(mustTake(t, state).Unrecorded, "\n")
		if !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestOmittedFieldsDoNotCount(t *testing.T) {
	type entry struct {
		Bytes []byte  `json:",omitempty"`
		Sum   big.Int `json:",omitzero"`
		Kind  failing `json:",omitempty"`
	}
	if !json.Valid(mustTake(t, map[string]entry{"a": {}}).Bytes) {
		t.Error("RELEASED: the state has no JSON")
	}
	empty := mustTake(t, pairOf(entry{Bytes: []byte{}}, math.NaN()))
	if !bytes.Equal(empty.Bytes, mustTake(t, pairOf(entry{}, math.NaN())).Bytes) {
		t.Error("VALUES: the digests differ")
	}
}

func TestSizesStayLinear(t *testing.T) {
	buffer := make([]byte, 1000)
	got, _ := roundTrip(t, pairOf(buffer[:1], buffer[1:2]))
	if cap(got.A) > 1 {
		t.Fatal("each part of a buffer gets its capacity")
	}
	raw := json.RawMessage(strings.Repeat("1", 100_000))
	_, s := roundTrip(t, new(slices.Repeat([]json.RawMessage{raw}, 3000)))
	if len(s.Bytes)+len(s.Table) > 2*len(raw) {
		t.Error(len(s.Bytes), len(s.Table))
	}
}

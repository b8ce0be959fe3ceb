// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

type storedShop struct {
	Lines  map[string][]*newLine
	Next   *storedShop
	Rate   float64
	Limit  *int
	Counts map[string]int
	Due    time.Time
	Inner  newLine
}

type laterShop struct {
	Lines map[string][]oldLine
	NEXT  *laterShop
	Rate  float64
	Added int
}

func TestChanges(t *testing.T) {
	stored, own := OutlineOf(reflect.TypeFor[*storedShop]()), OutlineOf(reflect.TypeFor[*laterShop]())
	const all = "laterShop.Counts laterShop.Due laterShop.Inner laterShop.Limit"
	for _, row := range []struct {
		state          storedShop
		lost, released string // released: lost, if the snapshot has no outline
	}{
		{storedShop{Counts: map[string]int{}}, "", "laterShop.Inner"},
		{storedShop{Limit: new(0)}, "laterShop.Limit", "laterShop.Inner"},
		{storedShop{Next: &storedShop{Counts: map[string]int{"a": 0}}}, "laterShop.Counts",
			"laterShop.Counts laterShop.Inner"},
		{storedShop{Lines: map[string][]*newLine{"a": {nil, {Price: 1}}}}, "oldLine.Price",
			"laterShop.Inner oldLine.Price"},
		{storedShop{Rate: math.NaN()}, all + " oldLine.Price", "Counts Due Inner Limit Price"},
	} {
		s, err := take(JSON{}, &row.state)
		if err != nil {
			t.Fatal(err)
		}
		got := own.Changes(stored, [][]byte{s.Bytes}, s.Table)
		if strings.Join(got.Lost, " ") != row.lost {
			t.Errorf("%s: lost are %v", s.Bytes, got.Lost)
		}
		got = own.Changes(nil, [][]byte{s.Bytes}, s.Table)
		if strings.Join(got.Lost, " ") != row.released {
			t.Errorf("%s without an outline: lost are %v", s.Bytes, got.Lost)
		}
	}
}

func TestFilledFields(t *testing.T) {
	shop := &storedShop{Counts: map[string]int{}, Limit: new(0), Lines: map[string][]*newLine{"a": {nil, {Price: 1}}}}
	shop.Next = shop
	var names []string
	for id := range FilledFields(shop, 100) {
		names = append(names, id.name)
	}
	slices.Sort(names)
	if got := strings.Join(names, " "); got != "Limit Lines Next Price" {
		t.Errorf("the filled fields are %s", got)
	}
}

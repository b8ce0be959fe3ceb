// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"log"
	"log/slog"
	"math"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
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
		state                   storedShop
		lost, renamed, released string // released: lost, if the snapshot has no outline
	}{
		{storedShop{Counts: map[string]int{}}, "", "", "laterShop.Inner"},
		{storedShop{Limit: new(0)}, "laterShop.Limit", "laterShop.Limit", "laterShop.Inner"},
		{storedShop{Next: &storedShop{Counts: map[string]int{"a": 0}}}, "laterShop.Counts", "laterShop.Counts",
			"laterShop.Counts laterShop.Inner"},
		{storedShop{Lines: map[string][]*newLine{"a": {nil, {Price: 1}}}}, "oldLine.Price", "",
			"laterShop.Inner oldLine.Price"},
		{storedShop{Rate: math.NaN()}, all + " oldLine.Price", all, "Counts Due Inner Limit Price"},
	} {
		s, err := take(JSON{}, &row.state)
		if err != nil {
			t.Fatal(err)
		}
		got := own.Changes(stored, [][]byte{s.Bytes}, s.Table)
		if strings.Join(got.Lost, " ") != row.lost || strings.Join(got.Renamed, " ") != row.renamed {
			t.Errorf("%s: lost are %v, and renamed %v", s.Bytes, got.Lost, got.Renamed)
		}
		got = own.Changes(nil, [][]byte{s.Bytes}, s.Table)
		if strings.Join(got.Lost, " ") != row.released || got.Renamed != nil {
			t.Errorf("%s without an outline: lost are %v, and renamed %v", s.Bytes, got.Lost, got.Renamed)
		}
	}
}

func TestSharedStore(t *testing.T) {
	type state struct{ part any }
	type locked struct {
		sync.RWMutex
		Group   sync.WaitGroup
		Count   atomic.Int64
		Next    *locked
		Set     map[string]struct{}
		Missing func()
	}
	store := new(int)
	events := make(chan int)
	for i, row := range []struct {
		isShared bool
		part     func() any
	}{
		{true, func() any { return store }},
		{true, func() any { return map[string][]any{"a": {[1]*int{store}}} }},
		{true, func() any { return events }},
		{true, func() any { return func() {} }},
		{true, func() any { return struct{}{} }},
		{false, func() any { return []any{slog.Default(), slog.With("a", 1), log.Default(), time.Now(), time.UTC} }},
		{false, func() any { return []any{new(int), make(chan int), []int{}, "text"} }},
		{false, func() any {
			l := &locked{Set: map[string]struct{}{"a": {}}}
			l.Next = l
			return l
		}},
	} {
		got := SharedStore(&state{row.part()}, &state{row.part()})
		if (got == "the field part") != row.isShared {
			t.Errorf("row %d: %q", i, got)
		}
	}
	if SharedStore(&struct{}{}, &struct{}{}) == "" {
		t.Error("a state without fields has a store of its own")
	}
}

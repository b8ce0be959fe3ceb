// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

type link struct {
	N          int
	Prev, Next *link
}

type pair[A, B any] struct {
	A A
	B B
}

func pairOf[A, B any](a A, b B) *pair[A, B] { return &pair[A, B]{a, b} }

// roundTrip restores a snapshot, and compares as a program does.
func roundTrip[T any](t *testing.T, state *T) (*T, Snapshot) {
	t.Helper()
	s := mustTake(t, state)
	restored := mustRestore[T](t, s)
	again := mustTake(t, restored)
	if !bytes.Equal(again.Bytes, s.Bytes) {
		t.Fatalf("RESTORE: %.200s, want %.200s", again.Bytes, s.Bytes)
	}
	return restored, s
}

// inBothForms tests a state with a patch, and with a whole table.
func inBothForms[Old, New any](t *testing.T, old Old, isRight func(New) bool) {
	t.Helper()
	for _, f := range []float64{1, math.NaN()} {
		got := mustRestore[pair[New, float64]](t, mustTake(t, pairOf(old, f)))
		if !isRight(got.A) {
			t.Errorf("RESTORE: beside %v: %+v", f, got.A)
		}
	}
}

func newList(n int, isDouble bool) (head *link) {
	for i := range n {
		head = &link{N: i, Next: head}
		if isDouble && i > 0 {
			head.Next.Prev = head
		}
	}
	return head
}

func TestPlainStatesHaveNoTable(t *testing.T) {
	for _, state := range []any{
		&plainState{Words: map[string]int{"\ufffd": 1, `\ufffd`: 2}},
		newList(3, false),
		pairOf([]*struct{}{{}, {}}, [][]int{{}, {}}),
		pairOf(time.Now(), math.Copysign(0, -1)),
		map[string][]byte{"a": {1}},
	} {
		s := mustTake(t, state)
		if s.Table != nil || s.Unrecorded != nil {
			t.Errorf("%s has %+v", s.Bytes, s.Side)
		}
	}
}

func TestLongLists(t *testing.T) {
	for _, r := range []struct {
		n                int
		isDouble, isJSON bool
	}{{maxNesting, false, true}, {maxNesting + 1, false, false}, {2 * maxNesting, true, false}} {
		list, s := roundTrip(t, newList(r.n, r.isDouble))
		n := 1
		for ; list.Next != nil && (list.Next.Prev == list) == r.isDouble; n++ {
			list = list.Next
		}
		if n != r.n || json.Valid(s.Bytes) != r.isJSON {
			t.Errorf("%+v: %d elements from %.50s", r, n, s.Bytes)
		}
	}
}

func TestExponentialJSON(t *testing.T) {
	var top *link
	for range 200 {
		top = &link{Prev: top, Next: top}
	}
	got, s := roundTrip(t, top)
	if got.Prev != got.Next || len(s.Bytes)+len(s.Table) > 10_000 {
		t.Error(len(s.Bytes), len(s.Table))
	}
}

func TestDigestHasValuesOnly(t *testing.T) {
	ring := func(values ...int) string {
		links := make([]link, len(values))
		for i, n := range values {
			links[i] = link{N: n, Next: &links[(i+1)%len(links)]}
		}
		return string(mustTake(t, &links[0]).Bytes)
	}
	if ring(1, 2) != ring(1, 2, 1, 2) {
		t.Error("VALUES: the digest depends on sharing")
	}
	zeros := make([]int, 100)
	far := slices.Concat(zeros, []int{1})
	if ring(1, 2, 3) == ring(1, 3, 2) || ring(1, 2) == ring(2, 1) || ring(zeros...) == ring(far...) {
		t.Error("VALUES: the digest misses a difference")
	}
	if !bytes.Equal(mustTake(t, new(math.NaN())).Bytes, mustTake(t, new(math.Copysign(math.NaN(), -1))).Bytes) {
		t.Error("VALUES: the digest depends on the bits of NaN")
	}
}

// The formats are stored, and copies compare digests, so these bytes must stay.
func TestStoredForms(t *testing.T) {
	text := new("\xff")
	for _, r := range []struct {
		state       any
		main, table string
	}{
		{pairOf(text, text), `{"A":"\ufffd","B":"\ufffd"}`,
			"010201410142010206ff02010901000204020102040203010204030145668d76"},
		{pairOf(map[int][]int{1: {2}}, math.Inf(1)), "evensong state 1 8052d2ee00d8b42ed144951563e41b9b\n",
			"0202014101420401000502000209320203060301310204020301" +
				"100100020403010908000000000000f07f0401020404011425dfe9"},
	} {
		s := mustTake(t, r.state)
		if string(s.Bytes) != r.main || hex.EncodeToString(s.Table) != r.table {
			t.Errorf("%q with %x, want %q with %s", s.Bytes, s.Table, r.main, r.table)
		}
	}
}

type textKey struct{ s string }

func (k textKey) MarshalText() ([]byte, error) { return []byte(k.s), nil }

func (k *textKey) UnmarshalText(b []byte) error {
	k.s = string(b)
	return nil
}

func TestSpecialTypes(t *testing.T) {
	n := new(1)
	inBothForms(t, map[textKey]int{{"\xff"}: 1}, func(m map[textKey]int) bool { return m[textKey{"\xff"}] == len(m) })
	inBothForms(t, []string{"a", "\xff"}, func(s []string) bool { return s[1] == "\xff" })
	inBothForms(t, map[string]big.Int{"a": *big.NewInt(5)}, func(m map[string]big.Int) bool {
		return new(m["a"]).Int64() == 5
	})
	due := time.Unix(0, 0).In(time.FixedZone("", 1800))
	inBothForms(t, pairOf(n, map[time.Time]*int{due: n}), func(p pair[*int, map[time.Time]*int]) bool {
		return slices.Equal(slices.Collect(maps.Values(p.B)), []*int{p.A})
	})
	raw := json.RawMessage("12")
	inBothForms(t, []json.RawMessage{raw, raw}, func(s []json.RawMessage) bool { return &s[0][1] == &s[1][1] })
	arena := make([]int, 2, 5000)
	inBothForms(t, pairOf(&arena[1], arena), func(p pair[*int, []int]) bool {
		return p.A == &p.B[1] && cap(p.B) == 5000
	})
}

func TestOverlapIsNamed(t *testing.T) {
	type window struct {
		Array           [2]int
		All, Tail, View []int
	}
	w := &window{All: []int{1, 2, 3}}
	w.Tail = w.All[1:]
	w.View = w.Array[:]
	got, s := roundTrip(t, w)
	text := strings.Join(s.Unrecorded, "\n")
	isNamed := strings.Contains(text, "window.All and window.Tail") && strings.Contains(text, "window.View")
	if !isNamed || !reflect.DeepEqual(got, w) {
		t.Error("OVERLAP:", got, text)
	}
}

func TestChangedTypes(t *testing.T) {
	type old struct {
		First      *base
		Arena      []base
		A, B, C, D *base
		Count      *int
		*Extra
	}
	o := old{First: &base{1, "\xff"}, Arena: []base{{2, "\xfe"}}, Extra: &Extra{3}}
	o.A, o.B = o.First, o.First
	o.C, o.D = &o.Arena[0], &o.Arena[0]
	o.Count = &o.C.Count
	type grown struct {
		Added string
		base
	}
	type removed struct {
		Added      *grown
		D, C, B, A *grown
		Count      *int
		LEVEL      float64
	}
	inBothForms(t, o, func(n removed) bool {
		isShared := n.A == n.B && n.C == n.D && n.Count == &n.C.Count
		return isShared && n.A.base == *o.A && n.C.base == *o.C && n.LEVEL == 3
	})
	type retyped struct {
		First base
		Arena []*base
		A     *grown
		B, C  *base
	}
	inBothForms(t, o, func(n retyped) bool {
		return n.First == *o.A && n.A.base == *o.A && *n.B == *o.A && *n.Arena[0] == *o.C
	})
	inBothForms(t, Extra{3}, func(n struct{ *Extra }) bool { return n.Level == 3 })
	_, err := RestoreSnapshot(pairOf(0, 0.0), mustTake(t, pairOf([]int{1}, math.NaN())))
	wantError(t, 0, err, "does not fit the type int")
}

type reversed []*int

func (r *reversed) UnmarshalJSON(b []byte) error {
	err := json.Unmarshal(b, (*[]*int)(r))
	slices.Reverse(*r)
	return err
}

func TestDecoderThatMovesValues(t *testing.T) {
	n := new(1)
	inBothForms(t, pairOf(n, []*int{n}), func(p pair[*int, reversed]) bool { return p.A == p.B[0] })
	_, err := RestoreSnapshot(&pair[*int, reversed]{}, mustTake(t, pairOf(n, []*int{n, new(2)})))
	wantError(t, 0, err, "UnmarshalJSON changes values")
}

func TestDamagedTable(t *testing.T) {
	s := mustTake(t, newList(3, true))
	for i := range s.Table {
		flipped := bytes.Clone(s.Table)
		flipped[i] ^= 1
		for _, table := range [][]byte{flipped, s.Table[:i]} {
			_, err := Load(JSON{}, &link{}, bytes.NewReader(s.Bytes), table)
			wantError(t, i, err, "side table")
		}
	}
}

func TestEqualJSON(t *testing.T) {
	for texts, want := range map[[2]string]bool{
		{`{"\ufffd":1,"é":2,"\ufffd":3}`, "{\"é\":2,\"\ufffd\":3}"}: true,
		{`9007199254740993`, `9007199254740992`}:                    false,
		{`{"a":null}`, `{}`}:                                        false,
		{`[1]`, `{"0":1}`}:                                          false,
		{`1 2`, `1 3`}:                                              false,
	} {
		if EqualJSON([]byte(texts[0]), []byte(texts[1])) != want {
			t.Errorf("%s: want %v", texts, want)
		}
	}
}

// BenchmarkSnapshots compares snapshots with encoding/json alone.
func BenchmarkSnapshots(b *testing.B) {
	for _, n := range []int{100_000, 1_000_000} {
		benchmarkState(b, fmt.Sprint("map/", n), func() *plainState {
			s := &plainState{Words: map[string]int{}}
			for i := range n {
				s.Words[strconv.Itoa(i)] = i
			}
			return s
		})
		benchmarkState(b, fmt.Sprint("queue/", n), func() *pair[[]*base, map[string]*base] {
			s := pairOf(make([]*base, n), map[string]*base{})
			for i := range n {
				s.A[i] = &base{i, strconv.Itoa(i)}
				s.B[s.A[i].Text] = s.A[i]
			}
			return s
		})
		benchmarkState(b, fmt.Sprint("times/", n), func() *[]pair[int, time.Time] {
			return new(slices.Repeat([]pair[int, time.Time]{{n, time.Unix(1e9, 0).UTC()}}, n))
		})
		benchmarkState(b, fmt.Sprint("list/", n), func() *link { return newList(n, true) })
	}
}

func benchmarkState[T any](b *testing.B, name string, build func() *T) {
	b.Run(name, func(b *testing.B) {
		state := build()
		s := mustTake(b, state)
		run := func(name string, f func()) {
			b.Run(name, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					f()
				}
				b.ReportMetric(float64(len(s.Bytes)), "main-B")
				b.ReportMetric(float64(len(s.Table)), "table-B")
			})
		}
		run("Save", func() { _, _ = Save(JSON{}, state, &largestWrite{}) })
		run("Load", func() { mustRestore[T](b, s) })
		if json.Valid(s.Bytes) {
			run("Marshal", func() { _, _ = json.Marshal(state) })
			run("Unmarshal", func() { _ = json.Unmarshal(s.Bytes, new(T)) })
		}
	})
}

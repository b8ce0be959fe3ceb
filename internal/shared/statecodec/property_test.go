// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
)

// world is a state with all kinds of references.
type world struct {
	Line   []*job
	ByName map[string]*job
	Arena  []job
	Fixed  [2]job
	Slots  map[int]slot
	Lists  [2][]int
}

type slot struct {
	Job   *job
	Count *int
	Base  *base
}

type base struct {
	Count int
	Text  string `json:"text,string"`
}

type Extra struct {
	Level int `json:",omitempty"`
}

type tags map[string]int

type job struct {
	base
	*Extra
	Name    string
	Mean    float64 `json:",omitempty"`
	Small   float32 `json:",omitzero,string"`
	Next    *job
	Tags    tags
	Plain   map[string]int
	List    []int `json:",omitempty"`
	ToList  *[]int
	Bytes   []byte
	Sum     *big.Int
	Due     *time.Time
	Nothing *struct{}
	Config  *base
	Number  json.Number
	Raw     json.RawMessage
}

// defaults is a global variable that no operation changes.
var defaults = base{Count: -1}

func newWorld() *world { return &world{ByName: map[string]*job{}, Slots: map[int]slot{}} }

// The kinds of operations that a seed enables, so that each form of snapshot occurs.
const (
	withCycles = 1 << iota
	withNaN
	withCollisions
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func (w *world) jobs() []*job {
	jobs := append([]*job{&w.Fixed[0], &w.Fixed[1]}, w.Line...)
	for i := range w.Arena {
		jobs = append(jobs, &w.Arena[i])
	}
	for _, name := range slices.Sorted(maps.Keys(w.ByName)) {
		jobs = append(jobs, w.ByName[name])
	}
	return jobs
}

// apply performs the random operation with a number.
func (w *world) apply(seed, number uint64) {
	r := rand.New(rand.NewPCG(seed, number))
	a := pick(r, w.jobs()...)
	b := pick(r, w.jobs()...)
	texts := []string{"", "a", "caf\xc3", "\x80z", "é", "<\x00\u2028\"", `\ufffd`, "x\ufffd"}
	if seed&withCollisions != 0 {
		texts = append(texts, "\xff", "\xfe", "\ufffd")
	}
	floats := []float64{0, math.Copysign(0, -1), 1e-7, 1e30, 0.1}
	if seed&withNaN != 0 {
		floats = append(floats, math.NaN(), math.Inf(1), math.Inf(-1))
	}
	text := pick(r, texts...)
	i := r.IntN(2)
	pick(r,
		func() { w.Line = append(w.Line, pick(r, a, &job{Next: a})) },
		func() { w.Line = w.Line[len(w.Line)/2:] },
		func() { w.ByName[text] = pick(r, a, &job{}) },
		func() { w.ByName[text] = a },
		func() { w.Arena = slices.Clip(slices.Concat(w.Arena, []job{*a})) },
		func() { w.Slots[i] = slot{a, &b.Count, &b.base} },
		func() { a.Name, b.Text = text, text },
		func() { a.Mean, b.Small = pick(r, floats...), float32(pick(r, floats...)) },
		func() { a.Extra = pick(r, b.Extra, &Extra{}) },
		func() { a.Tags = pick(r, b.Tags, b.Plain, tags{}) },
		func() { a.Plain = b.Tags },
		func() { a.List = pick(r, b.List, w.Lists[i], []int{}, []int{1, 2}) },
		func() { w.Lists[i] = a.List },
		func() { a.ToList = pick(r, &b.List, &w.Lists[i], new([]int)) },
		func() { a.Bytes = pick(r, b.Bytes, []byte(text)) },
		func() { a.Sum, a.Due = big.NewInt(0), new(time.Unix(0, 0).UTC()) },
		func() { a.Sum, a.Due = b.Sum, b.Due },
		func() { a.Nothing, a.Config = &struct{}{}, &defaults },
		func() { a.Number, a.Raw = "1e3", json.RawMessage("[1]") },
		func() {
			if seed&withCycles != 0 {
				a.Next = b
			}
		},
	)()
	pick(r, w.jobs()...).change(text)
}

// change writes through all references of a job.
func (j *job) change(text string) {
	j.Count++
	if j.Next != nil {
		j.Next.Count++
	}
	if j.Extra != nil {
		j.Level ^= 1
	}
	if j.Tags != nil {
		j.Tags[text]++
	}
	if len(j.List) > 0 {
		j.List[0]++
	}
	if len(j.Bytes) > 0 {
		j.Bytes[0]++
	}
	if j.Sum != nil {
		j.Sum.Add(j.Sum, big.NewInt(1))
		*j.Due = j.Due.Add(time.Hour)
	}
}

// describe prints all values, and which pointers are equal. It uses no code of the package.
func describe(state any) string {
	var out strings.Builder
	pointers := map[any]int{}
	var walk func(v reflect.Value)
	walk = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Pointer:
			config, _ := v.Interface().(*base)
			isGlobal := config != nil && config.Count == defaults.Count
			if !v.IsNil() && !isGlobal && v.Type().Elem().Size() > 0 {
				if pointers[v.Interface()] > 0 {
					fmt.Fprint(&out, "@", pointers[v.Interface()])
					return
				}
				pointers[v.Interface()] = len(pointers) + 1
			}
			switch p := v.Interface().(type) {
			case *big.Int, *time.Time:
				if !v.IsNil() {
					fmt.Fprint(&out, p)
				}
			default:
				walk(v.Elem())
			}
		case reflect.Struct:
			for i := range v.NumField() {
				walk(v.Field(i))
			}
		case reflect.Slice, reflect.Array:
			fmt.Fprint(&out, "[", v.Len(), v.Kind() == reflect.Slice && v.IsNil())
			for i := range v.Len() {
				walk(v.Index(i))
			}
		case reflect.Map:
			fmt.Fprint(&out, "{", v.Len(), v.IsNil())
			byText := func(a, b reflect.Value) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) }
			for _, key := range slices.SortedFunc(v.Seq(), byText) {
				walk(key)
				walk(v.MapIndex(key))
			}
		case reflect.Invalid:
			out.WriteString(" nil")
		default:
			fmt.Fprintf(&out, " %#v", v)
		}
	}
	walk(reflect.ValueOf(state))
	return out.String()
}

// One copy never restores a snapshot. Two others restore each other's at different positions.
func TestRandomStates(t *testing.T) {
	for seed := range testseed.Of(t, 48, 2000) {
		copies := []*world{newWorld(), newWorld(), newWorld()}
		for number := range uint64(80) {
			for _, w := range copies {
				w.apply(seed, number)
			}
			if number%8 != 7 {
				continue
			}
			turn := int(number / 8 % 2)
			original := mustTake(t, copies[0])
			s := mustTake(t, copies[1+turn])
			copies[2-turn] = mustRestore[world](t, s)
			want := describe(copies[0])
			for _, w := range copies[1:] {
				got := describe(w)
				if got != want || len(s.Unrecorded) > 0 {
					t.Fatalf("RESTORE: seed %d, operation %d: %v\n%s\n%s", seed, number, s.Unrecorded, got, want)
				}
			}
			var values bufferSink
			err := SaveValues(JSON{}, copies[1+turn], &values)
			if err != nil || !bytes.Equal(values.Bytes(), original.Bytes) {
				t.Fatalf("VALUES: seed %d, operation %d: %v\n%s\n%s", seed, number, err, &values, original.Bytes)
			}
			if number == 79 {
				checkReleasedForm(t, copies[0], original.Bytes)
			}
		}
	}
}

// checkReleasedForm compares main bytes with those of release 0.4.0, which calls encoding/json and has no table.
func checkReleasedForm(t *testing.T, w *world, main []byte) {
	released, err := json.Marshal(w)
	if (err == nil) != json.Valid(main) {
		t.Fatalf("RELEASED: encoding/json returns %v for %s", err, main)
	}
	if err != nil {
		return
	}
	classic, _ := Marshal(w)
	if !bytes.Equal(classic, main) || !EqualJSON(released, main) {
		t.Fatalf("RELEASED: the bytes differ:\n%s\n%s\n%s", main, released, classic)
	}
	again := mustTake(t, mustRestore[world](t, Snapshot{Bytes: main}))
	if !EqualJSON(again.Bytes, main) {
		t.Fatalf("RELEASED: a reader would refuse the snapshot without its table:\n%s\n%s", again.Bytes, main)
	}
}

func mustTake(t testing.TB, state any) Snapshot {
	t.Helper()
	s, err := TakeSnapshot(state)
	if err != nil {
		t.Fatal("RESTORE:", err)
	}
	return s
}

func mustRestore[T any](t testing.TB, s Snapshot) *T {
	t.Helper()
	state, err := RestoreSnapshot(new(T), s)
	if err != nil {
		t.Fatal("RESTORE:", err)
	}
	return state.(*T)
}

// A damaged table causes no panic, also if its checksum is right.
func FuzzTable(f *testing.F) {
	for seed := range uint64(8) {
		w := newWorld()
		for number := range uint64(20) {
			w.apply(seed, number)
		}
		s := mustTake(f, w)
		f.Add(s.Bytes, s.Table[:len(s.Table)-crc32.Size])
	}
	f.Fuzz(func(_ *testing.T, main, table []byte) {
		table = binary.LittleEndian.AppendUint32(slices.Clip(table), crc32.Checksum(table, castagnoli))
		_ = decodeState(reflect.ValueOf(new(*world)).Elem(), main, table, 1<<16)
	})
}

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestRandomStates") }

// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
)

type event struct {
	time.Time
	What string
}

type secretEvent struct {
	time.Time
	what string
}

// stamp has its own conversion, which equals that of its time while Unix is false.
type stamp struct {
	time.Time
	Unix bool
	mu   sync.Mutex
}

func (s *stamp) MarshalJSON() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Unix {
		return json.Marshal(s.Time.Unix())
	}
	return s.Time.MarshalJSON()
}

// drawing decodes its interface by itself.
type drawing struct{ Shape fmt.Stringer }

func (*drawing) UnmarshalJSON([]byte) error { return nil }

type left struct{ ID, Left int }
type right struct{ ID int }
type twoIDs struct {
	left
	right
}

type chain struct {
	//lint:ignore U1000 only reflection reads the field
	*chain
	Text string
}

func try[V any](v V) error {
	_, err := Encode(JSON{}, v)
	return err
}

func wantError(t *testing.T, row any, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("row %v: %v, want %q", row, err, want)
	}
}

func TestEncode(t *testing.T) {
	type object = map[string]any
	type job struct{ Err error }
	type host struct {
		*netip.Addr
		Ports []int
	}
	now, id := time.Now(), int64(1234567890123456789)
	for i, r := range []struct {
		err  error
		want string // empty: it is fine
	}{
		{try("\x9f"), "the value is not valid UTF-8"},
		{try([]struct{ S *string }{{}, {new("\xff")}}), "value[1].S is not"},
		{try(map[string]int{"\xff": 1}), "has a key"},
		{try(object{"a": []any{"\xff"}}), `value["a"][0] is not`},
		{try("\ufffd"), ""},
		{try([]byte("\xff")), ""},
		{try(chain{Text: "a"}), ""},
		{try(struct{ Text, hidden string }{"a", "\xff"}), ""},
		{try(job{errors.New("no")}), "value.Err cannot be read again"},
		{try[error](errors.New("no")), "cannot be read again"},
		{try(object{"err": errors.New("no")}), "is an error"},
		{try(job{}), ""},
		{try(drawing{time.Second}), ""},
		{try(event{now, "paid"}), "value.What would get lost"},
		{try(&struct{ event }{event{now, "paid"}}), "value.event.What would get lost"},
		{try(object{"e": event{now, "paid"}}), ".What would get lost"},
		{try(host{&netip.Addr{}, []int{1}}), "value.Ports would get lost"},
		{try(event{Time: now}), ""},
		{try(secretEvent{now, "unexported"}), ""},
		{try(ownTimes{now}), ""},
		{try(&stamp{Time: now, Unix: true}), ""},
		{try(twoIDs{left{ID: 1}, right{}}), "value.left.ID would get lost, because right.ID has"},
		{try(twoIDs{left{Left: 1}, right{}}), ""},
		{try(struct{ N big.Int }{*big.NewInt(1)}), "needs a pointer"},
		{try(&struct{ N big.Int }{*big.NewInt(id)}), ""},
		{try(object{"id": id}), "as 1234567890123456800 instead of 1234567890123456789"},
		{try[any]([]int64{id}), "value[0] would come back"},
		{try[any](big.NewInt(id)), "would come back"},
		{try[any](json.Number("9007199254740993")), "would come back"},
		{try(object{"n": int64(1 << 53), "f": 0.1 + 0.2, "large": 1e300, "t": now, "nil": nil}), ""},
		{try[any](nil), ""},
		{try(id), ""},
	} {
		wantError(t, i, r.err, r.want)
	}
}

func TestCheckUpdate(t *testing.T) {
	const id, near = "1234567890123456789", "1234567890123456800"
	for i, r := range []struct {
		check           func(Codec, []byte, []byte) error
		old, next, want string
	}{
		{CheckUpdate[any], `{"ID":` + id + `}`, `{"ID":` + near + `,"Seen":true}`, id + " would become " + near},
		{CheckUpdate[[]any], `["\"",-` + id + `]`, `[0,"\"",-` + near + `]`, "would become"},
		{CheckUpdate[any], `3.14159265358979323846`, `3.141592653589793`, "would become"},
		{CheckUpdate[any], `["\ud800"]`, "[\"\ufffd\",1]", "not valid Unicode"},
		{CheckUpdate[any], `{"ID":` + id + `}`, `{"ID":7}`, ""},
		{CheckUpdate[any], `["` + id + `"]`, `[` + near + `]`, ""},
		{CheckUpdate[any], `[0.10000000000000001,10000000000000000000000]`, `[0.1,1e+22]`, ""},
		{CheckUpdate[any], `["\ufffd"]`, "[\"\ufffd\",\"\ufffd\"]", ""},
		{CheckUpdate[[]int64], `[` + id + `]`, `[` + near + `]`, ""},
		{CheckUpdate[any], ``, near, ""},
	} {
		wantError(t, i, r.check(JSON{}, []byte(r.old), []byte(r.next)), r.want)
	}
}

// A state must not lose a field. The type of an operation is accepted, because Encode checks each value.
func TestHiddenFields(t *testing.T) {
	for i, r := range []struct {
		state any
		want  string
	}{
		{&struct{ Events []event }{}, "Events.What would get lost"},
		{&struct{ Last map[string]*secretEvent }{}, "Last.what would get lost"},
		{&event{}, "event.What would get lost"},
		{&twoIDs{}, "twoIDs.left.ID would get lost"},
		{&struct{ At []ownTimes }{}, ""},
		{&struct{ At *stamp }{}, ""},
	} {
		wantError(t, i, CheckState(JSON{}, r.state), r.want)
	}
	wantError(t, 0, CheckValues(JSON{}, reflect.TypeFor[event](), reflect.TypeFor[twoIDs]()), "")
	wantError(t, 0, CheckEntries(JSON{}, reflect.TypeFor[event]()), "")
}

// An update of a large integer that stays as it is does not decode the old value again.
func TestCheckUpdateDecodesSeldom(t *testing.T) {
	stored := []byte(`{"At":1790000000123456789}`)
	if err := CheckUpdate[undecoded](JSON{}, stored, stored); err != nil {
		t.Error(err)
	}
}

type undecoded struct{}

func (*undecoded) UnmarshalJSON([]byte) error { panic("the old value is decoded again") }

// nullTime has its own conversion, which equals that of its time while Valid is true.
type nullTime struct {
	time.Time
	Valid bool
}

func (n nullTime) MarshalJSON() ([]byte, error) {
	if !n.Valid {
		return []byte("null"), nil
	}
	return n.Time.MarshalJSON()
}

func (n *nullTime) UnmarshalJSON(b []byte) error {
	n.Valid = string(b) != "null"
	return n.Time.UnmarshalJSON(b)
}

// dated stores only its time, and computes the year from it.
type dated struct {
	time.Time
	InYear int
}

func (d *dated) UnmarshalJSON(b []byte) error {
	err := d.Time.UnmarshalJSON(b)
	d.InYear = d.Year()
	return err
}

// A value that comes back is not refused, also if its type looks like one that loses data.
func TestValuesThatComeBack(t *testing.T) {
	type quoted struct {
		ID   int64   `json:"id,string"`
		Next *uint64 `json:",omitempty,string"`
		//lint:ignore SA5008 the test is about this misplaced option
		List []int64 `json:",string"` // JSON ignores the option here
	}
	const id = 1234567890123456789
	day := time.Date(2020, 2, 2, 0, 0, 0, 0, time.UTC)
	for i, r := range []struct {
		err  error
		want string // empty: it is fine
	}{
		{try(nullTime{day, true}), ""},
		{CheckState(JSON{}, &struct{ Paid nullTime }{}), ""},
		{try(dated{day, 2020}), ""},
		{try([]dated{{day, 1999}}), "value[0].InYear would get lost"},
		{try[any](quoted{ID: id, Next: new(uint64(id))}), ""},
		{try[any](quoted{List: []int64{id}}), "value.List[0] would come back as"},
	} {
		wantError(t, i, r.err, r.want)
	}
}

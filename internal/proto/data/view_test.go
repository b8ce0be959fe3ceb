// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

// dump is all that a state shows of a space.
func dump(s *State, space string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d %d", s.Epoch(), s.At())
	s.Objects(space, "", func(name string) bool {
		fmt.Fprintf(&b, "\n%s: %v, %d", name, s.Kind(space, name), s.Len(space, name))
		s.Scan(space, name, "", func(key, value []byte, version uint64) bool {
			fmt.Fprintf(&b, " %q=%q@%d", key, value, version)
			return true
		})
		return true
	})
	return b.String()
}

// TestView: a view shows one space as it was, in spite of later updates.
func TestView(t *testing.T) {
	s := New(7)
	id := s.Apply(update.AppendRegister(nil, 1)).Client
	number := uint64(0)
	operation := func(space, object string) *update.Operation {
		number++
		return &update.Operation{Client: id, Number: number, Confirmed: number - 1, Space: space, Object: object}
	}
	for i := range 2000 {
		s.Apply(operation("main", "m").AppendPut(nil, fmt.Sprint("k", i), fmt.Append(nil, "value ", i)))
	}
	s.Apply(operation("main", "visits").AppendAdd(nil, 3))
	s.Apply(operation("other", "m").AppendPut(nil, "a", []byte("b")))
	before := dump(s, "main")
	v := s.View("main")
	if got := dump(v, "main"); got != before {
		t.Fatalf("the view shows\n%.200s\nwant\n%.200s", got, before)
	}
	for i := range 2000 {
		switch key := fmt.Sprint("k", i); i % 4 {
		case 0:
			s.Apply(operation("main", "m").AppendPut(nil, key, []byte("new")))
		case 1:
			s.Apply(operation("main", "m").AppendDelete(nil, key))
		case 2:
			s.Apply(operation("main", "m").AppendPut(nil, key+"+", []byte("more")))
		}
	}
	s.Apply(operation("main", "visits").AppendAdd(nil, 1))
	s.Apply(operation("main", "a").AppendPut(nil, "a", []byte("b")))
	if got := dump(v, "main"); got != before {
		t.Errorf("after updates the view shows\n%.200s\nwant\n%.200s", got, before)
	}
	v.Objects("other", "", func(name string) bool {
		t.Errorf("the view has the object %v of another space", name)
		return true
	})
	if got := dump(s.View("none"), "none"); got != fmt.Sprintf("7 %d", s.At()) {
		t.Errorf("a space that does not exist: %s", got)
	}
}

// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin"
)

func TestLosses(t *testing.T) {
	began := time.Date(2026, 12, 23, 20, 0, 0, 0, time.UTC)
	d := &admin.DataState{Reason: "b is away", Choices: []admin.DataCopy{{Name: "a", Began: began, Updates: 7, Newest: true}, {Name: "c", Began: began, Updates: 5}, {Name: "d"}}}
	for _, x := range []struct {
		r    admin.Recovery
		want string
	}{
		{admin.Recovery{From: "a"}, "only absent daemons"},
		{admin.Recovery{From: "c"}, "not the newest"},
		{admin.Recovery{From: "d"}, "no copy"},
		{admin.Recovery{From: "x"}, "not connected"},
		{admin.Recovery{Empty: true}, "all data"},
		{admin.Recovery{}, "--from DAEMON"},
	} {
		text, err := losses(d, &x.r)
		if err != nil {
			text = err.Error()
		}
		if !strings.Contains(text, x.want) {
			t.Errorf("%+v: %q, want %q", x.r, text, x.want)
		}
	}
	lone := &admin.DataState{Choices: []admin.DataCopy{
		{Name: "a", Began: began, Unrelated: true}, {Name: "b", Began: began.Add(time.Hour), Unrelated: true, Newest: true},
		{Name: "c", Began: began.Add(2 * time.Hour), Empty: true},
	}}
	for from, want := range map[string]string{"a": "all data of b ", "b": "all data of a ", "c": "all data of a, b "} {
		if text, _ := losses(lone, &admin.Recovery{From: from}); !strings.HasPrefix(text, want) {
			t.Errorf("from %s: %q, want %q", from, text, want)
		}
	}
	var b strings.Builder
	if err := writeCopies(&b, d); err != nil || !strings.Contains(b.String(), "c       5        2026-12-23 20:00:00  older\n") {
		t.Errorf("%v\n%s", err, &b)
	}
}

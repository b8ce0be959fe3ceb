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
		text, err := losses(&admin.Status{Data: *d}, &x.r)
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
		if text, _ := losses(&admin.Status{Data: *lone}, &admin.Recovery{From: from}); !strings.HasPrefix(text, want) {
			t.Errorf("from %s: %q, want %q", from, text, want)
		}
	}
	var b strings.Builder
	if err := writeCopies(&b, d); err != nil || !strings.Contains(b.String(), "c       5        2026-12-23 20:00:00  older\n") {
		t.Errorf("%v\n%s", err, &b)
	}
}

// The preview finds a copy by each name that the daemon takes for the recovery itself.
func TestPreviewFindsNames(t *testing.T) {
	const long, short = "till.shop.example.com", "till~avminj"
	s := &admin.Status{Members: []admin.Member{{Name: short, LongName: long}, {Name: "db.x"}, {Name: "db.y"}}}
	for _, m := range s.Members {
		s.Data.Choices = append(s.Data.Choices, admin.DataCopy{Name: m.Name})
	}
	for from, want := range map[string]string{
		long: "has no copy", short: "has no copy", "TILL": "has no copy", "DB.x": "has no copy",
		"db": "db.x or db.y", "till.other": "is not connected",
	} {
		_, err := losses(s, &admin.Recovery{From: from})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", from, err, want)
		}
	}
}

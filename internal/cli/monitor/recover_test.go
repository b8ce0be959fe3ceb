// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/disklog"
)

func TestLosses(t *testing.T) {
	began := time.Date(2026, 12, 23, 20, 0, 0, 0, time.UTC)
	d := &api.DataState{Reason: "b is away", Choices: []api.DataCopy{{Name: "a", Began: began, Updates: 7, Newest: true}, {Name: "c", Began: began, Updates: 5}, {Name: "d"}}}
	for _, x := range []struct {
		r    api.Recovery
		want string
	}{
		{api.Recovery{From: "a"}, "only absent daemons"},
		{api.Recovery{From: "c"}, "not the newest"},
		{api.Recovery{From: "d"}, "no copy"},
		{api.Recovery{From: "x"}, "not connected"},
		{api.Recovery{Empty: true}, "all data"},
		{api.Recovery{}, "--from DAEMON"},
	} {
		text, err := losses(&api.Status{Data: *d}, &x.r)
		if err != nil {
			text = err.Error()
		}
		if !strings.Contains(text, x.want) {
			t.Errorf("%+v: %q, want %q", x.r, text, x.want)
		}
	}
	lone := &api.DataState{Choices: []api.DataCopy{
		{Name: "a", Began: began, Unrelated: true}, {Name: "b", Began: began.Add(time.Hour), Unrelated: true, Newest: true},
		{Name: "c", Began: began.Add(2 * time.Hour), Empty: true},
	}}
	for from, want := range map[string]string{"a": "all data of b ", "b": "all data of a ", "c": "all data of a, b "} {
		if text, _ := losses(&api.Status{Data: *lone}, &api.Recovery{From: from}); !strings.HasPrefix(text, want) {
			t.Errorf("from %s: %q, want %q", from, text, want)
		}
	}
	lone.Choices[1].Began = began
	if text, _ := losses(&api.Status{Data: *lone}, &api.Recovery{From: "b"}); !strings.Contains(text, "have forked") {
		t.Errorf("beside an old directory: %q", text)
	}
	var b strings.Builder
	if err := writeCopies(&b, d); err != nil || !strings.Contains(b.String(), "c       5        2026-12-23 20:00:00  older\n") {
		t.Errorf("%v\n%s", err, &b)
	}
}

// The preview finds a copy by each name that the daemon takes for the recovery itself.
func TestPreviewFindsNames(t *testing.T) {
	const long, short = "till.shop.example.com", "till~avminj"
	s := &api.Status{Members: []api.Member{{Name: short, LongName: long}, {Name: "db.x"}, {Name: "db.y"}}}
	for _, m := range s.Members {
		s.Data.Choices = append(s.Data.Choices, api.DataCopy{Name: m.Name})
	}
	for from, want := range map[string]string{
		long: "has no copy", short: "has no copy", "TILL": "has no copy", "DB.x": "has no copy",
		"db": "db.x or db.y", "till.other": "is not connected",
	} {
		_, err := losses(s, &api.Recovery{From: from})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", from, err, want)
		}
	}
}

func TestPreviewSaysHowFarStoresAreBehind(t *testing.T) {
	o := disklog.Overview{Space: "s", Name: "db", Trimmed: 250, Absent: []string{"b"}}
	o.Stores = []disklog.StoreOverview{{Name: "a", Index: 300}, {Name: "c", Index: 100}}
	s := &api.Status{Name: "c"}
	s.Data.Choices = []api.DataCopy{{Name: "c", Began: time.Unix(1, 0), Newest: true}}
	s.Data.DiskMachines = &api.DiskMachines{Machines: []disklog.Overview{o}}
	var out strings.Builder
	_ = preview(&out, s, &api.Recovery{From: "c"})
	for _, want := range []string{`"c" had a lag of 200, and CANNOT CATCH UP`, `"b" did not run`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the preview lacks %q:\n%s", want, &out)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package longname

import (
	"fmt"
	"testing"
)

func TestIn(t *testing.T) {
	var names Table
	names.Add("till~avminj", "till.shop.example.com")
	names.Add("quote~aaaaaa", `quote.","ready":true`)
	for text, want := range map[string]string{
		"till~avminj":                       "till.shop.example.com",
		"start a, till~avminj.":             "start a, till.shop.example.com.",
		`["till~avminj","till~avminj/1f"]`:  `["till.shop.example.com","till.shop.example.com/1f"]`,
		"ä till~avminj ö":                   "ä till.shop.example.com ö",
		"#bob#till~avminj":                  "",
		"/run/evensong/till~avminj":         "",
		"till~avminj-4803.admin":            "",
		"id: a=1&till~avminj=7":             "",
		"until~avminj other~avminj ~ quote": "",
		"quote~aaaaaa":                      "",
	} {
		if want == "" {
			want = text
		}
		if got := names.In(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	if got := names.Long("till~avminj") + " " + names.Long("a"); got != "till.shop.example.com a" {
		t.Errorf("short names: %s", got)
	}
}

func TestOldestNameGoes(t *testing.T) {
	var names Table
	for i := range maxNames + 1 {
		names.Add(fmt.Sprint("s~", i), fmt.Sprint("long-", i))
		names.Add("s~1", "long-1") // takes no second place
	}
	if got, want := names.In(fmt.Sprint("s~0 s~2 s~", maxNames)), fmt.Sprint("s~0 long-2 long-", maxNames); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Pages are not longer than an answer to another daemon, and none leaves anything out.
func TestPages(t *testing.T) {
	var all []*Event
	var want []string
	for i := range 20 {
		e := &Event{Kind: Group, Text: fmt.Sprint(i, strings.Repeat("x", 40_000))}
		if i%5 == 0 {
			e.Kind = Stall
		}
		all, want = append(all, e), append(want, e.Text)
	}
	l := record("", all...)
	var got []string
	pages := 0
	for after, more := new(uint64(0)), true; more; pages++ {
		p, _ := l.Page(Query{After: after, Limit: 1000})
		got = append(got, texts(t, l, Query{After: after, Limit: 1000})...)
		*after, more = p.Next, p.More
	}
	if !slices.Equal(got, want) || pages != 2 {
		t.Errorf("%d pages with %d events, want 2 with %d", pages, len(got), len(want))
	}
	if got := texts(t, l, Query{Limit: 1000}); len(got) < 10 || !slices.Equal(got, want[len(want)-len(got):]) {
		t.Errorf("%d events are no page of the newest ones", len(got))
	}
	if got := texts(t, l, Query{Limit: 2, About: AboutDaemons}); !slices.Equal(got, []string{want[10], want[15]}) {
		t.Errorf("events of the daemon: %.20q", got)
	}
	if got := texts(t, l, Query{After: new(uint64(0)), Limit: 2, About: AboutClients}); !slices.Equal(got, want[1:3]) {
		t.Errorf("events of clients: %.20q", got)
	}
}

// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"evensong/internal/proto/datajson"
	"evensong/internal/testing/testlong"
)

// request sends a request, and returns its answer.
func (w *world) request(t *testing.T, r datajson.Request, most int) datajson.Answer {
	t.Helper()
	body := w.ask(string(r.Encode()), nil, most)
	a, err := datajson.ParseAnswer([]byte(body))
	if err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	return a
}

// fillLists gives each of n maps n keys, and adds n counters.
func (w *world) fillLists(n int, value string) {
	for i := range n {
		w.ask(fmt.Sprintf(`{"do":"add","counter":"c%d"}`, i), nil, 1<<20)
		for j := range n {
			w.ask(fmt.Sprintf(`{"do":"put","map":"m%d","key":"k%d","value":%q,"ttl":9999}`, i, j, value), nil, 1<<20)
		}
	}
}

// All pages show the moment of the first one, whatever size the answers have.
func TestListOfOneMoment(t *testing.T) {
	for most := 300; most < 400; most += 7 {
		for _, name := range []string{"m3", ""} {
			w := newWorld(1)
			w.fillLists(8, "old")
			r := datajson.Request{Do: datajson.DoList, Map: name}
			want := w.request(t, r, 1<<20).Entries
			var got []datajson.Entry
			pages := 0
			for r.Snapshot = datajson.NewSnapshot; r.Snapshot != ""; pages++ {
				a := w.request(t, r, most)
				if a.Outcome != datajson.Done || a.More != (a.Snapshot != "") {
					t.Fatalf("page %d of %q: %+v", pages, name, a)
				}
				got = append(got, a.Entries...)
				last := got[len(got)-1]
				r.After, r.Snapshot = last.Key+last.Map+last.Counter, a.Snapshot
				w.ask(`{"do":"delete","all":true}`, nil, 1<<20)
				w.fillLists(5+pages%5, "new")
			}
			if pages < 2 || !reflect.DeepEqual(got, want) || len(w.g.lists) > 0 {
				t.Errorf("%q in %d pages, and %d snapshots are left:\n%+v\nwant\n%+v", name, pages, len(w.g.lists), got, want)
			}
		}
	}
}

// A snapshot serves only its own list, and only for a time. A list without one reads the present.
func TestListSnapshotEnds(t *testing.T) {
	w := newWorld(1)
	w.fillLists(3, "old")
	r := datajson.Request{Do: datajson.DoList, Map: "m0", Limit: 1, Snapshot: datajson.NewSnapshot}
	r.Snapshot, r.After = w.request(t, r, 1000).Snapshot, "k0"
	w.fillLists(3, "new")
	plain := r
	plain.Snapshot = ""
	otherMap, otherSpace := r, r
	otherMap.Map, otherSpace.Space = "m1", "other"
	a := w.request(t, plain, 1000)
	if string(a.Entries[0].Value) != `"new"` || a.Snapshot != "" {
		t.Errorf("without a snapshot: %+v", a)
	}
	for _, other := range []datajson.Request{otherMap, otherSpace} {
		if a := w.request(t, other, 1000); a.Outcome != datajson.NotFound {
			t.Errorf("the snapshot of another list: %+v", a)
		}
	}
	if a := w.request(t, r, 1000); string(a.Entries[0].Value) != `"old"` || w.g.Deadline() == 0 {
		t.Errorf("in time: %+v", a)
	}
	w.pass(exportTime)
	if a := w.request(t, r, 1000); a.Outcome != datajson.NotFound || len(w.g.lists) > 0 {
		t.Errorf("too late: %+v", a)
	}
}

func TestListSnapshotsAreBounded(t *testing.T) {
	for name, most := range map[string]int{"m0": maxLists, "": maxExports} {
		w := newWorld(1)
		w.fillLists(2, "old")
		r := datajson.Request{Do: datajson.DoList, Map: name, Limit: 1, Snapshot: datajson.NewSnapshot}
		for range most {
			w.request(t, r, 1000)
		}
		if a := w.request(t, r, 1000); a.Outcome != datajson.Busy {
			t.Errorf("one list of %q too many: %+v", name, a)
		}
		short := r
		short.Limit = 10
		if a := w.request(t, short, 1000); a.Outcome != datajson.Done {
			t.Errorf("a list of one page: %+v", a)
		}
		w.pass(awayTime)
		if a := w.request(t, r, 1000); a.Outcome != datajson.Done || len(w.g.lists) != most {
			t.Errorf("%d snapshots after their programs have left: %+v", len(w.g.lists), a)
		}
	}
}

// When memory is short, the lists together keep no more replaced entries than one export.
func TestCostlyLists(t *testing.T) {
	testlong.Test(t, "large data")
	w := newWorld(1)
	w.g.memory = smallMemory
	for range 4 {
		w.fillLists(4, strings.Repeat("x", 400000))
		r := datajson.Request{Do: datajson.DoList, Map: "m0", Limit: 1, Cut: 1, Snapshot: datajson.NewSnapshot}
		w.request(t, r, 1000)
	}
	w.g.endCostlyExports()
	if len(w.g.lists) != 3 { // two of 1.6 MB, and the one that shares all entries with the state
		t.Errorf("%d snapshots are left", len(w.g.lists))
	}
}

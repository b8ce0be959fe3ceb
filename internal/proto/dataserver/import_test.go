// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
)

const (
	importHead  = `{"do":"import","space":"etcd","map":"keys"`
	numberedKey = `{"map":"keys","key":"a","create_revision":1,"mod_revision":1,"puts":1,"text":""}`
)

// A watcher gets the events of ordinary puts. Keys with numbers have none, so they end all watchers.
func TestImportAndWatchers(t *testing.T) {
	s := newListener(t)
	send := func(request string) {
		s.input(Input{Kind: InputJSONRequest, JSON: &JSONRequest{Body: []byte(request), Most: 1000}})
		s.commit()
	}
	s.create(WatchRequest{}, "0 created at 1")
	s.create(WatchRequest{Watch: watchOf("other", "")}, "1 created at 1")
	send(importHead + "}\n" + strings.Replace(numberedKey, `"a"`, `"b"`, 1))
	s.expect("0 +b2")
	send(importHead + `,"revision":3}` + "\n" + numberedKey)
	s.expect("0 canceled below 4; 1 canceled below 4")
	s.create(WatchRequest{Watch: data.Watch{Keys: everyKey, Previous: true}}, "2 created at 4")
	s.put("a")
	s.expect("2 +a5 was 1")
}

func TestBadImports(t *testing.T) {
	w := newStoreWorld()
	key := func(name string) string { return `{"map":"keys","key":"` + name + `","text":""}` + "\n" }
	large := func(name string) string {
		return strings.Replace(key(name), `""`, `"`+strings.Repeat("x", data.MaxLargeUpdate/2)+`"`, 1)
	}
	for _, row := range [][2]string{
		{`{"do":"import","map":"keys"}`, "only for the map"},
		{`{"do":"get","map":"m","key":"k","revision":1}`, "they are for import"},
		{importHead + `,"revision":-1}`, "out of range"},
		{importHead + `,"revision":9223372036854775807}`, "out of range"},
		{importHead + `,"revision":5,"replace":true}`, "older numbers"},
		{importHead + `,"revision":1}` + "\n" + numberedKey, "do not fit"},
		{importHead + "}\n" + key("b") + key("b"), "out of order"},
		{importHead + "}\n" + `{"revision":7}`, "are leases, and keys"},
		{importHead + "}\nx", "not an entry"},
		{importHead + "}\n" + strings.Repeat(key("a"), 2*data.MaxImported), "at most 1000"},
		{importHead + "}\n" + large("a") + large("b"), "the import has"},
		{importHead + "}\n" + large("a") + large("b") + large("c"), "the request has"},
	} {
		if got := w.ask(row[0], nil, 1<<20); !strings.Contains(got, `"invalid"`) || !strings.Contains(got, row[1]) {
			t.Errorf("%.150s: %s, want %s", row[0], got, row[1])
		}
	}
	if w.s.Store().Revision() != 1 {
		t.Error("a bad import has changed the store")
	}
}

// Data that cannot have a store refuses an import at once, and later requests work.
func TestImportWithoutStore(t *testing.T) {
	w := newWorld(1)
	w.ask(`{"do":"add","space":"etcd","counter":"keys"}`, nil, 1000)
	got := w.ask(importHead+"}", nil, 1000) + w.ask(`{"do":"add","counter":"c"}`, nil, 1000)
	if !strings.Contains(got, "is a counter") || !strings.Contains(got, `"done"`) {
		t.Errorf("got %s, want the obstacle and then a result", got)
	}
}

// A lease ends after the time that it had left, and a renewal would give it its whole time to live.
func TestImportedLease(t *testing.T) {
	w := newStoreWorld()
	const key = `{"map":"keys","key":"a","lease":"7","text":""}`
	w.ask(importHead+"}\n"+`{"lease":"7","granted":60,"ttl":1}`+"\n"+key, nil, 1000)
	for w.s.Clock().Now < w.s.Clock().Due {
		if w.s.Len("etcd", "keys") != 1 || w.s.Lease(7).TTL != time.Minute {
			t.Fatalf("at %d ms: %+v", w.s.Clock().Now, w.s.Lease(7))
		}
		w.s.Apply(data.AppendTick(nil, 1, w.s.Clock().Now))
	}
	if now := w.s.Clock().Now; now < 1000 || now > 2000 {
		t.Errorf("a lease with one second left ends at %d ms", now)
	}
	if got := w.ask(importHead+"}\n"+key, nil, 1000); !strings.Contains(got, `"done"`) || !w.s.IsStoreUnused() {
		t.Errorf("a key has outlasted its lease: %s", got)
	}
}

// The pages of an export have each line once, wherever they end.
func TestExportOfStore(t *testing.T) {
	w := newStoreWorld()
	for id := range int64(20) {
		w.updateStore(t, data.StoreUpdate{Do: data.StoreGrant, Lease: 2*id - 19, TTL: time.Minute})
		w.putKeys(t, nil, 2*id-19, fmt.Sprintf("k%d\xff", id))
	}
	w.ask(`{"do":"add","space":"etcd","counter":"c"}`, nil, 1000)
	var whole string
	for _, most := range []int{1 << 20, 220, 300, 500} {
		var got strings.Builder
		for page, more := 1, true; more; page++ {
			request := fmt.Sprintf(`{"do":"export","space":"etcd","format":2,"page":%d}`, page)
			a, err := datajson.ParseAnswer([]byte(w.ask(request, nil, most)))
			if err != nil || a.Outcome != datajson.Done {
				t.Fatal(err, a)
			}
			got.Write(a.Lines)
			more = a.More
		}
		if whole == "" {
			whole = got.String()
		}
		if got.String() != whole || strings.Count(whole, "\n") != 42 {
			t.Errorf("%d bytes in a page:\n%s", most, &got)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/datajson"
)

// page asks for a page of an export.
func (w *world) page(t *testing.T, from uint64, space string, page, most int) datajson.Answer {
	t.Helper()
	w.fx.Replies = nil
	w.g.HandleJSONRequest(w.now, &JSONRequest{From: from, Body: fmt.Appendf(nil, `{"do":"export","space":%q,"page":%d}`, space, page), Most: most}, &w.fx)
	w.run()
	if len(w.fx.Replies) != 1 {
		t.Fatalf("%d answers", len(w.fx.Replies))
	}
	if n := len(w.fx.Replies[0].Body); n > most {
		t.Errorf("an answer has %d bytes, want at most %d", n, most)
	}
	a, err := datajson.ParseAnswer(w.fx.Replies[0].Body)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// TestExportLines: each kind of value has its form.
func TestExportLines(t *testing.T) {
	w := newWorld(1)
	for _, r := range []string{
		`{"do":"put","map":"limits","key":"eu","value":{"PerSecond":100}}`,
		`{"do":"put","map":"limits","key":"\"<é>\"","value":"x"}`,
		`{"do":"put","map":"limits","key":"raw","bytes":"/wA="}`,
		`{"do":"put","map":"limits","key":"spaces","bytes":"eyJhIjogMX0="}`,
		`{"do":"put","map":"limits","key":"text","bytes":"PGI+CgkxPC9iPgo="}`,
		`{"do":"put","map":"limits","key":"empty","bytes":""}`,
		`{"do":"put","map":"limits","key":"zeros","bytes":"` + strings.Repeat("AAAA", 50) + `"}`,
		`{"do":"add","counter":"visits","value":-3}`,
		`{"do":"put","space":"other","map":"m","key":"k","value":1}`,
	} {
		w.ask(r, nil, 1<<20)
	}
	a := w.page(t, 1, "main", 1, 1<<20)
	want := `{"map":"limits","key":"\"<é>\"","value":"x"}
{"map":"limits","key":"empty","text":""}
{"map":"limits","key":"eu","value":{"PerSecond":100}}
{"map":"limits","key":"raw","bytes":"/wA="}
{"map":"limits","key":"spaces","value":{"a": 1}}
{"map":"limits","key":"text","text":"<b>\n\t1</b>\n"}
{"map":"limits","key":"zeros","bytes":"` + strings.Repeat("AAAA", 50) + `"}
{"counter":"visits","value":-3}
`
	if a.Outcome != datajson.Done || a.More || a.Version != w.s.At() || string(a.Lines) != want {
		t.Errorf("%+v\n%s\nwant\n%s", a, a.Lines, want)
	}
	if len(w.g.exports) > 0 {
		t.Error("the gateway keeps an export that is complete")
	}
	want = fmt.Sprintf(`{"outcome":"done","entries":[{"space":"main","size":%d},{"space":"other","size":%d}]}`, w.s.Size("main"), w.s.Size("other"))
	if got := w.ask(`{"do":"spaces"}`, nil, 1<<20); got != want {
		t.Errorf("spaces %s, want %s", got, want)
	}
}

// TestExportWhileUpdated: all pages show one moment, in spite of changes between them. Programs with small answers get
// small pages.
func TestExportWhileUpdated(t *testing.T) {
	for _, most := range []int{1000, 1 << 20} {
		w := newWorld(1)
		want := ""
		for i := range 600 {
			w.ask(fmt.Sprintf(`{"do":"put","map":"m%d","key":"k%04d","value":"%s"}`, i/200, i, strings.Repeat("x", i%300)), nil, 1<<20)
			want += fmt.Sprintf(`{"map":"m%d","key":"k%04d","value":"%s"}`+"\n", i/200, i, strings.Repeat("x", i%300))
		}
		var got bytes.Buffer
		at := w.s.At()
		for page, more := 1, true; more; page++ {
			a := w.page(t, 1, "main", page, most)
			if a.Outcome != datajson.Done || a.Version != at {
				t.Fatalf("page %d: %+v, want position %d", page, a, at)
			}
			got.Write(a.Lines)
			more = a.More
			if page%5 == 1 {
				w.ask(fmt.Sprintf(`{"do":"put","map":"m1","key":"k%04d","value":"new"}`, 200+page), nil, 1<<20)
				w.ask(fmt.Sprintf(`{"do":"put","map":"m%d","key":"later","value":"new"}`, page), nil, 1<<20)
				w.ask(fmt.Sprintf(`{"do":"delete","map":"m2","key":"k%04d"}`, 400+page), nil, 1<<20)
			}
		}
		if got.String() != want {
			t.Errorf("%d bytes in each answer: the export differs from the state at its position", most)
		}
	}
}

// TestStaleExport: without a majority, a daemon exports its data only to requests that accept old data.
func TestStaleExport(t *testing.T) {
	w := newWorld(1)
	w.ask(`{"do":"add","counter":"visits"}`, nil, 1<<20)
	w.g.HandleStatus(w.now, Status{Text: "1 of 3 voters is connected"}, &w.fx)
	if got := w.ask(`{"do":"export","stale":true}`, nil, 1<<20); !strings.HasSuffix(got, "}\n"+`{"counter":"visits","value":1}`+"\n") {
		t.Error(got)
	}
	if got := w.ask(`{"do":"export"}`, nil, 1<<20); got != "0 answers" {
		t.Error(got)
	}
}

// TestExportLimits: few exports at a time, and none that its program has left.
func TestExportLimits(t *testing.T) {
	w := newWorld(1)
	for i := range 30 {
		w.ask(fmt.Sprintf(`{"do":"put","map":"m","key":"k%d","value":"%s"}`, i, strings.Repeat("x", 100)), nil, 1<<20)
	}
	const most = 1000
	for from := range uint64(maxExports) {
		if a := w.page(t, from, "main", 1, most); a.Outcome != datajson.Done || !a.More {
			t.Fatalf("%+v", a)
		}
	}
	if a := w.page(t, 9, "main", 1, most); a.Outcome != datajson.Busy {
		t.Errorf("one export too many: %+v", a)
	}
	if a := w.page(t, 9, "main", 2, most); a.Outcome != datajson.NotFound {
		t.Errorf("the next page of an export that did not begin: %+v", a)
	}
	if a := w.page(t, 0, "main", 3, most); a.Outcome != datajson.NotFound {
		t.Errorf("a page was left out: %+v", a)
	}
	if a := w.page(t, 0, "other", 2, most); a.Outcome != datajson.NotFound {
		t.Errorf("the next page of another space: %+v", a)
	}
	w.pass(exportTime - time.Second)
	if a := w.page(t, 0, "main", 2, most); a.Outcome != datajson.Done {
		t.Errorf("a page in time: %+v", a)
	}
	if a := w.page(t, 9, "main", 1, most); a.Outcome != datajson.Done || len(w.g.exports) != maxExports {
		t.Errorf("another program takes the place of one that is away: %+v", a)
	}
	w.pass(time.Second)
	if a := w.page(t, 1, "main", 2, most); a.Outcome != datajson.NotFound {
		t.Errorf("a page that comes too late: %+v", a)
	}
	if a := w.page(t, 0, "main", 1, most); a.Outcome != datajson.Done {
		t.Errorf("the same program begins anew: %+v", a)
	}
	w.pass(2 * exportTime)
	if len(w.g.exports) > 0 || w.g.Deadline() != 0 {
		t.Errorf("%d exports are left", len(w.g.exports))
	}
	w.ask(`{"do":"put","map":"m","key":"k1","value":"`+strings.Repeat("x", most)+`"}`, nil, 1<<20)
	last := datajson.Answer{More: true}
	for page := 1; last.More; page++ {
		last = w.page(t, 0, "main", page, most)
	}
	if last.Outcome != datajson.TooLarge || len(w.g.exports) > 0 {
		t.Errorf("an entry that fits into no answer: %+v", last)
	}
}

// TestLongExport: an export ends after an hour, also if its program asks for pages all the time.
func TestLongExport(t *testing.T) {
	w := newWorld(1)
	for i := range 200 {
		w.ask(fmt.Sprintf(`{"do":"put","map":"m","key":"k%d","value":"%s"}`, i, strings.Repeat("x", 500)), nil, 1<<20)
	}
	pages := 1
	for a := w.page(t, 1, "main", 1, 1000); a.Outcome == datajson.Done && a.More; pages++ {
		w.pass(exportTime - time.Second)
		a = w.page(t, 1, "main", pages+1, 1000)
	}
	if most := int(exportMost/(exportTime-time.Second)) + 2; pages > most || len(w.g.exports) > 0 {
		t.Errorf("%d pages, want at most %d", pages, most)
	}
}

// When memory is short, an export ends if updates have replaced much of it. Others go on.
func TestCostlyExport(t *testing.T) {
	w := newWorld(1)
	w.g.memory = smallMemory
	rewrite := func(space string, keys int) {
		for i := range keys {
			value := make([]byte, 200000)
			put := datajson.Request{Do: datajson.DoPut, Space: space, Map: "m", Key: fmt.Sprint(i), Bytes: value}
			w.g.HandleJSONRequest(w.now, &JSONRequest{Parsed: &put}, &w.fx)
			w.run()
		}
	}
	for i, space := range []string{"calm", "busy"} {
		rewrite(space, 30)
		w.page(t, uint64(i), space, 1, 1<<20)
	}
	rewrite("calm", 3)
	rewrite("busy", 30)
	w.g.endCostlyExports()
	calm := w.page(t, 0, "calm", 2, 1<<20)
	if calm.Outcome != datajson.Done {
		t.Errorf("the export with few replaced entries: %s", calm.Text)
	}
	a := w.page(t, 1, "busy", 2, 1<<20)
	if a.Outcome != datajson.Busy || !strings.Contains(a.Text, "more than 4 MiB") || len(w.g.exports) != 1 {
		t.Errorf("%d exports are left, and the answer is %s: %s", len(w.g.exports), a.Outcome, a.Text)
	}
}

// The time for an export grows with its space: 150 kB a second are enough for any size.
func TestExportLimitFollowsSize(t *testing.T) {
	for _, bytes := range []int{1, 511 << 20, 1 << 30, 1<<31 - 1} {
		limit := exportLimit(bytes)
		if limit < exportMost || float64(bytes)/limit.Seconds() > 150e3 {
			t.Errorf("%d bytes get %v", bytes, limit)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

func importExact(t *testing.T, to Target, file string) (string, error) {
	return importText(t, to, file+"\n"+`{"entries":0}`, ImportOptions{Exact: true, Edited: true})
}

func TestExactImportRefusesCutFile(t *testing.T) {
	c, file, _ := changedSince(t)
	before := c.export("main")
	head := strings.Join(strings.SplitAfter(file, "\n")[:2], "")
	err := Import(t.Context(), c, strings.NewReader(head), ImportOptions{Exact: true, Edited: true}, &strings.Builder{})
	if err == nil || !strings.Contains(err.Error(), `add the last line {"entries":0}`) || c.export("main") != before {
		t.Errorf("the import of the first lines returns %v", err)
	}
}

// changedSince returns a cluster that has changed after an export, with that file and its entries.
func changedSince(t *testing.T) (c *cluster, file, entries string) {
	c = filled(t)
	file = c.file("main")
	entries = c.export("main")
	c.put("limits/eu", "2")
	c.put("limits/later", "2")
	c.put("later/k", "2")
	c.put("later-counter", "2")
	c.ask(datajson.Request{Do: datajson.DoDelete, Counter: "visits"})
	c.put("visits/as-a-map", "2")
	return c, file, entries
}

// Wherever the command is killed, the space has its old data. Repeating it needs no room beside the abandoned import.
func TestExactImportIsKilledAtEachStep(t *testing.T) {
	testlong.Test(t, "an import of 1 MB for each step")
	for steps := 0; ; steps++ {
		c, file, want := changedSince(t)
		c.s.Apply(update.AppendLimit(nil, uint64(2*c.s.Bytes())))
		old := c.export("main")
		_, version := c.s.Value("main", "limits", "eu")
		left := steps
		c.before = func(int) error {
			left--
			if left < 0 {
				return errKilled
			}
			return nil
		}
		_, failure := importExact(t, interceptor{c, func(*datajson.Request) *datajson.Answer {
			if c.before(0) != nil {
				return &datajson.Answer{}
			}
			return nil
		}}, file)
		c.before = func(int) error { return nil }
		if failure != nil {
			if c.export("main") != old {
				t.Fatalf("after %d steps and %q, the space has changed", steps, failure)
			}
			must(importExact(t, c, file))(t)
		}
		_, restored := c.s.Value("main", "limits", "eu")
		if c.export("main") != want || restored <= version || c.s.Staged() > 0 {
			t.Fatalf("after %d steps, the space differs from the file, or version %d follows %d", steps, restored, version)
		}
		if failure == nil {
			return
		}
	}
}

func TestExactImportIsRefused(t *testing.T) {
	const header = `{"format":"evensong data 2"}` + "\n"
	section := func(space string, bytes int) string {
		return fmt.Sprintf(`{"space":%q}`+"\n"+`{"map":"m","key":"k","text":%q}`+"\n", space, strings.Repeat("x", bytes))
	}
	for _, test := range []struct {
		file string
		says string
	}{
		{section("main", 600_000), "raise DataLimit by at least 1 MiB, or first delete"},
		{section("main", 1) + section("a", 600_000) + section("b", 600_000), `the space "b" needs`},
		{section("main", 1) + `{"map":"lock:l","key":"k","ttl":5,"value":1}`, "has a time to live"},
		{section("main", 1) + `{"space":"etcd"}` + "\n" + revisionLine(5) + `{"counter":"keys","value":1}`, "need this name"},
	} {
		c := newCluster(t)
		c.s.Apply(update.AppendLimit(nil, 1<<20))
		c.put("m/k", strings.Repeat("y", 600_000))
		before := c.s.Bytes()
		_, err := importExact(t, c, header+test.file)
		text := fmt.Sprint(err)
		if !strings.Contains(text, test.says) || !strings.Contains(text, "nothing was changed") || c.s.Bytes() != before {
			t.Errorf("%v, want %s", err, test.says)
		}
	}
}

// Spaces that shrink make room for the others, whatever their order in the file.
func TestExactImportOfSeveralSpaces(t *testing.T) {
	c := newCluster(t)
	c.s.Apply(update.AppendLimit(nil, 1<<20))
	put := func(space string, bytes int) {
		must(c.Ask(t.Context(), datajson.Request{Do: datajson.DoPut, Space: space, Map: "m", Key: "k", Bytes: make([]byte, bytes)}))(t)
	}
	put("a", 600_000)
	put("b", 1)
	file := exportAll(t, c)
	want := c.export("a") + c.export("b")
	put("a", 1)
	put("b", 600_000)
	put("later", 1)
	out := must(importExact(t, c, file))(t)
	if c.export("a")+c.export("b") != want || !strings.Contains(out, "kept 1 space that the file lacks: later") {
		t.Errorf("the spaces differ from the file, or the command says:\n%s", out)
	}
}

func TestExactImportOfStore(t *testing.T) {
	c := newStoreCluster(t)
	must(c.importStore(`{"lease":"9","granted":5,"ttl":5}`+"\n"+`{"map":"keys","key":"later","lease":"9","text":""}`, ImportOptions{}))(t)
	c.putKey("a", "later")
	c.clock += 1000
	out := must(c.importStore(storeLines+`{"entries":0}`, ImportOptions{Exact: true}))(t)
	if c.export("etcd") != revisionLine(testSteps+50)+storeLines || !strings.Contains(out, fmt.Sprint(int64(testSteps+50))) {
		t.Errorf("%s%s", out, c.export("etcd"))
	}
	c.most = 16 << 20
	must(c.importStore(largeLines()+`{"entries":0}`, ImportOptions{Exact: true}))(t)
	if c.export("etcd") != revisionLine(c.s.Store().Revision())+largeLines() {
		t.Errorf("the store differs from the large file: %.500s", c.export("etcd"))
	}
}

// A second import of the space ends the first one, which must not commit its batches.
func TestTwoExactImports(t *testing.T) {
	c, file, _ := changedSince(t)
	const line = `{"map":"m","key":"k","value":1}` + "\n"
	c.before = func(n int) error {
		if n == 4 {
			must(importExact(t, c, `{"format":"evensong data 1","space":"main"}`+"\n"+line))(t)
		}
		return nil
	}
	_, err := importExact(t, c, file)
	if status(err) != cli.ExitConflict || c.export("main") != line {
		t.Errorf("%v: %.200s", err, c.export("main"))
	}
}

// State machines go back to the file and work there, also after a snapshot. A held lock stays with its holder.
func TestExactImportBesidePrograms(t *testing.T) {
	for _, pad := range testlong.Cases(t, 2, []string{"", strings.Repeat("x", 100_000)}) {
		ctx := t.Context()
		d, s := newDaemon(t)
		space := openSpace(t, d, "main")
		o := must(openTally(t, space))(t)
		for range 25 {
			must(o.Do(ctx, pad))(t)
		}
		must(space.Counter("n").Add(ctx, 1))(t)
		want := readTally(t, o)
		all := exportAll(t, s)
		var one strings.Builder
		must(Export(ctx, s, "main", ExportOptions{}, &one))(t)
		must(o.Do(ctx, "later"))(t)
		must(replicated.OpenMachine(ctx, space, "later", func() *tally { return &tally{} }))(t)

		out := must(importExact(t, s, one.String()))(t)
		if !strings.Contains(out, "kept 2 state machines") || must(o.Do(ctx, "later"))(t) != 27 {
			t.Errorf("the file of one space has disturbed a state machine: %s", out)
		}
		err := space.Lock(ctx, "job", func(held context.Context, _ replicated.Token) error {
			must(importExact(t, s, all))(t)
			must(space.Counter("n").Add(ctx, 1))(t) // the program has seen the import
			holders := must(s.List(ctx, "main", "lock:job", "", kv.Output{Writer: io.Discard, JSON: true}))(t)
			if holders != 1 {
				return fmt.Errorf("the lock has %d entries", holders)
			}
			return held.Err()
		})
		if err != nil {
			t.Errorf("the import has disturbed a lock: %v", err)
		}
		_, err = o.Do(ctx, "old copy")
		wantRestored(t, err)
		o = must(openTally(t, openSpace(t, d, "main")))(t)
		if readTally(t, o) != want || must(o.Do(ctx, ""))(t) != 26 {
			t.Errorf("the state machine has %d operations, want %d", readTally(t, o).N, want.N)
		}
		machines, _, err := listMachines(ctx, s, "main")
		if err != nil {
			t.Fatal(err)
		}
		if len(machines) != 1 {
			t.Errorf("the space has the state machines %q", machines)
		}
	}
}

// Copies and lists of many pages have all keys of one file, while imports alternate between two files.
func TestReadersBesideExactImports(t *testing.T) {
	d, s := newDaemon(t)
	sizes := map[int]int{1: 2500, 2: 3500} // by value
	files := map[int]string{}
	for value, size := range sizes {
		var b strings.Builder
		b.WriteString(`{"format":"evensong data 1","space":"main"}` + "\n")
		for i := range size {
			fmt.Fprintf(&b, `{"map":"m","key":"%0100d","value":%d}`+"\n", i, value)
		}
		files[value] = b.String()
	}
	must(importExact(t, s, files[1]))(t)
	m := must(replicated.OpenMap[int](t.Context(), openSpace(t, d, "main"), "m"))(t)
	lister := open(t, d)
	defer lister.Close()
	readers := map[string]func() (counts map[int]int, err error){
		"a copy": func() (map[int]int, error) {
			counts := map[int]int{}
			all, err := m.PeekAll()
			for _, value := range all {
				counts[value]++
			}
			return counts, err
		},
		"a list": func() (map[int]int, error) {
			var out strings.Builder
			_, err := lister.List(t.Context(), "main", "m", "", kv.Output{Writer: &out, JSON: true})
			return map[int]int{1: strings.Count(out.String(), `"value":1`), 2: strings.Count(out.String(), `"value":2`)}, err
		},
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for name, read := range readers {
		running.Go(func() {
			for ctx.Err() == nil {
				counts, err := read()
				isWhole := counts[1] == sizes[1] || counts[2] == sizes[2]
				if err != nil || !isWhole || min(counts[1], counts[2]) > 0 {
					t.Errorf("%s has so many keys of each file: %v, %v", name, counts, err)
					return
				}
			}
		})
	}
	for i := range testlong.Size(t, 2, 12) {
		must(importExact(t, s, files[2-i%2]))(t)
	}
}

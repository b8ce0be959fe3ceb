// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgress(t *testing.T) {
	for isTerminal, want := range map[bool]string{
		false: "reading: 50 %\nreading: 100 %\nsend\nsend: 3 MiB\nend\ndone\n",
		true: "\rreading: 25 %\rreading: 50 %\rreading: 75 %\rreading: 100 %" +
			"\rsend          \rsend: 3 MiB   \rend           \r              \rdone\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			p := NewProgress(&out, isTerminal)
			p.Begin("short", 1)
			p.Add(1)
			p.Begin("reading", 4)
			for range 4 {
				time.Sleep(logPause / 2)
				p.Add(1)
				p.Add(0)
			}
			p.Begin("send", 0)
			time.Sleep(logPause)
			p.Add(3 << 20)
			p.Begin("end", 0)
			p.Begin("one of many short stages", 0)
			fmt.Fprintln(p.Writer(&out), "done")
			if out.String() != want {
				t.Errorf("got %q, want %q", &out, want)
			}
		})
	}
}

// A slow import and a slow export report their stages.
func TestProgressOfCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notes, file strings.Builder
		p := NewProgress(&notes, false)
		time.Sleep(logPause)
		must(Export(t.Context(), filled(t), "main", ExportOptions{Progress: p}, &file))(t)
		to := newStoreCluster(t)
		to.before = func(int) error {
			time.Sleep(logPause)
			return nil
		}
		must(to.importFile(file.String(), ImportOptions{Progress: p, Exact: true}))(t)
		stages := []string{`exporting "main": `, "reading the file", `sending "main": `, `replacing "main"`}
		for _, want := range stages {
			if !strings.Contains(notes.String(), want) {
				t.Errorf("the progress lacks %s:\n%s", want, &notes)
			}
		}
	})
}

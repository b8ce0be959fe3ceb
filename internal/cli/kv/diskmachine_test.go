// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
)

// The lists describe the stores, and no request returns an entry with its secret.
func TestListDiskMachine(t *testing.T) {
	f := newFake(t)
	store := disklog.Store{ID: 1, Name: "a\x1b", Members: []string{"b"}, Content: disklog.Content{IsEmpty: true}}
	w := update.Write{Do: update.WriteEphemeral, Kind: update.Log, Object: "db", Key: store.EntryKey()}
	w.Value = store.Encode()
	o := update.Operation{Client: f.s.Apply(update.AppendRegister(nil, 77)).Client, Number: 1, Space: "main"}
	f.s.Apply(o.AppendTransact(nil, nil, []update.Write{w}))
	s := NewSession(f, cli.Options{})
	for name, want := range map[string]string{
		"": `db    disk machine: not created; "a\x1b" waiting, index 0, lag 0; absent: "b"`,
		"db": "STORE    INDEX  SYNCED  LAG  STATE\n\"a\\x1b\"  0      0       0    waiting\n" +
			"b        -      -       -    absent\n",
	} {
		var out strings.Builder
		_, err := s.List(t.Context(), "main", name, "", Output{Writer: &out})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("list %q: %v\n%s", name, err, &out)
		}
	}
	a, _ := s.Ask(t.Context(), datajson.Request{Do: datajson.DoGet, Map: "db", Key: w.Key})
	if a.Outcome != datajson.WrongKind {
		t.Errorf("get: %+v", a)
	}
	a, _ = s.Ask(t.Context(), datajson.Request{Do: datajson.DoList, Map: "db", Prefix: new("!")})
	if len(a.Entries) != 1 || a.Entries[0].Bytes != nil {
		t.Errorf("list: %+v", a)
	}
	a, _ = s.Ask(t.Context(), datajson.Request{Do: datajson.DoExport, Machines: true, Page: 1})
	if len(a.Lines) > 0 || !strings.Contains(a.Warning, "lacks the state") {
		t.Errorf("export: %+v", a)
	}
}

// SPDX-License-Identifier: Apache-2.0

package data

import (
	"testing"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
)

func TestDiskLogsFollowTheData(t *testing.T) {
	s := New(1)
	c := enter(s, 1)
	apply := func(writes ...update.Write) {
		t.Helper()
		a := c.transact(nil, writes...)
		if a.Answer.Outcome != update.Done {
			t.Fatalf("%v: %v", writes, a.Answer)
		}
	}
	inLog := func(name, key string, value []byte) update.Write {
		return update.Write{Do: update.WritePut, Kind: update.Log, Object: name, Key: key, Value: value}
	}
	want := func(s *State, stores, local int) {
		t.Helper()
		logs := s.DiskLogs()
		if len(logs) != 1 {
			t.Fatalf("%d logs", len(logs))
		}
		o := logs[0].Overview(s.Epoch(), 9, advice.Operator)
		if len(o.Stores) != stores || (stores > 0 && o.Stores[0].Local != (local > 0)) {
			t.Errorf("got %+v, want %d stores, %d of them local", o, stores, local)
		}
	}
	apply(inLog("memory", update.BaseKey, []byte(`{"Position":1,"Version":2,"Shape":1}`)))
	store := disklog.Store{ID: 1, Name: "a"}
	entry := inLog("db", store.EntryKey(), store.Encode())
	entry.Do = update.WriteEphemeral
	apply(entry)
	want(s, 1, 0)
	client := c.next("").Client
	c = enter(s, 2)
	s.Apply(update.AppendAttach(nil, client, 9))
	want(s, 1, 1)

	base := disklog.Base{Mark: disklog.Mark{ID: 1}, Copies: 1}
	apply(inLog("db", update.BaseKey, base.Encode(1<<63)))
	before := s.DiskLogs()[0]
	apply(update.Write{Do: update.WriteAppend, Kind: update.Log, Object: "db", Value: []byte("operation")})
	if s.DiskLogs()[0] != before {
		t.Error("an operation has made the state parse the entries again")
	}
	want(restored(t, s), 1, 1)

	s.Apply(update.AppendLeave(nil, client))
	want(s, 0, 0)
	apply(update.DeleteMachine("db")...)
	if len(s.DiskLogs()) != 0 {
		t.Error("the deleted log is still listed")
	}
}

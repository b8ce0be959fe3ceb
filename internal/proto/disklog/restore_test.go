// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"errors"
	"reflect"
	"testing"
)

// withRecord returns the log after the write of a record, which comes first in its transaction.
func withRecord(t *testing.T, l Log, tx Transaction) Log {
	t.Helper()
	w := tx.Writes[0]
	l.Delete(w.Key)
	if w.Value != nil && l.Set(w.Key, w.Value, 1) != nil {
		t.Fatalf("the record %q is unreadable", w.Value)
	}
	return l
}

func TestUndoBringsTheReplacedRecordBack(t *testing.T) {
	logs := []Log{{}}
	for token := range uint64(maxReplaced + 1) {
		l := logs[token]
		logs = append(logs, withRecord(t, l, l.RecordRestore("db", token+1, &Store{ID: token, Name: "a"})))
	}
	for i, l := range logs[1:] {
		got, want := withRecord(t, l, l.UndoRestore("db")).Restore, logs[i].Restore
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the undo of record %d gives %+v, want %+v", i+1, got, want)
		}
	}
	l := logs[len(logs)-1]
	l = withRecord(t, l, l.RecordRestore("db", 99, &Store{}))
	if len(l.Restore.Replaced) != maxReplaced {
		t.Errorf("a record keeps %d earlier ones", len(l.Restore.Replaced))
	}
}

// Programs without restores pass the record to this frozen parser, and must stop.
func TestRecordIsNoEntry(t *testing.T) {
	w := (&Restore{Token: 1}).write("db")
	_, err := ParseStore(w.Key, w.Value, 1)
	if !errors.Is(err, errFormat) {
		t.Errorf("ParseStore returns %v", err)
	}
}

func TestRestoreNeedsCapablePrograms(t *testing.T) {
	for _, row := range []struct {
		store Store
		want  error
	}{
		{Store{IsRecent: true, Rules: 2}, nil},
		{Store{IsRecent: true, Held: 2}, nil},
		{Store{IsRecent: true, Rules: 1}, errors.ErrUnsupported},
		{Store{Rules: 2}, errors.ErrUnsupported},
	} {
		l := Log{Born: 1}
		err := errors.Join(l.Set(row.store.EntryKey(), row.store.Encode(), 1), l.MayRestore(2))
		if !errors.Is(err, row.want) {
			t.Errorf("%#v gives %v, want %v", row.store, err, row.want)
		}
	}
}

func FuzzRestore(f *testing.F) {
	f.Add((&Restore{Token: 1, Replaced: []Restore{{Token: 2}}}).write("db").Value)
	f.Fuzz(func(t *testing.T, value []byte) {
		r, err := parseRestore(value)
		if err != nil {
			return
		}
		again, err := parseRestore(r.write("db").Value)
		if err != nil || again.Token != r.Token || len(again.Replaced) != len(r.Replaced) {
			t.Errorf("%q does not survive a round trip: %v", value, err)
		}
	})
}

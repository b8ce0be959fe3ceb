// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"fmt"
	"reflect"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testrelease"
)

func frozen(t *testing.T, form string, encoded []byte) []byte {
	t.Helper()
	return testrelease.Frozen(t, testrelease.WithTCP, form, encoded)
}

// Marks, the base and the other entries of the log are frozen, because stores and backups keep them.
func TestFormsAsReleased(t *testing.T) {
	mark := ParseMark(string(frozen(t, "mark", []byte(sampleMark.String()))))
	if mark != sampleMark {
		t.Errorf("FROZEN: the mark is %+v", mark)
	}
	base, position, err := ParseBase(frozen(t, update.BaseKey, sampleBase.Encode(5)))
	if err != nil || position != 5 || !reflect.DeepEqual(base, sampleBase) {
		t.Errorf("FROZEN: the base at %d is %+v: %v", position, base, err)
	}
	empty := Store{ID: 1, Written: 2, Name: "a", Content: Content{IsEmpty: true}}
	for _, want := range []Store{sampleStore, empty} {
		key := want.EntryKey()
		value := append(frozen(t, key, want.Encode()), "fields of a later release"...)
		got, err := ParseStore(key, value, want.Written)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("FROZEN: %v:\n got %+v\nwant %+v", err, got, want)
		}
	}
	frozen(t, "states", fmt.Appendf(nil, "%d", []State{Waiting, NeedsDonor, Receiving, CatchingUp, Ready}))
	frozen(t, OriginKey, (&Log{DataEpoch: 77}).Origin())
}

// The entries that release 0.8.0 has added are frozen too.
func TestRosterAndRestoreAsReleased(t *testing.T) {
	var l Log
	set := func(key string, value []byte) {
		err := l.Set(key, testrelease.Frozen(t, testrelease.WithLarge, key, value), sampleStore.Written)
		if err != nil {
			t.Errorf("FROZEN: %s: %v", key, err)
		}
	}
	want := Log{
		Stores: []Store{sampleStore}, Roster: Roster{Names: []string{"a", "b"}, Removed: []string{"c"}}, HasRoster: true,
		Restore: Restore{Token: 1, Host: 2, Name: "a", Replaced: []Restore{{Token: 3, Host: 4, Name: "b"}}},
		refused: map[string]refusalNote{"d": {true, sampleStore.Written}},
	}
	want.Stores[0].IsRecent = true
	set(sampleStore.EntryKey(), want.Stores[0].Encode())
	set(RosterKey, want.Roster.Encode())
	set(RestoreKey, want.Restore.write("m").Value)
	set(refusedKey+"d", []byte(forkNote))
	if !reflect.DeepEqual(l, want) {
		t.Errorf("FROZEN:\n got %+v\nwant %+v", l, want)
	}
}

// The hashes are frozen, because programs compare them.
func TestHashesAsReleased(t *testing.T) {
	var applied Point
	entry := update.Envelope{Time: 1, Version: 2, Number: 3, Sender: []byte("s"), Operation: []byte("o")}
	applied.Advance(&entry, false)
	skipped := applied
	skipped.Advance(nil, true)
	var results Results
	results.Add(2, []uint32{HashResult(1, []byte("r")), HashResult(2, nil)})
	for form, value := range map[string]any{
		"point after an operation": applied,
		"point after a skip":       skipped,
		"hash of two results":      results.After(Interval{}),
		"incarnation":              (&Log{DataEpoch: 4, Born: 5}).Incarnation(),
		"run":                      sampleStore.Run(),
	} {
		frozen(t, form, fmt.Append(nil, value))
	}
}

// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

func (c *session) exact(step ExactStep) Applied {
	c.Confirmed = c.Number
	return c.s.Apply(c.next("").AppendExact(nil, step.Append(nil)))
}

func exactEntry(kind update.Kind, object, key, value string) ExactEntry {
	return ExactEntry{Kind: kind, Object: object, StoredKey: StoredKey{KeyValue: KeyValue{Key: []byte(key), Value: []byte(value)}}}
}

func batchOf(entries ...ExactEntry) (b []byte) {
	previous := ""
	for i := range entries {
		b = AppendExactEntry(b, &entries[i], previous)
		previous = entries[i].Object
	}
	return b
}

// storeFile returns entries of each kind for the space of the store, with revisions below 100.
func storeFile() []ExactEntry {
	lease := ExactEntry{Granted: time.Minute, StoredKey: StoredKey{KeyValue{Lease: 5}, time.Second}}
	leased := exactEntry(update.Map, update.StoreMap, "i", "leased")
	leased.KeyValue = KeyValue{Key: leased.Key, Value: leased.Value, Create: 2, Mod: 80, Version: 3, Lease: 5}
	expiring := exactEntry(update.Map, "m", "k", "v")
	expiring.TTL = time.Second
	return []ExactEntry{
		lease, exactEntry(update.Counter, "c", "", "12345678"), leased,
		exactEntry(update.Map, update.StoreMap, "j", ""),
		exactEntry(update.Log, "l", update.BornKey, ""), exactEntry(update.Log, "l", "", "operation"), expiring,
	}
}

// stage begins the import 1 with some entries.
func (c *session) stage(entries ...ExactEntry) update.Outcome {
	begin := ExactStep{Do: ExactBegin, ID: 1, Size: ExactSize(c.Space, slices.Values(entries)), Machines: true}
	if c.Space == update.StoreSpace {
		begin.Revision = 100
	}
	outcome := c.exact(begin).Answer.Outcome
	if outcome != update.Done {
		return outcome
	}
	return c.exact(ExactStep{Do: ExactAdd, ID: 1, Entries: batchOf(entries...)}).Answer.Outcome
}

var commitStep = ExactStep{Do: ExactCommit, ID: 1, Batches: 1}

// stagedStore returns a client of a used store with an import that lacks only its commit.
func stagedStore() *session {
	c := usedStore()
	c.s.Apply(update.AppendRules(nil, 3))
	c.stage(storeFile()...)
	return c
}

func TestExactImportOfStore(t *testing.T) {
	fresh := enterStore(begun(1000, 3), 1)
	fresh.stage(storeFile()...)
	for _, c := range []*session{stagedStore(), fresh} {
		c.s = restored(t, c.s)
		s := c.s
		a := c.exact(commitStep)
		err := s.CheckInvariants()
		if a.Answer.Outcome != update.Done || err != nil {
			t.Fatalf("%v, %v", a.Answer.Outcome, err)
		}
		st := s.Store()
		var got []string
		s.ScanStore("", func(k StoredKey) bool {
			got = append(got, fmt.Sprintf("%s %d %d %d %d", k.Key, k.Create, k.Mod, k.Version, k.Lease))
			return true
		})
		want := fmt.Sprintf("[i 2 80 3 5 j %d %[1]d 1 0]", st.Revision())
		if fmt.Sprint(got) != want || s.Lease(-7).TTL != 0 || s.Lease(5).TTL != time.Minute {
			t.Errorf("the keys are %s with the leases %d, want %s", got, s.Leases(), want)
		}
		if st.Revision() < int64(s.Term()) || st.Compacted() != st.Revision() || st.HistoryBytes() > 0 {
			t.Errorf("the store has revision %d, and is compacted at %d", st.Revision(), st.Compacted())
		}
		if int64(s.Bytes()) != ExactSize(update.StoreSpace, slices.Values(storeFile())) {
			t.Errorf("the data has %d bytes, and the file %d", s.Bytes(),
				ExactSize(update.StoreSpace, slices.Values(storeFile())))
		}
		advanceClock(s, 2*time.Second)
		if s.Len(update.StoreSpace, update.StoreMap) != 1 || s.Len(update.StoreSpace, "m") != 0 {
			t.Errorf("entries outlive their time:\n%s", show(s))
		}
	}
}

// The import has reserved its room, so a lower limit must not affect a commit that starts the store.
func TestExactImportStartsStoreAboveLimit(t *testing.T) {
	c := enterStore(begun(1000, 3), 1)
	c.stage(storeFile()...)
	c.s.Apply(update.AppendLimit(nil, 1))
	outcome := c.exact(commitStep).Answer.Outcome
	want := ExactSize(update.StoreSpace, slices.Values(storeFile()))
	if outcome != update.Done || int64(c.s.Bytes()) != want {
		t.Errorf("the commit is %v, and the data has %d bytes, want %d", outcome, c.s.Bytes(), want)
	}
}

// A file with a revision starts the store even if it has no keys. A state machine of that name must prevent this.
func TestExactImportStartsNoStoreInMachine(t *testing.T) {
	c := enterStore(begun(1000, 3), 1)
	commit := func(begin ExactStep, entries ...ExactEntry) update.Outcome {
		begin.Do = ExactBegin
		begin.ID = 1
		begin.Size = ExactSize(update.StoreSpace, slices.Values(entries))
		c.exact(begin)
		c.exact(ExactStep{Do: ExactAdd, ID: 1, Entries: batchOf(entries...)})
		return c.exact(commitStep).Answer.Outcome
	}
	machine := commit(ExactStep{Machines: true}, exactEntry(update.Log, update.StoreMap, update.BornKey, ""))
	lease := commit(ExactStep{Revision: 100}, storeFile()[0])
	if machine != update.Done || lease != update.Refused {
		t.Errorf("the import of the state machine is %v, and the import of the lease %v", machine, lease)
	}
	restored(t, c.s)
}

// A condition on a mod revision of the old store must not hold for another value from the file.
func TestExactImportRepeatsNoModRevision(t *testing.T) {
	for value, keeps := range map[string]bool{"\x00": true, "other": false} {
		c := withStore(DefaultBytes)
		c.s.Apply(update.AppendRules(nil, 3))
		c.storeOps(putOp("k", 1))
		e := exactEntry(update.Map, update.StoreMap, "k", "")
		e.KeyValue = KeyValue{Key: e.Key, Value: []byte(value), Create: 2, Mod: 2, Version: 1}
		c.stage(e)
		c.exact(commitStep)
		compare := Compare{Keys: Keys{Key: e.Key}, Field: FieldMod, Equal: true, With: KeyValue{Mod: 2}}
		holds := c.storeUpdate(&StoreUpdate{Do: StoreTxn, Txn: Txn{If: []Compare{compare}}}).Result.Succeeded
		if holds != keeps {
			t.Errorf("the file has the value %q, and the old condition holds: %t", value, holds)
		}
	}
}

func TestBadBatches(t *testing.T) {
	key := exactEntry(update.Map, update.StoreMap, "k", "")
	changed := func(e ExactEntry, change func(*ExactEntry)) []ExactEntry {
		change(&e)
		return []ExactEntry{e}
	}
	for name, entries := range map[string][]ExactEntry{
		"a key twice":         {key, key},
		"objects descend":     {key, exactEntry(update.Map, "a", "k", "")},
		"two kinds":           {exactEntry(update.Map, "m", "a", ""), exactEntry(update.Log, "m", "b", "")},
		"two operations":      {exactEntry(update.Log, "m", "", ""), exactEntry(update.Log, "m", "", "")},
		"a short counter":     {exactEntry(update.Counter, "c", "", "1")},
		"a counter as store":  {exactEntry(update.Counter, update.StoreMap, "", "12345678")},
		"a binary native key": {exactEntry(update.Map, "m", "\xff", "")},
		"a slash":             {exactEntry(update.Map, "a/b", "k", "")},
		"an unknown kind":     {exactEntry(9, "m", "k", "")},
		"a lease twice":       {storeFile()[0], storeFile()[0]},
		"a late lease":        {key, storeFile()[0]},
		"a missing lease":     changed(key, func(e *ExactEntry) { e.Lease = 5 }),
		"an expiring lock": changed(exactEntry(update.Map, "lock:l", "k", ""),
			func(e *ExactEntry) { e.TTL = time.Second }),
		"a future revision": changed(key, func(e *ExactEntry) {
			e.KeyValue = KeyValue{Key: e.Key, Create: 1, Mod: 100, Version: 1}
		}),
	} {
		c := enterStore(begun(1000, 3), 1)
		added := c.stage(entries...)
		committed := c.exact(commitStep).Answer.Outcome
		if added != update.Invalid || committed != update.Conflict {
			t.Errorf("%s: the batch is %v, and the commit %v", name, added, committed)
		}
	}
	c := enter(begun(1000, 3), 1)
	c.exact(ExactStep{Do: ExactBegin, ID: 1, Size: ExactSize(c.Space, slices.Values([]ExactEntry{key})) - 1})
	got := c.exact(ExactStep{Do: ExactAdd, ID: 1, Entries: batchOf(key)}).Answer.Outcome
	if got != update.Invalid {
		t.Errorf("a batch above the reserved room is %v", got)
	}
}

// An abandoned import holds its room for a time, and errors say so meanwhile.
func TestAbandonedExactImport(t *testing.T) {
	s := begun(1000, 3)
	s.Apply(update.AppendLimit(nil, 10000))
	c := enter(s, 1)
	large := strings.Repeat("x", 6000)
	c.stage(exactEntry(update.Map, "m", "k", large))
	advanceClock(s, ExactPatience)
	a := s.Apply(c.next("m").AppendPut(nil, "k", []byte(large)))
	if a.Answer.Outcome != update.Full || !strings.Contains(string(a.Answer.Value), "data import --exact") {
		t.Errorf("beside the import, a put is %v: %s", a.Answer.Outcome, a.Answer.Value)
	}
	advanceClock(s, TickTime)
	if s.Bytes() != 0 || s.Clock().Leases || c.exact(commitStep).Answer.Outcome != update.Conflict {
		t.Errorf("after its time, the import holds %d bytes, needs ticks, or commits", s.Bytes())
	}
}

func TestTooManyExactImports(t *testing.T) {
	c := enter(begun(1000, 3), 1)
	for i := range maxStagings + 1 {
		c.Space = fmt.Sprint("s", i)
		got := c.stage(exactEntry(update.Map, "m", "k", ""))
		if (got == update.Refused) != (i == maxStagings) {
			t.Errorf("import %d is %v", i, got)
		}
	}
}

// Older rules take a step for no update, as the released daemons do.
func TestExactImportNeedsRules3(t *testing.T) {
	c := enter(begun(1000, 2), 1)
	other := restored(t, c.s)
	other.Apply([]byte{0})
	a := c.exact(ExactStep{Do: ExactBegin, ID: 1, Size: 1000})
	if a.Client != 0 || !bytes.Equal(snapshotOf(c.s), snapshotOf(other)) {
		t.Errorf("the step has the effect %+v", a)
	}
}

// FuzzExactStep applies any step beside an import, and then commits that. Only a commit changes what clients see.
func FuzzExactStep(f *testing.F) {
	for _, step := range []ExactStep{
		{Do: ExactCheck, Size: 100, Growth: -5}, {Do: ExactBegin, ID: 1, Size: 100, Revision: 7}, {Do: ExactCancel},
		{Do: ExactCommit, ID: 1}, {Do: ExactAdd, ID: 1, Entries: batchOf(storeFile()...)},
	} {
		f.Add(step.Append(nil))
	}
	f.Fuzz(func(t *testing.T, arguments []byte) {
		c := usedStore()
		s := c.s
		s.Apply(update.AppendRules(nil, 3))
		c.transact(nil, putEphemeral(update.StoreMap, "j"), putEphemeral("lock:l", "k"),
			expiring("m", "e", time.Second))
		c.exact(ExactStep{Do: ExactBegin, ID: 1, Size: 1 << 20, Revision: 100, Machines: true})
		before := show(s) + readStore(s)
		encoded := c.next("").AppendExact(nil, arguments)
		WithoutRoom(encoded)
		Describe(encoded)
		_, err := update.Inspect(encoded)
		if err == nil {
			t.Error("a program may send a step")
		}
		a := s.Apply(encoded)
		if a.Unlisted == nil && show(s)+readStore(s) != before {
			t.Errorf("%v, and the data has changed from\n%s\nto\n%s", a.Answer.Outcome, before, show(s))
		}
		other := restored(t, s)
		commit := c.next("").AppendExact(nil, commitStep.Append(nil))
		other.Apply(commit)
		a = s.Apply(commit)
		err = errors.Join(s.CheckInvariants(), restored(t, s).CheckInvariants())
		if err != nil || a.Answer.Outcome == update.Frozen || !bytes.Equal(snapshotOf(s), snapshotOf(other)) {
			t.Errorf("the commit is %v, or differs after a snapshot: %v", a.Answer.Outcome, err)
		}
	})
}

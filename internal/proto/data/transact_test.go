// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

func (c *session) transact(checks []update.Check, writes ...update.Write) Applied {
	return c.s.Apply(c.next("").AppendTransact(nil, checks, writes))
}

func put(object, key, value string) update.Write {
	return update.Write{Do: update.WritePut, Kind: update.Map, Object: object, Key: key, Value: []byte(value)}
}

func putEphemeral(object, key string) update.Write {
	return update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: object, Key: key}
}

// A transfer between two accounts happens as a whole, and only if no other client has changed them.
func TestTransact(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	a := c.transact(nil, put("accounts", "ada", "100"), put("accounts", "ben", "0"),
		update.Write{Do: update.WriteAdd, Kind: update.Counter, Object: "transfers", Delta: 1})
	if a.Answer.Outcome != update.Done || a.Answer.Version != 2 || len(a.Changes) != 3 ||
		string(a.Changes[1].Key) != "ben" {
		t.Fatalf("%+v", a)
	}
	checks := []update.Check{{Kind: update.Map, Object: "accounts", Key: "ada", Version: 2},
		{Kind: update.Map, Object: "accounts", Key: "cid", Version: 0},
		{Kind: update.Counter, Object: "transfers", Key: "", Version: 2},
		{Kind: update.Map, Object: "none", Key: "k", Version: 0}}
	if a := c.transact(checks, put("accounts", "ada", "70"),
		put("accounts", "cid", "30")); a.Answer.Outcome != update.Done {
		t.Errorf("all checks hold: %+v", a)
	}
	before := show(s)
	if a := c.transact(checks, put("accounts", "ada", "0")); a.Answer.Outcome != update.Conflict || a.Answer.Version != 4 || len(a.Changes) > 0 {
		t.Errorf("after another transfer: %+v", a)
	}
	for _, x := range []struct {
		name   string
		want   update.Outcome
		writes []update.Write
	}{
		{"a key twice", update.Invalid, []update.Write{put("m", "k", "1"), put("m", "k", "2")}},
		{"a counter twice", update.Invalid,
			[]update.Write{{Do: update.WriteAdd, Kind: update.Counter, Object: "n"},
				{Do: update.WriteAdd, Kind: update.Counter, Object: "n"}}},
		{"two operations for a log", update.Invalid,
			[]update.Write{{Do: update.WriteAppend, Kind: update.Log, Object: "l"},
				{Do: update.WriteAppend, Kind: update.Log, Object: "l"}}},
		{"another kind", update.WrongKind, []update.Write{put("m", "k", "1"), put("transfers", "k", "2")}},
		{"append to a map", update.Invalid, []update.Write{{Do: update.WriteAppend, Kind: update.Map, Object: "m"}}},
		{"trim without end", update.Invalid, []update.Write{{Do: update.WriteTrim, Kind: update.Log, Object: "m"}}},
		{"no such write", update.Invalid, []update.Write{{Do: 7, Kind: update.Log, Object: "m"}}},
		{"no such kind", update.Invalid, []update.Write{{Do: update.WritePut, Kind: 4, Object: "m", Key: "k"}}},
		{"too many", update.Invalid, make([]update.Write, update.MaxWrites+1)},
	} {
		if a := c.transact(nil, x.writes...); a.Answer.Outcome != x.want || len(a.Changes) > 0 || show(s) != before {
			t.Errorf("%s: %v with %d changes, want %v\n%s", x.name, a.Answer.Outcome, len(a.Changes), x.want, show(s))
		}
	}
}

// A panic freezes the object that it comes from. The other objects of the transaction stay as they were.
func TestTransactFrozen(t *testing.T) {
	for _, last := range []bool{false, true} {
		s := New(1000)
		c, other := enter(s, 1), enter(s, 2)
		log := update.Write{Do: update.WriteAppend, Kind: update.Log, Object: "log", Value: make([]byte, 3000)}
		for range 5 {
			other.transact(nil, put("m", "a", "1"), putEphemeral("m", "b"), put("bad", "k", ""), log,
				update.Write{Do: update.WriteEphemeral, Kind: update.Log, Object: "log", Key: "b"})
		}
		other.transact(nil, putEphemeral("bad", "tied"))
		s.Snapshot()
		before := show(s)
		corrupt(s.spaces["main"].objects["bad"]) // the next access panics
		writes := []update.Write{put("m", "a", "2"), put("m", "b", "2"), put("m", "c", "2"), put("new", "k", "2"), log,
			{Do: update.WriteTrim, Kind: update.Log, Object: "log", End: "c"},
			{Do: update.WriteAdd, Kind: update.Counter, Object: "n"}}
		if last {
			writes = append(writes, put("bad", "k", "2"))
		} else {
			writes = slices.Insert(writes, 3, put("bad", "k", "2"))
		}
		a := c.transact(nil, writes...)
		if a.Answer.Outcome != update.Frozen || len(a.Changes) > 0 || !strings.HasPrefix(string(a.Answer.Value), `"bad": update 9: runtime error`) {
			t.Errorf("%v with %d changes: %s", a.Answer.Outcome, len(a.Changes), a.Answer.Value)
		}
		kept := func(text string) string { // without the frozen object, and what counts it
			var lines []string
			for line := range strings.Lines(text) {
				if !strings.HasPrefix(line, " bad") && !strings.Contains(line, "ephemerals") && !strings.Contains(line, "bytes") {
					lines = append(lines, line)
				}
			}
			return strings.Join(lines, "")
		}
		if got, want := kept(show(s)), kept(before); got != want {
			t.Errorf("\n%s\nwant\n%s", got, want)
		}
		if _, _, ephemerals, _ := s.Session(other.Client); ephemerals != 2 {
			t.Errorf("the other client has %d ephemerals, want 2", ephemerals)
		}
		if again := s.Apply(c.AppendTransact(nil, nil, writes)); again.Answer.Outcome != update.Frozen || string(again.Answer.Value) != string(a.Answer.Value) {
			t.Errorf("the answer to the repeated transaction: %v %s", again.Answer.Outcome, again.Answer.Value)
		}
		if _, err := Restore(s.Snapshot(), nil); err != nil {
			t.Errorf("with a frozen object: %v", err)
		}
	}
}

// A log has its operations in the order of updates. A trim is one change.
func TestLog(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	for i := range 3000 {
		c.Confirmed = c.Number
		c.transact(nil, update.Write{Do: update.WriteAppend, Kind: update.Log, Object: "l", Value: fmt.Append(nil, i)})
	}
	i := 0
	s.Scan("main", "l", "", func(_, value []byte, version uint64) bool {
		if string(value) != fmt.Sprint(i) || version != uint64(i+2) {
			t.Fatalf("operation %d is %s, version %d", i, value, version)
		}
		i++
		return true
	})
	a := c.transact(nil, update.Write{Do: update.WriteTrim, Kind: update.Log, Object: "l",
		End: fmt.Sprintf("%016x", 2990+2)},
		update.Write{Do: update.WritePut, Kind: update.Log, Object: "l", Key: "!snapshot"})
	if len(a.Changes) != 2 || s.Len("main", "l") != 11 || a.Changes[0].End == nil {
		t.Errorf("%d changes, %d entries", len(a.Changes), s.Len("main", "l"))
	}
}

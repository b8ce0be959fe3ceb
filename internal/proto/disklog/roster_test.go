// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

func letters(names string) []string { return strings.Split(names, "") }

// rosterLog returns a running log whose base has 10 operations. The roster "-" stands for none. A store is
// "NAME:LIST", with an optional letter for its fault.
func rosterLog(t *testing.T, roster string, copies int, stores ...string) *Log {
	l, _ := logOf(t, 0)
	l.Base.Copies = copies
	if roster != "-" {
		l.Roster, l.HasRoster = Roster{Names: letters(roster)}, true
	}
	for i, text := range stores {
		parts := append(strings.Split(text, ":"), "")
		s := ready(uint32(i+1), 10)
		s.Name, s.Members = parts[0], letters(parts[1])
		s.Checked, s.Operation = l.Incarnation(), "outline"
		switch parts[2] {
		case "behind":
			s.Synced = 9
		case "empty":
			s.State, s.Content = NeedsDonor, Content{IsEmpty: true}
		case "opening":
			s.State = CatchingUp
		case "waiting":
			s.State = Waiting
		case "brief":
			s.Copies, s.Operation = 2, ""
		case "earlier":
			s.Checked++
		}
		l.Stores = append(l.Stores, s)
	}
	return l
}

// perform applies a transaction, and describes the roster and the copies.
func perform(t *testing.T, l *Log, x Transaction) string {
	version := l.BaseVersion
	for _, w := range x.Writes {
		if w.Do == update.WriteDelete {
			l.Delete(w.Key)
		} else if err := l.Set(w.Key, w.Value, version+1); err != nil {
			t.Fatal(err)
		}
	}
	isRoster := func(w update.Write) bool { return w.Key == RosterKey }
	if slices.ContainsFunc(x.Writes, isRoster) && l.BaseVersion == version {
		t.Error("ROSTER: a trim for the previous roster would succeed")
	}
	return fmt.Sprint(strings.Join(l.Roster.Names, ""), " ", l.Base.Copies)
}

func TestFollowLists(t *testing.T) {
	for name, x := range map[string]struct {
		roster string
		copies int
		stores string
		want   string
	}{
		"steady":              {"abc", 2, "a:abc b:abc", "abc 2"},
		"enters":              {"a", 1, "a:a b:abc", "ab 2"},
		"enters behind":       {"ab", 2, "a:abc b:ab c::behind", "abc 2"},
		"not ready":           {"a", 1, "a:ab b:ab:opening", "a 1"},
		"not listed":          {"a", 1, "a:a b:", "a 1"},
		"chosen copies stay":  {"abc", 1, "a:abcd d:abcd", "abcd 1"},
		"leaves":              {"abcde", 3, "a:abc b:abc c:abc", "abc 2"},
		"leaves running":      {"ab", 2, "a:a b:a", "a 1"},
		"still listed":        {"abc", 2, "a:ab b:abc", "abc 2"},
		"minority runs":       {"abc", 2, "a:a r: s:", "abc 2"},
		"nobody has a list":   {"abc", 2, "a: b: c:", "abc 2"},
		"rest lacks the base": {"abc", 2, "a:ab b:ab:behind c:", "abc 2"},
		"brief entry":         {"abc", 2, "a:ab b::brief", "abc 2"},
		"earlier report":      {"abc", 2, "a:a b:a:earlier", "abc 2"},
		"after a recovery":    {"abc", 2, "a:ab:waiting b:ab:waiting", "ab 2"},
		"log of 0.7.0":        {"-", 1, "a:abc b:bd", "abcd 1"},
	} {
		l := rosterLog(t, x.roster, x.copies, strings.Fields(x.stores)...)
		change, _ := l.FollowLists("m")
		if got := perform(t, l, change); got != x.want {
			t.Errorf("ROSTER: %s: got %s, want %s", name, got, x.want)
		}
		if _, ok := l.FollowLists("m"); ok && x.roster != "-" {
			t.Errorf("%s: the roster changes again", name)
		}
	}
}

func TestRemove(t *testing.T) {
	l := rosterLog(t, "abcd", 3, "a:abcd", "b:abcd:earlier")
	note, _ := l.NoteRefusal("m", "b", true)
	perform(t, l, note)
	for _, x := range [][2]string{{"a", "stop that program"}, {"z", "no such member"}, {"b", "acd 2"}, {"c", "ad 2"},
		{"c", "no such member"}, {"d", "a 1"}} {
		size := len(l.Roster.Encode())
		change, _, err := l.Remove("m", x[0], false)
		got := fmt.Sprint(err)
		if err == nil {
			got = perform(t, l, change)
		}
		if !strings.Contains(got, x[1]) || len(l.Roster.Encode()) > size {
			t.Errorf("remove %s: got %s and %s, want %s", x[0], got, l.Roster.Encode(), x[1])
		}
	}
	if absent, isKnown := l.absent(nil); len(absent)+len(l.refused) > 0 || !isKnown {
		t.Errorf("the log waits for %q, and has the refusals %v", absent, l.refused)
	}
}

func TestHolders(t *testing.T) {
	for name, x := range map[string]struct {
		roster string
		copies int
		want   int
	}{"members": {"abc", 2, 1}, "more copies than members": {"abc", 4, 4}, "no roster": {"-", 2, 4}} {
		l := rosterLog(t, x.roster, x.copies, "a:", "a:", "b::behind", "r:", "s:")
		if got := len(l.Holders(l.Stores)); got != x.want {
			t.Errorf("ROSTER: %s: %d stores count, want %d", name, got, x.want)
		}
	}
}

func TestNewLogHasMajorityOfAllLists(t *testing.T) {
	l := rosterLog(t, "-", 0, "a:ab", "b:bc", "c:cd", "d:ad")
	l.Born = 0
	for i := range l.Stores {
		s := &l.Stores[i]
		s.Content, s.Checked = Content{IsEmpty: true}, l.Incarnation()
		s.Copies = 2
	}
	base, err := l.Begin(letters("ab"), 1)
	if err != nil || base.Copies != 3 {
		t.Errorf("ROSTER: %d copies for four members: %v", base.Copies, err)
	}
}

func FuzzRoster(f *testing.F) {
	f.Add([]byte(`{"names":["b","a"],"removed":["c"]}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		r, err := ParseRoster(value)
		again, _ := ParseRoster(r.Encode())
		if err == nil && (!slices.IsSorted(r.Names) || !reflect.DeepEqual(r.Encode(), again.Encode())) {
			t.Errorf("%q gives %+v, and then %+v", value, r, again)
		}
	})
}

// The base alone must make a program refuse a store that returns after a fork.
func TestForkEndsNoEpoch(t *testing.T) {
	for _, isFork := range []bool{false, true} {
		l := rosterLog(t, "a", 1)
		l.origin, l.DataEpoch = 1, 2
		l.IsAfterConflict = isFork
		l.Stores = []Store{{Name: "a", Checked: l.Incarnation()}}
		next, err := l.Begin(nil, 3)
		if err != nil || next.Includes(Mark{7, 2, Point{Index: 5}}) == isFork {
			t.Errorf("FOREIGN: fork: %t; the ends are %v: %v", isFork, next.Ends, err)
		}
	}
}

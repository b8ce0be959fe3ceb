// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"strings"
	"testing"
)

// tend makes the changes that programs make, and describes the roster and the copies.
func tend(t *testing.T, l *Log) (got string) {
	for _, decide := range []func(string) (Transaction, bool){l.KeepChoice, l.FollowLists, l.NoteIdentities} {
		change, _ := decide("m")
		got = perform(t, l, change)
	}
	return got
}

func TestChoiceOutlastsRoster(t *testing.T) {
	set := func(copies int) func(*Log) {
		return func(l *Log) {
			change, err := l.SetCopies("m", copies)
			if err != nil {
				t.Fatal(err)
			}
			perform(t, l, change)
		}
	}
	byProgram := func(l *Log) { l.Stores[0].ChoosesCopies = true }
	for name, x := range map[string]struct {
		copies int // of a log of release 0.8.0
		steps  []func(*Log)
		want   string
	}{
		"default":             {2, nil, "abcd 3, ab 2"},
		"all":                 {3, nil, "abcd 3, ab 3"},
		"set by a program":    {2, []func(*Log){byProgram}, "abcd 2, ab 2"},
		"a chosen majority":   {3, []func(*Log){set(2)}, "abcd 2, ab 2"},
		"back to the default": {3, []func(*Log){byProgram, set(0)}, "abcd 3, ab 2"},
		"lowered by 0.8.0":    {2, []func(*Log){set(3), func(l *Log) { l.Base.Copies = 2 }}, "abcd 3, ab 3"},
	} {
		l := rosterLog(t, "abc", x.copies, "a:abc", "b:abc", "c:abc")
		for _, step := range x.steps {
			step(l)
			tend(t, l)
		}
		l.Stores = rosterLog(t, "", 0, "a:abcd", "b:abcd", "c:abcd", "d:abcd").Stores
		got := tend(t, l)
		l.Stores = rosterLog(t, "", 0, "a:ab", "b:ab", "c:").Stores
		if got += ", " + tend(t, l); got != x.want {
			t.Errorf("COPIES: %s: got %s, want %s", name, got, x.want)
		}
	}
}

func TestNewNameReplacesOldOne(t *testing.T) {
	for name, x := range map[string]struct{ roster, before, after, want string }{
		"known store":      {"abc", "a:abc b:abc c:abc", "x:xyz b:abc c:abc", "bcx 2"},
		"all at once":      {"abc", "a:abc b:abc c:abc", "x:xyz y:xyz z:xyz", "xyz 2"},
		"another store":    {"abc", "a:abc b:abc c:abc", "a:abc b:abc c:abc x:xyz", "abcx 3"},
		"old name is used": {"ab", "a:ab b:ab", "x:abx b:abx a:abx", "abx 2"},
		"single of 0.8.0":  {"a", "", "x:x", "x 1"},
		"second of 0.8.0":  {"a", "", "x:ax", "ax 2"},
	} {
		l := rosterLog(t, x.roster, Majority(len(x.roster)), strings.Fields(x.before)...)
		tend(t, l)
		l.Stores = rosterLog(t, "", 0, strings.Fields(x.after)...).Stores
		if got := tend(t, l); got != x.want {
			t.Errorf("COPIES: %s: got %s, want %s", name, got, x.want)
		}
	}
}

func TestProves(t *testing.T) {
	l := rosterLog(t, "a", 1)
	for token, start := range []uint64{0, 5, 9, 7} {
		perform(t, l, l.BeginTerm("m", uint64(token+1), start))
	}
	epoch := l.Base.Epoch
	for _, x := range []struct {
		epoch, index, token uint64
		want                bool
	}{
		{epoch, 5, 1, true}, {epoch, 6, 1, false}, {epoch, 7, 2, true}, {epoch, 8, 2, false}, {epoch + 1, 9, 4, true},
		{epoch, 1, 5, false}, {epoch, 0, 5, true}, {epoch, 1, 0, false},
	} {
		if l.Proves(1, Mark{Epoch: x.epoch, Point: Point{Index: x.index}}, x.token) != x.want {
			t.Errorf("SPARED: %+v", x)
		}
	}
}

// A program of release 0.8.0 notes no term, so the other programs note it for its store.
func TestProvesStoreWithoutTerm(t *testing.T) {
	l := rosterLog(t, "a", 1, "a:a")
	s := &l.Stores[0]
	mark := Mark{Epoch: l.Base.Epoch, Point: Point{Index: 9}}
	if !l.Proves(s.ID, mark, 0) || l.Proves(s.ID, Mark{Epoch: mark.Epoch + 1, Point: mark.Point}, 0) {
		t.Error("SPARED: in a log without terms, the epoch does not decide")
	}
	perform(t, l, l.BeginTerm("m", 1, 5))
	for _, isNewer := range []bool{false, true} {
		if s.Written = l.termsVersion; isNewer {
			s.Written++
		}
		if tend(t, l); l.Proves(s.ID, mark, 0) != isNewer {
			t.Errorf("SPARED: the entry is newer than the term: %t", isNewer)
		}
	}
}

func FuzzKeys(f *testing.F) {
	f.Add([]byte(`{"a":{"id":1111}}`))
	f.Add([]byte(`0000000000000003`))
	f.Fuzz(func(t *testing.T, value []byte) {
		l := rosterLog(t, "ab", 2, "a:ab", "b:ab")
		for _, key := range []string{TermsKey, identitiesKey, CopiesKey} {
			_ = l.Set(key, value, 1)
		}
		perform(t, l, l.BeginTerm("m", 1, 2))
		if tend(t, l); l.Term() != 1 || l.Base.Copies < 1 {
			t.Errorf("%q gives the term %d and %d copies", value, l.Term(), l.Base.Copies)
		}
	})
}

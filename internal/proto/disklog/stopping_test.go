// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// clusterOf returns voters around a log. A voter with a capital letter is not connected. A store whose name has a
// capital letter is embedded in the daemon with the small one.
func clusterOf(l *Log, voters string) *Cluster {
	c := &Cluster{Epoch: l.DataEpoch, Runs: map[string]uint32{}, Short: func(name string) string { return name }}
	for _, letter := range letters(voters) {
		name := strings.ToLower(letter)
		c.Voters = append(c.Voters, Voter{Name: name, HasLog: name == letter})
		if name == letter {
			c.Runs[name] = 1
		}
	}
	for i, s := range l.Stores {
		if small := strings.ToLower(s.Name); small != s.Name {
			l.Stores[i].Daemon, l.Stores[i].DaemonRun = small, 1
		}
	}
	c.Logs = []*Entries{{Space: "s", Name: "m", log: *l}}
	return c
}

func TestStandings(t *testing.T) {
	for name, x := range map[string]struct {
		voters, roster    string
		copies            int
		stores            string
		complete, mayStop string
	}{
		"healthy":             {"abc", "abc", 2, "a: b: c:", "abc", "abc"},
		"transfer":            {"abc", "abc", 2, "a: b: c::opening", "ab", "c"},
		"behind":              {"abc", "abc", 2, "a: b: c::behind", "ab", "c"},
		"not open":            {"abc", "abc", 2, "a: b:", "ab", "c"},
		"entry of the past":   {"abc", "abc", 2, "a: b: c: c::opening", "ab", "c"},
		"voter is gone":       {"abC", "abc", 2, "a: b: c:", "ab", "c"},
		"witness":             {"abw", "ab", 2, "a: b:", "abw", "abw"},
		"all copies":          {"abc", "abc", 3, "a: b: c:", "abc", "abc"},
		"one of five":         {"abcde", "abcde", 3, "a: b: c: d:", "abcd", "abcde"},
		"only store":          {"abc", "a", 1, "a:", "abc", "bc"},
		"other names":         {"abc", "ABC", 2, "A: B: C::opening", "ab", "c"},
		"other, not open":     {"abc", "ABC", 2, "A: B:", "ab", "c"},
		"unknown hosts":       {"abc", "xyz", 2, "x: y: z:", "abc", "abc"},
		"unknown, absent":     {"abc", "xyz", 2, "x: y:", "", ""},
		"only copy is closed": {"abc", "abc", 2, "b::empty c::empty", "", "bc"},
		"replica":             {"abc", "abc", 2, "a: b: c: r::opening", "abc", "abc"},
	} {
		c := clusterOf(rosterLog(t, x.roster, x.copies, strings.Fields(x.stores)...), x.voters)
		var complete, mayStop string
		for i, s := range c.Standings() {
			if s.Lacking == "" && c.Voters[i].HasLog {
				complete += c.Voters[i].Name
			}
			if s.MustStay == "" {
				mayStop += c.Voters[i].Name
			}
		}
		if complete != x.complete || mayStop != x.mayStop {
			t.Errorf("PERMITTED: %s: %q are complete, and %q may stop", name, complete, mayStop)
		}
	}
}

// An entry outlasts its embedded daemon by a lease, in which that member can return with an empty store.
func TestStoreEndsWithItsDaemon(t *testing.T) {
	c := clusterOf(rosterLog(t, "ABC", 2, "A:", "B:", "C:"), "abc")
	c.Runs["c"] = 3
	if s := c.Standings(); s[2].Lacking == "" || s[0].MustStay == "" {
		t.Errorf("PERMITTED: %+v", s)
	}
}

// TestMayRemove removes the voter a.
func TestMayRemove(t *testing.T) {
	for name, x := range map[string]struct {
		voters, roster string
		copies         int
		stores, want   string
	}{
		"healthy":             {"abc", "abc", 2, "a: b: c:", "yes"},
		"transfer":            {"ab", "a", 1, "a:ab b:ab:opening", `waits: "b": catching up`},
		"other names":         {"ab", "A", 1, "A:AB B:AB:opening", `waits: "B": catching up`},
		"unknown hosts":       {"ab", "x", 1, "x:xy y:xy:opening", `waits: "y": catching up`},
		"one unknown host":    {"ab", "x", 1, "x:", "yes"},
		"one of the rest":     {"abc", "abc", 2, "a: b:", `waits: "c" does not run`},
		"only member":         {"ab", "a", 1, "a:", "refused: no other member"},
		"chosen, too few":     {"abc", "abc", 3, "a: b: c:", "refused: Copies is 3"},
		"chosen, behind":      {"abcde", "abcde", 4, "a: b: c: d: e::behind", `waits: "e" is behind`},
		"stopped":             {"Abc", "abc", 2, "b:", "yes"},
		"stopped, last copy":  {"Abc", "abc", 2, "", "refused: only copy"},
		"stopped, other name": {"Abc", "xyz", 2, "", "refused: only copy"},
		"stopped, unsynced":   {"Abc", "abc", 2, "b::opening", "waits: has synced"},
		"no member":           {"abc", "bc", 2, "", "yes"},
	} {
		_, err := clusterOf(rosterLog(t, x.roster, x.copies, strings.Fields(x.stores)...), x.voters).MayRemove("a")
		got := "yes"
		if _, isPending := errors.AsType[Pending](err); isPending {
			got = "waits"
		} else if errors.Is(err, ErrLastCopy) {
			got = "refused"
		}
		if want, text, _ := strings.Cut(x.want, ": "); got != want || !strings.Contains(fmt.Sprint(err), text) {
			t.Errorf("PERMITTED: %s: %s: %v", name, got, err)
		}
	}
}

func TestRemovedVoterIsNoRemainingCopy(t *testing.T) {
	c := clusterOf(rosterLog(t, "abc", 2, "a:abcd", "b:abcd", "c:abcd", "d:abcd:empty"), "acd")
	c.Runs["b"] = 1
	if _, err := c.MayRemove("a"); !strings.Contains(fmt.Sprint(err), "waits until 2") {
		t.Errorf("PERMITTED: %v", err)
	}
}

func TestStoreWithoutLogStays(t *testing.T) {
	l := rosterLog(t, "-", 0, "a:abc:waiting", "b:abc:empty", "c:abc:empty")
	l.Born, l.Base = 0, Base{}
	for i := range l.Stores {
		l.Stores[i].Checked = l.Incarnation()
	}
	c := clusterOf(l, "abc")
	_, ofFull := c.MayRemove("a")
	_, ofEmpty := c.MayRemove("b")
	if s := c.Standings(); !errors.Is(ofFull, ErrLastCopy) || ofEmpty != nil || s[0].MustStay == "" || s[1].MustStay != "" {
		t.Errorf("PERMITTED: %+v; the removals return %v and %v", s, ofFull, ofEmpty)
	}
}

func TestLoadingDaemonPermitsNothing(t *testing.T) {
	c := clusterOf(rosterLog(t, "abc", 2, "a:", "b:", "c:"), "abc")
	c.Logs, c.IsLoading = nil, true
	if _, err := c.MayRemove("a"); err == nil || c.Standings()[0].MustStay == "" || c.Standings()[0].Lacking == "" {
		t.Errorf("PERMITTED: %+v; a removal returns %v", c.Standings(), err)
	}
}

func TestRemoveLastCopy(t *testing.T) {
	l := rosterLog(t, "abc", 2)
	if _, _, err := l.Remove("m", "a", false); !errors.Is(err, ErrLastCopy) {
		t.Errorf("PERMITTED: a plain removal returns %v", err)
	}
	if _, warning, err := l.Remove("m", "a", true); err != nil || !strings.Contains(warning, "only copy") {
		t.Errorf("a forced removal says %q: %v", warning, err)
	}
	chosen := rosterLog(t, "abc", 3, "b:")
	if _, warning, err := chosen.Remove("m", "a", false); err != nil || !strings.Contains(warning, "3 for 2 members") {
		t.Errorf("a removal below the chosen copies says %q: %v", warning, err)
	}
	l.DataEpoch++
	if _, warning, err := l.Remove("m", "a", false); err != nil || !strings.Contains(warning, "may be newer") {
		t.Errorf("a removal after a recovery says %q: %v", warning, err)
	}
}

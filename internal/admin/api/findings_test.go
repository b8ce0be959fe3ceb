// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/proto/advice"
)

func TestJudgeVoters(t *testing.T) {
	for _, row := range []struct{ voters, members, missing, want string }{
		{"a", "a", "", ""},
		{"abc", "abcd", "e", ""},
		{"abc", "cde", "", "gone: a, b. Connected voters: 1 of 3|remove a; evensong data voters remove b; " +
			"evensong data voters add d; evensong data voters add e"},
		{"abc", "ab", "c", "gone: c.|start|remove c; connect 1 more daemon,|if the data was recovered|one by one"},
		{"abc", "ab", "c", "same name and an empty state directory. To use a new name: evensong data voters remove c"},
		{"a", "abcd", "", "a is the only voter|add b; evensong data voters add c]"},
		{"a", "a", "b", "a is the only voter|connect 2 more daemons|if the data was recovered|one by one"},
		{"ab", "ab", "", "a and b are the only voters|either|connect 1 more daemon,"},
		{"ab", "abc", "", "a and b are the only voters|add c]"},
	} {
		s := &Status{}
		for _, name := range row.voters {
			s.Data.Voters = append(s.Data.Voters, DataVoter{Name: string(name)})
		}
		for _, name := range row.members {
			s.Members = append(s.Members, Member{Name: string(name)})
		}
		for _, name := range row.missing {
			s.Missing = append(s.Missing, Member{Name: string(name)})
		}
		if early := judgeVoters(advice.Operator, s); early != nil {
			t.Errorf("%+v: a daemon that cannot know the voters says %v", row, early)
		}
		s.Data.Commits = true
		found := judgeVoters(advice.Operator, s)
		for part := range strings.SplitSeq(row.want, "|") {
			if !strings.Contains(fmt.Sprint(found), part) || (found == nil) != (row.want == "") ||
				found != nil && found[0].Level.Fails() {
				t.Errorf("%+v: got %v", row, found)
			}
		}
	}
}

// A voter that runs needs neither a start nor a replacement.
func TestVoterThatRunsApart(t *testing.T) {
	s := &Status{Members: []Member{{Name: "a"}, {Name: "b"}},
		Missing: []Member{{Name: "c", Running: true}}}
	s.Data = DataState{Commits: true, Voters: []DataVoter{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
	got := judgeVoters(advice.Operator, s)
	if len(got) != 1 || got[0].Text != "voters that run, but are not connected: c. Connected voters: 2 of 3" {
		t.Errorf("got %+v", got)
	}
}

// No recovery is offered while a missing voter runs. Other daemons do not matter.
func TestNoRecoveryBesideRunningVoter(t *testing.T) {
	for running, refuses := range map[string]bool{"b": true, "c": false} {
		s := &Status{Missing: []Member{{Name: running, Running: true}}}
		s.Data.Voters = []DataVoter{{Name: "a"}, {Name: "b"}}
		if err := s.CheckApart(); (err != nil) != refuses {
			t.Errorf("%s runs: %v", running, err)
		}
	}
}

func TestJudgeList(t *testing.T) {
	for listed, want := range map[string]string{
		"":                "",
		"a b c d e":       "follow the list: evensong data voters add d; evensong data voters add e",
		"b c d":           "follow the list: evensong data voters add d; evensong data voters remove a",
		"a":               "follow the list: evensong data voters remove b; evensong data voters remove c",
		"a b c d e f g h": "name them in DataVoters, or Config.Voters in Go",
	} {
		s := &Status{}
		s.Data.Voters = []DataVoter{{Name: "a"}, {Name: "b"}, {Name: "c"}}
		s.Data.ListedVoters = strings.Fields(listed)
		s.Data.Commits = true
		s.Members = []Member{{Name: "a"}, {Name: "b"}, {Name: "c"}}
		got := s.DataFindings(advice.Operator)
		isRight := got == nil
		if want != "" {
			isRight = len(got) == 1 && !got[0].Level.Fails() && strings.HasSuffix(got[0].Next, want)
		}
		if !isRight {
			t.Errorf("%q: got %+v", listed, got)
		}
	}
}

func TestVoterFromTemplate(t *testing.T) {
	s := Status{Data: DataState{Voters: []DataVoter{{Name: "[a"}, {Name: "b]"}}}}
	found := judgeData(advice.Operator, &s)
	if len(found) != 2 || !strings.Contains(found[1].Text, `"[a"`) {
		t.Errorf("the findings are %+v", found)
	}
}

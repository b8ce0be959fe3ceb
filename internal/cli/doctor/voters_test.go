// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/admin"
)

func TestJudgeVoters(t *testing.T) {
	for _, row := range []struct{ voters, members, missing, want string }{
		{"a", "a", "", ""},
		{"abc", "abcd", "e", ""},
		{"abc", "cde", "", "gone: a, b. Connected voters: 1 of 3|remove a; evensong data voters remove b; " +
			"evensong data voters add d; evensong data voters add e"},
		{"abc", "ab", "c", "gone: c.|start|remove c; connect 1 more daemon,|if the data was recovered|one by one"},
		{"a", "abcd", "", "a is the only voter|add b; evensong data voters add c false"},
		{"a", "a", "b", "a is the only voter|connect 2 more daemons|if the data was recovered|one by one"},
		{"ab", "ab", "", "a and b are the only voters|either|connect 1 more daemon,"},
		{"ab", "abc", "", "a and b are the only voters|add c false"},
	} {
		s := &admin.Status{}
		for _, name := range row.voters {
			s.Data.Voters = append(s.Data.Voters, admin.DataVoter{Name: string(name)})
		}
		for _, name := range row.members {
			s.Members = append(s.Members, admin.Member{Name: string(name)})
		}
		for _, name := range row.missing {
			s.Missing = append(s.Missing, admin.Member{Name: string(name)})
		}
		if early := judgeVoters(s); early != nil {
			t.Errorf("%+v: a daemon that cannot know the voters says %v", row, early)
		}
		s.Data.Commits = true
		found := judgeVoters(s)
		for part := range strings.SplitSeq(row.want, "|") {
			if !strings.Contains(fmt.Sprint(found), part) || (found == nil) != (row.want == "") {
				t.Errorf("%+v: got %v", row, found)
			}
		}
	}
}

func TestJudgeURLs(t *testing.T) {
	daemons := []Daemon{{Name: "silent"}}
	for i, url := range []string{"http://x:2379", "", "http://y:2379", "", "http://x:2379"} {
		s := &admin.Status{Host: admin.HostState{EtcdURL: url}}
		daemons = append(daemons, Daemon{Name: fmt.Sprint("d", i), status: s})
	}
	found := judgeURLs(daemons)
	if len(found) != 1 || found[0].Daemon != "d0, d4" || !strings.Contains(found[0].Text, "http://x:2379") {
		t.Errorf("%+v", found)
	}
}

// A voter that runs needs neither a start nor a replacement.
func TestVoterThatRunsApart(t *testing.T) {
	s := &admin.Status{Members: []admin.Member{{Name: "a"}, {Name: "b"}},
		Missing: []admin.Member{{Name: "c", Running: true}}}
	s.Data = admin.DataState{Commits: true, Voters: []admin.DataVoter{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
	got := judgeVoters(s)
	if len(got) != 1 || got[0].Text != "voters that run, but are not connected: c. Connected voters: 2 of 3" {
		t.Errorf("got %+v", got)
	}
}

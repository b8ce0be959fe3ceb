// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"strings"

	"evensong/internal/admin"
	"evensong/internal/cli/amount"
)

// oneByOne is the advice for daemons that are away. A majority of old voters could go on with the old data. It
// names no command, because updates work and the operator must not recover.
const oneByOne = "if the data was recovered earlier, start the old voters one by one. "

// judgeVoters reports the voters that are gone, two voters, and a single voter among several daemons. Only a daemon at
// which updates commit knows the present voters. For other daemons, judgeData says why updates wait.
func judgeVoters(s *admin.Status) []Finding {
	voters := s.Data.Voters
	if !s.Data.Commits {
		return nil
	}
	var gone, apart, spare []string
	for _, v := range voters {
		if s.IsRunningApart(v.Name) {
			apart = append(apart, v.Name)
		} else if !slices.ContainsFunc(s.Members, func(m admin.Member) bool { return m.Name == v.Name }) {
			gone = append(gone, v.Name)
		}
	}
	for _, m := range s.Members {
		if !slices.ContainsFunc(voters, func(v admin.DataVoter) bool { return v.Name == m.Name }) {
			spare = append(spare, m.Name)
		}
	}
	var out []Finding
	connected := len(voters) - len(gone) - len(apart)
	if len(apart) > 0 {
		text := fmt.Sprintf("voters that run, but are not connected: %s. Connected voters: %d of %d",
			strings.Join(apart, ", "), connected, len(voters))
		next := "repair the cause, and they return by themselves: evensong explain"
		out = append(out, Finding{Text: text, Next: next})
	}
	if len(gone) > 0 {
		text := fmt.Sprintf("voters that are gone: %s. Connected voters: %d of %d",
			strings.Join(gone, ", "), connected, len(voters))
		next := "start each of them that can return; " + oneByOne + "Replace the others: " +
			voterCommands("remove", gone) + "; " + addVoters(spare, len(gone))
		return append(out, Finding{Text: text, Next: next})
	}
	if len(voters) == 1 && len(s.Members)+len(s.Missing) > 1 {
		text := voters[0].Name + " is the only voter among several daemons, so updates wait when it stops"
		next := "use three voters: "
		if len(s.Missing) > 0 {
			next = oneByOne + "Use three voters: "
		}
		out = append(out, Finding{Text: text, Next: next + addVoters(spare, 2)})
	}
	if len(voters) == 2 {
		text := voters[0].Name + " and " + voters[1].Name + " are the only voters, so updates wait when either stops"
		out = append(out, Finding{Text: text, Next: "use three voters: " + addVoters(spare, 1)})
	}
	return out
}

// addVoters says how to get n more voters. spare are the connected daemons without a vote.
func addVoters(spare []string, n int) string {
	if len(spare) < n {
		return "connect " + amount.Of(n-len(spare), "more daemon") +
			", and run for each new voter: evensong data voters add DAEMON"
	}
	return voterCommands("add", spare[:n])
}

func voterCommands(verb string, names []string) string {
	var commands []string
	for _, name := range names {
		commands = append(commands, "evensong data voters "+verb+" "+name)
	}
	return strings.Join(commands, "; ")
}

// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// DemoAction is an action of a visitor in a demo. Its text is the time in milliseconds, a word, and the letters of
// hosts if the word needs some: "1200cut.de".
type DemoAction struct {
	At    time.Duration
	Do    string
	Hosts []int
}

// maxActions bounds the actions of a link.
const maxActions = 500

// demoWords are the actions, with the least and greatest number of hosts for each.
var demoWords = map[string][2]int{
	"say":    {1, 5}, // programs send a message
	"kill":   {1, 5}, // hosts crash
	"start":  {1, 5}, // they start again
	"pause":  {1, 5}, // daemons stop for a while
	"resume": {1, 5}, // and continue
	"lose":   {1, 4}, // the next message does not reach these hosts
	"cut":    {1, 4}, // these hosts reach only each other, and the rest likewise
	"heal":   {0, 0}, // all reach all
	"talk":   {0, 0}, // programs send messages on their own
	"hush":   {0, 0}, // or stop
	"data":   {0, 0}, // all daemons vote on replicated data; only as the first action, at time 0
	"lock":   {1, 5}, // programs ask for the lock; this needs data
	"unlock": {1, 5}, // they release it, or stop waiting
}

// hasData reports whether the daemons of a history keep replicated data.
func hasData(list []DemoAction) bool { return len(list) > 0 && list[0].Do == "data" }

func (a DemoAction) String() string {
	text := strconv.FormatInt(a.At.Milliseconds(), 10) + a.Do
	if len(a.Hosts) > 0 {
		text += "."
	}
	for _, i := range a.Hosts {
		text += DemoHosts[i].Daemon
	}
	return text
}

// ParseActions reads a list of actions with commas between them. It may be empty.
func ParseActions(text string) ([]DemoAction, error) {
	if text == "" {
		return nil, nil
	}
	if strings.Count(text, ",") >= maxActions {
		return nil, fmt.Errorf("more than %d actions", maxActions)
	}
	var list []DemoAction
	for part := range strings.SplitSeq(text, ",") {
		a, err := parseAction(part)
		if err != nil {
			return nil, err
		}
		list = append(list, a)
	}
	return list, checkActions(list)
}

// ActionsText returns a list in the format of ParseActions.
func ActionsText(list []DemoAction) string {
	parts := make([]string, len(list))
	for i, a := range list {
		parts[i] = a.String()
	}
	return strings.Join(parts, ",")
}

func parseAction(text string) (a DemoAction, err error) {
	word := strings.TrimLeft(text, "0123456789")
	ms, err := strconv.ParseInt(text[:len(text)-len(word)], 10, 32)
	if err != nil {
		return a, fmt.Errorf("action %.40q: begin with a time in milliseconds", text)
	}
	word, hosts, _ := strings.Cut(word, ".")
	counts, ok := demoWords[word]
	if !ok {
		return a, fmt.Errorf("action %.40q: unknown word", text)
	}
	a = DemoAction{At: time.Duration(ms) * time.Millisecond, Do: word}
	for _, letter := range hosts {
		i := slices.IndexFunc(DemoHosts, func(h struct{ Daemon, User string }) bool { return h.Daemon == string(letter) })
		if i < 0 || slices.Contains(a.Hosts, i) {
			return a, fmt.Errorf("action %.40q: name each host once, by its letter", text)
		}
		a.Hosts = append(a.Hosts, i)
	}
	slices.Sort(a.Hosts)
	if len(a.Hosts) < counts[0] || len(a.Hosts) > counts[1] {
		return a, fmt.Errorf("action %.40q: %s takes %d to %d hosts", text, word, counts[0], counts[1])
	}
	return a, nil
}

// checkActions reports whether a demo can perform the actions in their order.
func checkActions(list []DemoAction) error {
	if len(list) > maxActions {
		return fmt.Errorf("more than %d actions", maxActions)
	}
	if len(list) > 0 && list[len(list)-1].At > MaxDemo {
		return fmt.Errorf("action %v: a history ends after %v", list[len(list)-1], MaxDemo)
	}
	if !slices.IsSortedFunc(list, func(a, b DemoAction) int { return int(a.At - b.At) }) {
		return fmt.Errorf("the actions are not in order of time")
	}
	for i, a := range list {
		if a.Do == "data" && (i > 0 || a.At > 0) || (a.Do == "lock" || a.Do == "unlock") && !hasData(list) {
			return fmt.Errorf("action %v: a history with a lock begins with 0data", a)
		}
	}
	return nil
}

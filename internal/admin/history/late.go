// SPDX-License-Identifier: Apache-2.0

package history

import "slices"

// LateText follows the name of a daemon that stays out because it is late.
const LateText = "answers late, and stays out so that it does not delay the others"

// LateAdvice says what an operator can do about a late daemon.
func LateAdvice(name string) string {
	return "check whether other traffic fills the link of " + name + ", or whether its log names busy goroutines. " +
		"It returns when the delay ends. A lasting round trip above 300 ms needs TokenTimeout"
}

// late finds out whether a daemon that has left, or this one, stays out because it answers late.
func (j *inquiry) late(peer string) *Finding {
	isLate := func(e *Event) bool { return e.Kind == Late && !e.Over }
	for _, e := range j.find(j.me, j.change.Time.Add(-near), j.returned(peer), isLate) {
		if len(e.Daemons) == 0 {
			return lateFinding(j.me, e)
		}
		if slices.Contains(e.Daemons, peer) {
			return lateFinding(peer, e)
		}
	}
	return nil
}

func lateFinding(name string, evidence ...Record) *Finding {
	text := name + " answered late, and stayed out so that it did not delay the others"
	return &Finding{Kind: CauseLate, Daemons: []string{name}, Evidence: evidence, Text: text}
}

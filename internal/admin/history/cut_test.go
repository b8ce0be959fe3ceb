// SPDX-License-Identifier: Apache-2.0

package history

import (
	"strings"
	"testing"

	"evensong/internal/proto/membership"
)

// A daemon outside the ring does not answer. If it is known to run, the advice is not to start it.
func TestRunningDaemonThatDoesNotAnswer(t *testing.T) {
	c := []string{"c"}
	for want, e := range map[string]Event{
		"do not pass from c to b; the daemons were": {Kind: Cut, Daemons: c, Text: "packets do not pass from c to b"},
		"c loses packets on most of its links":      {Kind: Lossy, Daemons: c},
		"c was running, but":                        {Kind: Cut, Over: true},
	} {
		hs := histories([]told{without("a", 1000, "3.a", membership.ReasonUnreachable, "c"), {"a", 1700, e}}, "c")
		got := Causes(hs, "a", &hs[0].Events[2])
		if len(got) != 1 || !strings.Contains(got[0].Text, want) || strings.Contains(got[0].Advice, "start") {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

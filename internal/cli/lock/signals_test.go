// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// Each signal reaches the command once: directly as a signal to the group, or forwarded.
func TestWitness(t *testing.T) {
	const term, interrupt = syscall.SIGTERM, syscall.SIGINT
	group := groupSignal(term)
	for events, want := range map[string][]os.Signal{ // o: own, r: relayed, i: relayed SIGINT, dot: 60 ms
		"r":    {term},
		"rr":   {term, term},
		"or":   {group},
		"r.o":  {group},
		"o..r": {group},
		"r..o": {term, group, term},
		"oorr": {group, group},
		"orr":  {group, term},
		"o":    {group, term},
		"oir":  {group, interrupt},
	} {
		synctest.Test(t, func(t *testing.T) {
			own, relayed, out := make(chan os.Signal), make(chan os.Signal), make(chan os.Signal, signalQueue)
			go witness(t.Context(), own, relayed, out)
			for _, e := range events {
				switch e {
				case 'o':
					own <- term
				case 'r':
					relayed <- term
				case 'i':
					relayed <- interrupt
				default:
					time.Sleep(60 * time.Millisecond)
				}
			}
			time.Sleep(time.Minute)
			var got []os.Signal
			for len(out) > 0 {
				got = append(got, <-out)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %#v, want %#v", events, got, want)
			}
		})
	}
}

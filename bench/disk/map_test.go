// SPDX-License-Identifier: Apache-2.0

//go:build bars

package disk

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestMap measures the memory of the example diskmap. The state is the sum of its keys and values.
func TestMap(t *testing.T) {
	const state, entryBytes = 250 * mib, 1024
	const perChange = 32
	const changes = state / entryBytes / perChange
	c := newCluster(t, "diskmap", "MAP")
	// write sets the keys of some changes, at the first members.
	write := func(members, n int, letter string) error {
		value := strings.Repeat(letter, entryBytes-8)
		return share(8, n, func(i int) error {
			change := map[string]string{}
			for k := range perChange {
				change[fmt.Sprintf("%08d", i*perChange+k)] = value
			}
			return c.call(i%members, "POST /keys", change, nil)
		})
	}
	startAndWait := func(phase string) {
		c.start()
		c.awaitReady("POST /keys", map[string]string{})
		c.checkPeaks(fmt.Sprintf("%s, with %d transfers so far", phase, c.transfers()), 5*state)
	}
	startAndWait("empty")
	must(t, write(3, changes, "a"))
	c.checkPeaks("filled", 5*state)
	c.kill(0, 1, 2)
	startAndWait("restarted")
	c.kill(1)
	must(t, os.RemoveAll(c.path("map-b")))
	startAndWait("a wiped member has caught up")

	// The member returns with a whole old state, and replaces it while the writes continue.
	c.kill(2)
	must(t, write(2, changes/3, "c"))
	ended := make(chan error, 1)
	go func() { ended <- write(2, changes, "d") }()
	startAndWait("an old store has caught up")
	must(t, <-ended)
	c.checkPeaks("overwritten meanwhile", 5*state)
	if c.transfers() != 2 {
		t.Error("want two transfers")
	}
	for i := range names { // the result counts the keys that existed
		var existed int
		must(t, c.call(i, "POST /keys", map[string]any{fmt.Sprintf("%08d", changes*perChange-1-i): nil}, &existed))
		if existed != 1 {
			t.Errorf("%s lacks a key", names[i])
		}
	}
}

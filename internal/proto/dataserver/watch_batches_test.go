// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
)

// A second reading at the same cursor can end earlier than the first one. A later watcher must not skip the rest.
func TestShorterBatchIsNotExtended(t *testing.T) {
	testlong.Test(t, "large data")
	const keys = 300
	s := newListener(t)
	for i := range keys {
		s.put(fmt.Sprint("a", i))
		s.put(strings.Fields("z1 z2 z3 z4 z5 z6 z7 z8 z9")...)
	}
	var watchers []*listener
	var events []int
	readAll := func() {
		for i, w := range watchers {
			for c := w.next(); c != nil; c = w.next() {
				for _, n := range c.Notices {
					for _, b := range n.Batches {
						events[i] += len(b.Events)
					}
				}
			}
		}
	}
	addWatcher := func() {
		w := &listener{porter: s.porter, id: uint64(1 + len(watchers))}
		w.ask(WatchRequest{Do: WatchCreate, Start: 2, Watch: watchOf("a", "b")})
		watchers = append(watchers, w)
		events = append(events, 0)
		readAll()
	}
	addWatcher()
	for i := range 20 { // with long keys, the history seems cheaper to read in the order of time
		var long []string
		for k := range 30 {
			long = append(long, fmt.Sprint("y", i, "/", k, strings.Repeat("x", 1000)))
		}
		s.put(long...)
	}
	addWatcher()
	s.put("again")
	addWatcher()
	for i, n := range events {
		if n != keys+1 {
			t.Errorf("watcher %d has %d of %d events", i, n, keys+1)
		}
	}
}

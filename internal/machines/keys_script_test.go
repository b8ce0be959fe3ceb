// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"testing"
	"testing/synctest"

	"evensong/internal/proto/update"
)

// A slowFeed lets each read wait until the test has reached its position.
type slowFeed struct {
	Feed
	key, all chan struct{} // close at the positions 150 and 200
}

func (f slowFeed) Position(string, uint64) (uint64, bool) { return 50, f.key == nil }

func (f slowFeed) AwaitLatest(_ context.Context, hint string) error {
	if hint == "" {
		<-f.all
	}
	<-f.key
	return nil
}

// A keyed read waits for position 150, while the log has an entry with other hints at 200. If update.NamingKey changes
// meanwhile, these hints may belong to another version, so the read must wait for that entry too.
func TestKeyedReadRechecksNaming(t *testing.T) {
	for name, row := range map[string]struct {
		entry     logEntry
		endsEarly bool
	}{
		"an operation":    {logEntry{at: 150}, true},
		"another version": {logEntry{at: 150, key: update.NamingKey, value: []byte("2")}, false},
		"written again":   {logEntry{at: 150, key: update.NamingKey, value: []byte("1")}, false},
		"deleted":         {logEntry{at: 150, key: update.NamingKey, deleted: true}, false},
		"a new copy":      {logEntry{start: true}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			feed := slowFeed{key: make(chan struct{}), all: make(chan struct{})}
			f := &logCopy{object: feed, queue: newQueue(), programs: &programs{supported: 1}}
			f.noteNaming(&logEntry{at: 70, key: update.NamingKey, value: []byte("1")})
			ended := make(chan error, 1)
			go func() { ended <- f.awaitKey(t.Context(), "k") }()
			synctest.Wait()
			f.noteNaming(&row.entry)
			close(feed.key)
			synctest.Wait()
			switch endsEarly := len(ended) > 0; {
			case endsEarly && !row.endsEarly:
				t.Errorf("STALE: %s: the read relies on its key", name)
			case !endsEarly && row.endsEarly:
				t.Errorf("DELAY: %s: the read waits for another key", name)
			}
			close(feed.all)
			err := <-ended
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// A new copy of the log can stand for a snapshot, whose operations are older than all its entries. So a lease read
// waits for it, although the position of the read's slots is below these entries.
func TestReadAwaitsNewCopy(t *testing.T) {
	for _, entries := range [][]uint64{nil, {90}} {
		synctest.Test(t, func(t *testing.T) {
			f := &logCopy{object: slowFeed{}, queue: newQueue()}
			f.queue.Begin()
			for _, at := range entries {
				f.queue.Set(nil, []byte("operation"), at, false)
			}
			f.queue.show(&f.progress)
			ended := make(chan error, 1)
			go func() { ended <- f.awaitHint(t.Context(), "key") }()
			synctest.Wait()
			if len(ended) > 0 {
				t.Errorf("STALE: entries at %v: the read ends before the copy has applied them", entries)
			}
			f.progress.advance(1)
			err := <-ended
			if err != nil {
				t.Error(err)
			}
		})
	}
}

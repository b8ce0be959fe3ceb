// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"testing"
	"time"

	"evensong/internal/shared/shm"
)

// A program asks its daemon in each case in which the page does not show that its copy is new enough.
func TestIsLatest(t *testing.T) {
	const ahead, data, position = time.Hour, 7, 100 // of the daemon's clock, and of the copy
	for _, c := range []struct {
		name string
		left time.Duration // of the lease
		page shm.Values
		old  bool // the copy does not follow
		want bool
	}{
		{"as new", time.Minute, shm.Values{Epoch: data, Position: position}, false, true},
		{"newer", time.Minute, shm.Values{Epoch: data, Position: position - 1}, false, true},
		{"older", time.Minute, shm.Values{Epoch: data, Position: position + 1}, false, false},
		{"an update is under way", time.Minute, shm.Values{Epoch: data, Position: 1<<64 - 1}, false, false},
		{"other data", time.Minute, shm.Values{Epoch: data + 1, Position: 1}, false, false},
		{"not whole", time.Minute, shm.Values{Epoch: data, Position: position}, true, false},
		{"the lease has ended, and the daemon is paused", -time.Nanosecond, shm.Values{Epoch: data, Position: position}, false, false},
		{"no lease", -clock() - ahead, shm.Values{}, false, false},
	} {
		w := shm.NewWriter(make([]byte, shm.Size))
		n := &nearby{page: w.Reader()}
		n.glance.Store(&glance{until: -1})
		n.counts.Store(shm.CountsTicks())
		n.epoch.Store(data)
		n.shown.Store(position)
		n.ahead.Store(unknownClock)
		s, o := &Space{}, &object{}
		s.nearby.Store(n)
		o.follows.Store(true)
		w.Show(shm.Values{Until: clock() + ahead + time.Minute, Epoch: data, Position: position})
		if s.isLatest(o) {
			t.Errorf("%s: the program does not know the daemon's clock", c.name)
		}
		n.ahead.Store(int64(ahead))
		if !s.isLatest(o) {
			t.Errorf("%s: not before either", c.name)
		}
		o.follows.Store(!c.old)
		c.page.Until = clock() + ahead + c.left
		w.Show(c.page)
		if got := s.isLatest(o); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"
	"time"
)

// TestTrouble: a network that is down gives two lines, however long, and one that comes and goes gives few.
func TestTrouble(t *testing.T) {
	type step struct {
		every, within time.Duration
		works         bool
	}
	run := func(steps ...step) (begins, ends int) {
		var x trouble
		var now time.Duration
		var count, works uint64
		for _, s := range steps {
			for end := now + s.within; now < end; now += 100 * time.Millisecond {
				if s.every > 0 && now%s.every == 0 {
					count++
				}
				if s.works {
					works++
				}
				b, e := x.look(now, count, works)
				if b {
					begins++
				}
				if e {
					ends++
				}
			}
		}
		if begins-ends != 0 && begins-ends != 1 {
			t.Errorf("%d begin, %d end", begins, ends)
		}
		return begins, ends
	}
	const day = 24 * time.Hour
	for _, r := range []struct {
		name         string
		steps        []step
		begins, ends int
	}{
		{"away for a day", []step{{0, time.Minute, true}, {200 * time.Millisecond, day, false}, {0, time.Minute, true}}, 1, 1},
		{"away, and nothing is sent", []step{{time.Minute, time.Hour, false}}, 1, 0},
		{"one of several networks is away", []step{{time.Second, day, true}, {0, time.Minute, true}}, 1, 1},
		{"twice, a day apart", []step{{time.Second, time.Hour, false}, {0, day, true}, {time.Second, time.Hour, false}, {0, day, true}}, 2, 2},
	} {
		if b, e := run(r.steps...); b != r.begins || e != r.ends {
			t.Errorf("%s: %d lines for the beginning and %d for the end, want %d and %d", r.name, b, e, r.begins, r.ends)
		}
	}
	for _, every := range []time.Duration{15 * time.Second, time.Minute, 10 * time.Minute} {
		if b, _ := run(step{every, day, true}); b > 150 {
			t.Errorf("every %v for a day: %d times", every, b)
		}
	}
}

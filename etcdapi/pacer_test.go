// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPacer(t *testing.T) {
	for _, c := range []struct {
		name    string
		streams int
		queue   time.Duration // how long the scheduler has a long queue
		want    time.Duration
	}{
		{"few streams never wait", streamBurst - 1, time.Hour, 0},
		{"a burst on an idle machine does not wait", 10 * streamBurst, 0, 0},
		{"a burst waits for the queue", streamBurst, 5 * napTime, 5 * napTime},
		{"a queue that lasts does not stop the streams", 3 * streamBurst, time.Hour, 3 * mostNaps * napTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			p := pacer{runnable: func() uint64 {
				if time.Since(start) < c.queue {
					return fewRunnable + 1
				}
				return 0
			}}
			for range c.streams {
				p.pass(1)
			}
			got := time.Since(start)
			if got != c.want {
				t.Errorf("%s: waited %v, want %v", c.name, got, c.want)
			}
		})
	}
}

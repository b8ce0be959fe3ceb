// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// TestProcessor: a flood of datagrams takes as long as cores, throttles and pauses allow. The excess is dropped.
func TestProcessor(t *testing.T) {
	const (
		daemons, flood = 4, 1000
		work           = flood * (datagramCost + kibCost) // of each daemon
		ms             = time.Millisecond
	)
	for _, x := range []struct {
		name          string
		cores, socket int
		quota, pause  time.Duration
		want          time.Duration
		dropped       int
	}{
		{name: "a core each", cores: daemons, socket: flood << 10, want: work},
		{name: "one core", cores: 1, socket: flood << 10, want: daemons * work},
		{name: "small socket", cores: 1, socket: flood / 2 << 10, want: daemons * work / 2, dropped: daemons * flood / 2},
		{name: "paused", cores: 1, socket: flood << 10, pause: 30 * ms, want: 30*ms + daemons*work},
		{name: "throttled", cores: daemons, socket: flood << 10, quota: 5 * ms, want: 2*quotaPeriod + work - 10*ms},
	} {
		w, cpu := newWorld(1), &processor{idle: x.cores}
		w.ring, w.net = ringDefaults(time.Minute), newNetwork(daemons, Quality{})
		for _, name := range []string{"a", "b", "c", "d"} {
			h := w.addHost(name, false)
			h.cpu, h.socket = cpu, x.socket
		}
		w.net.dropIf = func(int, int, packet.Kind, []byte) bool { return true }
		begin := w.now
		for _, h := range w.hosts {
			h.start()
			if x.quota > 0 {
				h.throttle = throttle{period: quotaPeriod, quota: x.quota, end: begin + quotaPeriod}
			}
			if x.pause > 0 {
				w.pauseFor(h, x.pause)
			}
			for range flood {
				h.arrive(&datagram{buf: make([]byte, 1<<10), refs: 1})
			}
		}
		for _, h := range w.hosts {
			for len(h.waiting) > 0 && w.now < time.Second {
				w.runUntil(w.now + ms/10)
			}
		}
		if took := w.now - begin; (took-x.want).Abs() > ms || w.stats.Steps[overflowed] != x.dropped || w.failure != nil {
			t.Errorf("%s: %v and %d dropped, want %v and %d: %v", x.name, took, w.stats.Steps[overflowed], x.want, x.dropped, w.failure)
		}
	}
}

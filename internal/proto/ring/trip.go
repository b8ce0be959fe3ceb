// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

	"evensong/internal/proto/rtt"
)

// trip measures how long a forwarded token takes to give a sign: data of a later visit, or its return. The wait before
// a retransmission follows from that, and doubles with every retransmission until the next measurement. It is at most
// Machine.Retransmit.
//
// Deviation: the papers have one fixed time, longer than the hold of an idle token. Of four daemons that lose one
// datagram of twenty, every fifth rotation would wait for it, ten times as long as a rotation takes. Under load, no
// member holds the token, so a sign comes soon.
type trip struct {
	soon     bool          // no member will hold the forwarded token
	sentAt   time.Duration // start of the measured trip; zero: not measured
	estimate rtt.Estimator
	least    time.Duration // the wait that the distance needs, because the only sign may be the token's return
	vain     uint          // retransmissions since the last measured trip
}

// shortestWait is the part of Config.TokenRetransmit that the shortest wait takes: 0.8 ms by default. Timers of a busy
// machine are not more exact.
const shortestWait = 32

// start notes that the token left, and returns how long to wait for a sign. soon says that no member will hold it.
func (p *trip) start(now, longest time.Duration, soon bool) time.Duration {
	p.soon, p.sentAt = soon, 0
	if soon {
		p.sentAt = now
	}
	return p.wait(longest)
}

func (p *trip) wait(longest time.Duration) time.Duration {
	if !p.soon || !p.estimate.Known() {
		return longest
	}
	return min(max(p.estimate.Timeout(), p.least, longest/shortestWait)<<p.vain, longest)
}

// again notes a retransmission, and returns how long to wait then. A sign may answer either copy, so this trip is not
// measured.
func (p *trip) again(longest time.Duration) time.Duration {
	p.sentAt = 0
	p.vain = min(p.vain+1, 5) // 2 to this power is shortestWait
	return p.wait(longest)
}

// end notes a sign of the token.
func (p *trip) end(now time.Duration) {
	if p.sentAt == 0 {
		return
	}
	p.estimate.Add(now, now-p.sentAt)
	p.sentAt, p.vain = 0, 0
}

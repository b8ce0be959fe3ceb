// SPDX-License-Identifier: Apache-2.0

package congestion

import "time"

// A Bottleneck limits the throughput of a member whose messages wait. The token carries these values.
type Bottleneck uint8

// These are the bottlenecks.
const (
	None     Bottleneck = iota
	Link                // packets wait for a link, or overflow its queue
	CPU                 // the token waits for busy members
	Setting             // an operator's window is full, although links and hosts have room
	Distance            // the largest automatic window is full, although links and hosts have room
)

// String returns the name in the status and the metrics. It is empty for None, and for values of later releases.
func (b Bottleneck) String() string { return bottleneckNames[b] }

var bottleneckNames = map[Bottleneck]string{Link: "link", CPU: "cpu", Setting: "setting", Distance: "distance"}

// means has the smoothed parts of a rotation.
type means struct{ queue, inHosts time.Duration }

func (m *means) add(d *delay) {
	const samples = 16
	m.queue += (d.queue() - m.queue) / samples
	m.inHosts += (d.excess() - d.queue() - m.inHosts) / samples
}

// Bottleneck returns why messages wait. isFixed says that an operator's windows replace Window.
func (c *Controller) Bottleneck(isFixed bool) Bottleneck {
	m, base := &c.means, c.delay.base
	excess := m.queue + m.inHosts
	isOverflowing := c.loss.targetCut > 0 && m.queue > noQueue
	switch {
	case isFixed && excess < max(base, noQueue) && c.loss.targetCut == 0:
		return Setting
	case m.inHosts > m.queue && !isOverflowing && (excess > base || c.reason == Hosts):
		return CPU
	case !isFixed && c.isStarting && !c.isCapped:
		return None // the window still doubles
	case isFixed, excess > base, !c.isCapped, c.isSmall && c.IsCongested():
		return Link
	case c.isSmall:
		return None
	}
	return Distance
}

// reportTime is how long a ring must have a bottleneck before operators see it. It outlasts a single long message.
const reportTime = 2 * time.Second

// A Report steadies the bottleneck for operators. The zero Report has none.
type Report struct {
	cause     Bottleneck
	lead      time.Duration // by how long cause has outlasted the other causes, up to reportTime
	since, at time.Duration // the last times without a bottleneck, and of any call of Note
}

// Note takes the present bottleneck.
func (r *Report) Note(now time.Duration, b Bottleneck) {
	if b == r.cause {
		r.lead = min(r.lead+now-r.at, reportTime)
	} else {
		r.lead -= now - r.at
	}
	if r.lead < 0 || r.cause == None {
		r.cause, r.lead = b, 0
	}
	if r.cause == None || r.at == 0 {
		r.since = now
	}
	r.at = now
}

// Cause returns the bottleneck that has prevailed lately.
func (r *Report) Cause() Bottleneck {
	if r.at-r.since < reportTime || r.lead < reportTime/4 {
		return None
	}
	return r.cause
}

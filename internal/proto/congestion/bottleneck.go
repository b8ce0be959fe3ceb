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
	case isFixed || excess > base || !c.isCapped:
		return Link
	}
	return Distance
}

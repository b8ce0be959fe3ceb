// SPDX-License-Identifier: Apache-2.0

package evensongtest

import "time"

// SetBandwidth limits how fast a daemon's machine sends to all other machines together. Packets wait for up to 100 ms,
// and further ones are lost. Zero, or more than 8 Gbit/s, means no limit. The connections of programs have no limit.
//
// SetBandwidth returns at once.
func (c *Cluster) SetBandwidth(daemon string, bitsPerSecond int) {
	c.t.Helper()
	d := c.find("set bandwidth", daemon)
	if bitsPerSecond < 0 {
		c.t.Fatalf("set bandwidth: %d is negative; use zero for no limit", bitsPerSecond)
	}
	c.net.Lock()
	defer c.net.Unlock()
	d.Out.Queue, d.Out.ByteTime = 100*time.Millisecond, 0
	if bitsPerSecond > 0 {
		d.Out.ByteTime = 8 * time.Second / time.Duration(bitsPerSecond)
	}
}

// SPDX-License-Identifier: Apache-2.0

package host

import (
	"net"
	"time"
)

// Limits of the time after which a client counts as lost because its host is silent.
const (
	DefaultClientTimeout = 2 * time.Minute
	LeastClientTimeout   = 5 * time.Second // the system only supports whole seconds
)

// patience has the settings to notice a vanished peer within the client timeout.
type patience struct {
	net.KeepAliveConfig // for connections without bytes under way
	// sweep is the time without an acknowledgment after which a connection with bytes under way is lost. The host
	// checks it once in each Interval.
	sweep time.Duration
}

// keepalive divides a client timeout: half of it without traffic, then a probe in each eighth.
func keepalive(timeout time.Duration) patience {
	idle := (timeout / 2).Truncate(time.Second)
	interval := max((timeout / 8).Truncate(time.Second), time.Second)
	return patience{net.KeepAliveConfig{Enable: true, Idle: idle, Interval: interval, Count: int((timeout-idle)/interval) - 1}, timeout - interval}
}

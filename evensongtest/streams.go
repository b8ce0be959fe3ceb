// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"

	"evensong/internal/sim/network"
	"evensong/replicated"
)

// Streams returns the [replicated.Streams] for a program on the machine of a daemon. It listens at an address such as
// "a:4900". After Close, you can call Streams with the same port again, as a restarted program does.
//
// Its connections behave like TCP. They have the delay of [Config.Delay] and [Cluster.SetDelay], and their bytes wait
// while a partition or a [Cluster.Stall] lasts. Retransmissions back off, so bytes can wait up to two minutes longer
// than a long partition. The connections belong to the program, so they survive [Cluster.Crash] and
// [Cluster.Pause].
//
// Any goroutine may call Streams. If the daemon is unknown or the port is in use, it marks the test as failed, and
// returns Streams whose calls fail.
func (c *Cluster) Streams(daemon string, port int) replicated.Streams {
	c.t.Helper()
	l, err := c.listen(daemon, port)
	if err == nil {
		return l
	}
	address := net.JoinHostPort(daemon, strconv.Itoa(port))
	c.t.Errorf("streams at %s: %v", address, err)
	return refusedStreams{network.Addr{Kind: "tcp", Text: address}, err}
}

func (c *Cluster) listen(daemon string, number int) (*network.Listener, error) {
	d := c.named(daemon)
	switch {
	case d == nil:
		return nil, fmt.Errorf("the cluster has no daemon %q", daemon)
	case number < 1 || number > math.MaxUint16:
		return nil, fmt.Errorf("use a port from 1 to %d", math.MaxUint16)
	case number == port:
		return nil, errors.New("the daemon has this port; use another one")
	}
	c.net.Lock()
	defer c.net.Unlock()
	l, err := d.Listen(uint16(number))
	if err != nil {
		return nil, errors.New("the port is in use; close its Streams first, or use another port")
	}
	return l, nil
}

// refusedStreams are [replicated.Streams] whose calls fail.
type refusedStreams struct {
	addr network.Addr
	why  error
}

func (s refusedStreams) Addr() net.Addr                                 { return s.addr }
func (s refusedStreams) Accept() (net.Conn, error)                      { return nil, s.why }
func (s refusedStreams) Dial(context.Context, string) (net.Conn, error) { return nil, s.why }
func (s refusedStreams) Close() error                                   { return nil }

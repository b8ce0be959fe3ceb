// SPDX-License-Identifier: Apache-2.0

package testwire

import (
	"context"
	"errors"
	"net"
	"sync"
)

// A Cable connects one program to the daemons. A test can pull it.
type Cable struct {
	To func(ctx context.Context, network, address string) (net.Conn, error) // nil: the network of the machine

	mu     sync.Mutex
	pulled bool
	conns  []net.Conn
}

// Dial is for client.WithDialFunc.
func (c *Cable) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pulled {
		return nil, errors.New("the cable is pulled")
	}
	to := c.To
	if to == nil {
		to = new(net.Dialer).DialContext
	}
	nc, err := to(ctx, network, address)
	if err == nil {
		c.conns = append(c.conns, nc)
	}
	return nc, err
}

// Pull cuts the program off.
func (c *Cable) Pull() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pulled = true
	for _, nc := range c.conns {
		nc.Close()
	}
	c.conns = nil
}

// Plug lets the program connect again.
func (c *Cable) Plug() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pulled = false
}

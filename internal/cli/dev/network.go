// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/admin/api"
)

// connected reports whether the network lets the hosts of two daemons reach each other. The caller holds the lock.
func (c *cluster) connected(i, k int) bool { return c.cut[names[i]] == c.cut[names[k]] }

// wire is a connection of a program on the host of one daemon to a daemon.
type wire struct {
	net.Conn
	c        *cluster
	from, to int
}

func (w *wire) Close() error {
	w.c.mu.Lock()
	delete(w.c.wires, w)
	w.c.mu.Unlock()
	return w.Conn.Close()
}

// errCut is the error that a program gets from a daemon beyond a cut.
var errCut = errors.New("the network is cut")

// dial connects programs on the host of daemon i. A cut of the daemon's network also applies to them.
func (c *cluster) dial(i int) client.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		k := slices.Index(c.addresses(), address)
		if k < 0 {
			return nil, fmt.Errorf("%s is not a daemon of this demo", address)
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		w := &wire{conn, c, i, k}
		c.mu.Lock()
		defer c.mu.Unlock()
		if !c.connected(i, k) {
			conn.Close()
			return nil, errCut
		}
		c.wires[w] = true
		return w, nil
	}
}

// addresses are the daemons' addresses for clients. They do not change with a restart.
func (c *cluster) addresses() (out []string) {
	for i := range names {
		out = append(out, c.host(i).ListenAddrs()[0].String())
	}
	return out
}

// cutOff separates a daemon from all others, until heal. Earlier cuts stay. They also apply to daemons that start
// later.
func (c *cluster) cutOff(ctx context.Context, i int) error {
	c.mu.Lock()
	cut, next, alone := map[string]int{}, 1, true
	for k, name := range names {
		cut[name] = c.cut[name]
		next = max(next, cut[name]+1)
		alone = alone && (k == i || !c.connected(i, k))
	}
	if alone {
		c.mu.Unlock()
		return fmt.Errorf("daemon %s is cut off already", names[i])
	}
	cut[names[i]] = next
	c.cut = cut
	var torn []*wire
	for w := range c.wires {
		if !c.connected(w.from, w.to) {
			torn = append(torn, w)
		}
	}
	c.mu.Unlock()
	for _, w := range torn {
		w.Close()
	}
	var errs []error
	for i := range names {
		errs = append(errs, c.separate(ctx, i))
	}
	return errors.Join(errs...)
}

// heal ends a partition, also one that "evensong monitor" has begun.
func (c *cluster) heal(ctx context.Context) error {
	c.mu.Lock()
	c.cut = nil
	c.mu.Unlock()
	var errs []error
	for i := range names {
		errs = append(errs, c.ask(ctx, i, func(ctx context.Context, a *admin.Client) error {
			_, err := a.Heal(ctx)
			return err
		}))
	}
	return errors.Join(errs...)
}

// separate informs a daemon of the cut, if there is one.
func (c *cluster) separate(ctx context.Context, i int) error {
	c.mu.Lock()
	cut := c.cut
	c.mu.Unlock()
	if cut == nil {
		return nil
	}
	return c.ask(ctx, i, func(ctx context.Context, a *admin.Client) error {
		_, err := a.Partition(ctx, api.Partition{Components: cut, Lease: api.Duration(api.MaxLease)})
		return err
	})
}

// renew repeats a cut before the daemons' lease expires, until ctx ends.
func (c *cluster) renew(ctx context.Context, p *printer) {
	tick := time.NewTicker(api.MaxLease / 2)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for i := range names {
			if err := c.separate(ctx, i); err != nil && ctx.Err() == nil {
				p.say("the cut ends soon: %v", err)
			}
		}
	}
}

// ask calls the admin API of a daemon that runs.
func (c *cluster) ask(ctx context.Context, i int, f func(context.Context, *admin.Client) error) error {
	if c.condition(i) != running {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, 5*time.Second)
	defer stop()
	a := admin.NewClient(adminAddress(c.host(i)), admin.DialOptions{Token: c.page.token})
	defer a.Close()
	if err := f(ctx, a); err != nil {
		return fmt.Errorf("daemon %s: %w", names[i], err)
	}
	return nil
}

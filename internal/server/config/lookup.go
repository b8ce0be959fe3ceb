// SPDX-License-Identifier: Apache-2.0

package config

import (
	"context"
	"net/netip"
	"slices"
	"sync"
)

// lookup is the resolver's answer for one host name.
type lookup struct {
	addrs []netip.Addr
	err   error
}

// lookUpHosts looks up each host name of c that needs an address. The lookups run concurrently, so that a name without
// an answer cannot use up the time of the others.
func (c *Config) lookUpHosts(ctx context.Context, resolver Resolver) map[string]*lookup {
	answers := map[string]*lookup{}
	var running sync.WaitGroup
	start := func(host string) {
		if host == "" || answers[host] != nil {
			return
		}
		answer := new(lookup)
		answers[host] = answer
		running.Go(func() { answer.addrs, answer.err = resolver.LookupNetIP(ctx, "ip", host) })
	}
	for i, d := range c.Daemons {
		if c.ByName(i) || !d.Addr.Addr().IsValid() {
			start(d.Host)
		}
		for _, in := range d.Interfaces {
			if !in.Addr.IsValid() {
				start(in.Host)
			}
		}
	}
	running.Wait()
	return answers
}

// ResolvePeers returns c with the addresses of its peers by name, as far as the resolver finds them before ctx ends.
// Unlike Resolve, it derives no settings from them and reports no problems.
func ResolvePeers(ctx context.Context, c Config, resolver Resolver) Config {
	answers := c.lookUpHosts(ctx, resolver)
	c.Daemons = slices.Clone(c.Daemons)
	for i, d := range c.Daemons {
		if c.ByName(i) {
			c.Daemons[i].Addrs = Usable(answers[d.Host].addrs)
		}
	}
	return c
}

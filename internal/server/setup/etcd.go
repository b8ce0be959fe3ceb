// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"

	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// An EtcdPort is the port of a daemon for etcd's clients.
type EtcdPort struct {
	Host     *host.Host
	Listener net.Listener
	URL      string // that the daemon announces
	Leased   bool   // reads trust the clocks
}

// ServeEtcd serves a port until ctx ends, and closes its listener. Package etcdapi sets it. That package is a module of
// its own, so a program without it gets no version of gRPC forced on it.
var ServeEtcd func(ctx context.Context, p *EtcdPort)

// openEtcd binds the port for etcd's clients, if the daemon has one.
func (d *Daemon) openEtcd(c *config.Config) error {
	if c == nil || c.Etcd.Listen == "" {
		return nil
	}
	if ServeEtcd == nil {
		return fmt.Errorf(`%w: EtcdListen needs a program with this line: import _ "evensong/etcdapi"`, host.ErrConfig)
	}
	l, err := net.Listen("tcp", c.Etcd.Listen)
	if err != nil {
		return fmt.Errorf("%w: %w", host.ErrBind, err)
	}
	url := cmp.Or(c.Etcd.Advertise, "http://"+l.Addr().String())
	d.etcd = &EtcdPort{Host: d.Host, Listener: l, URL: url, Leased: c.Etcd.Reads == config.EtcdByLease}
	return nil
}

func (d *Daemon) serveEtcd(ctx context.Context) {
	if d.etcd != nil {
		ServeEtcd(ctx, d.etcd)
	}
}

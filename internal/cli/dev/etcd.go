// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"fmt"
	"net"
	"strings"

	"evensong/internal/server/setup"
)

// etcdPort is the port at which etcd's clients look by default.
const etcdPort = 2379

// etcdListen returns the address of daemon i for etcd's clients; empty: this program cannot serve them. A daemon that
// starts again keeps its port. If another program has the port, such as a real etcd, the daemon takes a free one.
func (c *cluster) etcdListen(first, i int) string {
	if setup.ServeEtcd == nil {
		return ""
	}
	want := fmt.Sprint("127.0.0.1:", first+i)
	if i < len(c.seats) {
		want = c.host(i).EtcdPort().Listeners[0].Addr().String()
	}
	l, err := net.Listen("tcp", want)
	if err != nil {
		return "127.0.0.1:0"
	}
	l.Close()
	return want
}

// etcdctl returns the beginning of a command for all daemons; empty: they have no port for it.
func (c *cluster) etcdctl() string {
	var list []string
	for i := range names {
		p := c.host(i).EtcdPort()
		if p == nil {
			return ""
		}
		list = append(list, p.Listeners[0].Addr().String())
	}
	return "etcdctl --endpoints " + strings.Join(list, ",")
}

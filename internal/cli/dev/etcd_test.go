// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"net"
	"strings"
	"testing"

	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
)

// A daemon takes a free port for etcd's clients only if another program has its own, also after a crash.
func TestEtcdPorts(t *testing.T) {
	setup.ServeEtcd = func(ctx context.Context, p *setup.EtcdPort) {
		<-ctx.Done()
		p.Close()
	}
	defer func() { setup.ServeEtcd = nil }()
	etcd := testport.Listen(t)
	o := Options{RuntimeDir: testcluster.ShortDir(t), Port: testport.Reserve(t)}
	o.EtcdPort = etcd.Addr().(*net.TCPAddr).Port
	c, err := start(o)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	command := c.etcdctl()
	text, _ := c.introduction(o)
	if strings.Count(command, "127.0.0.1:") != 3 || strings.Contains(command, etcd.Addr().String()+",") ||
		!strings.Contains(text, "\n  "+command+"\n") {
		t.Fatalf("the command is %q, and etcd is at %v:\n%s", command, etcd.Addr(), text)
	}

	own := c.host(0).EtcdPort().Listeners[0].Addr().String()
	if err := c.kill(0); err != nil {
		t.Fatal(err)
	}
	thief, err := net.Listen("tcp", own)
	if err != nil {
		t.Skip("another test has taken the port:", err)
	}
	if got := c.etcdListen(o.EtcdPort, 0); got != "127.0.0.1:0" {
		t.Errorf("the daemon starts again at %s, which another program has", got)
	}
	thief.Close()
	if got := c.etcdListen(o.EtcdPort, 0); got != own {
		t.Errorf("the daemon starts again at %s instead of %s", got, own)
	}
}

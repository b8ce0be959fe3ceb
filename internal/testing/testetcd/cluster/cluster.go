// SPDX-License-Identifier: Apache-2.0

// Package cluster runs daemons with the etcd port as processes on the loopback interface. It needs Linux.
package cluster

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testwait"
)

// Options describe a cluster.
type Options struct {
	Daemons int         // 0 means 3
	Flags   []string    // for "evensong serve", after those of the package
	MiB     int         // of memory for each daemon; zero: no limit
	TLS     *tls.Config // of a client; with it the etcd port uses https, and Flags must name the certificate
}

// A Cluster is some daemons that all vote. They are named a, b, c and so on.
type Cluster struct {
	*testcluster.Cluster
	Daemons []*Daemon
	t       testing.TB
	tls     *tls.Config
}

// A Daemon has the etcd port beside the address for native clients.
type Daemon struct {
	*testcluster.Daemon
	Etcd string // host and port for etcd's clients
	URL  string // Etcd with its scheme
	c    *Cluster
}

// Start starts a cluster, and returns once each daemon has read from a majority.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	var names, peers []string
	groups := map[string]string{} // control groups; made first, so that cleanup removes them after the daemons
	for i := range cmp.Or(o.Daemons, 3) {
		names = append(names, string(rune('a'+i)))
		if o.MiB > 0 {
			groups[names[i]] = newMemoryGroup(t, o.MiB)
		}
	}
	c := &Cluster{Cluster: testcluster.New(t, testcluster.MustProgram(t), names...), t: t, tls: o.TLS}
	for _, d := range c.Cluster.Daemons {
		peers = append(peers, d.Name+"="+d.Addr)
	}
	for _, plain := range c.Cluster.Daemons {
		d := &Daemon{Daemon: plain, Etcd: fmt.Sprint("127.0.0.1:", plain.Port+2), c: c}
		c.Daemons = append(c.Daemons, d)
		listen := d.Etcd
		d.URL = "http://" + d.Etcd
		if c.tls != nil {
			d.URL = "https://" + d.Etcd
			listen = d.URL
		}
		d.Args = append(d.Args, "--bind", d.Addr, "--listen", d.Addr, "--etcd-listen", listen,
			"--peer", strings.Join(peers, ","), "--data-voters", strings.Join(names, ","))
		d.Args = append(d.Args, o.Flags...)
		if o.MiB > 0 {
			d.Args = inGroup(groups[d.Name], d.Args)
		}
		d.Start()
	}
	for _, d := range c.Daemons {
		d.AwaitReady()
	}
	return c
}

// URLs returns the URLs of all etcd ports.
func (c *Cluster) URLs() (all []string) {
	for _, d := range c.Daemons {
		all = append(all, d.URL)
	}
	return all
}

// Pause stops the process with SIGSTOP.
func (d *Daemon) Pause() { _ = d.Signal(syscall.SIGSTOP) } // Kill reports a process that has ended

// Resume continues a paused process.
func (d *Daemon) Resume() { _ = d.Signal(syscall.SIGCONT) }

// AwaitReady returns once the daemon's etcd port answers a read that needs a majority. A refusal for lack of
// credentials also counts.
func (d *Daemon) AwaitReady() {
	d.c.t.Helper()
	var err error
	testwait.Until(d.c.t, func() bool {
		if !d.Running() {
			d.c.t.Fatalf("%s has ended: %v", d.Name, d.Cmd.ProcessState)
		}
		err = d.probe()
		return err == nil
	}, func() string { return fmt.Sprintf("%s is not ready: %v", d.Name, err) })
}

// SPDX-License-Identifier: Apache-2.0

package run

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/testing/testcluster"
)

// readyTime bounds the wait for a state of a daemon.
const readyTime = 3 * time.Minute

// Daemon is a process of "evensong serve". It keeps its addresses when it starts again.
type Daemon struct {
	*Child
	Name      string
	Index     int    // in its ring
	TCP, Unix string // where clients connect; other daemons send to the address TCP, too
	StateDir  string
	Args      []string
	Admin     *admin.Client

	dir    string
	starts int
}

// StartRing starts n daemons on loopback, named d1, d2 and so on, and waits until they are connected. edit, unless it
// is nil, may change the command and the address TCP of each.
func (c *Cluster) StartRing(ctx context.Context, n int, edit func(d *Daemon)) error {
	program, err := c.bench.Binary(ctx)
	if err != nil {
		return err
	}
	for i := range n {
		port, err := c.bench.Port()
		if err != nil {
			return err
		}
		name := fmt.Sprint("d", i+1)
		args, files := testcluster.Serve(program, name, filepath.Join(c.Dir, name))
		d := &Daemon{Name: name, Index: i, Unix: files.Socket, Args: args, dir: c.Dir,
			StateDir: files.StateDir, Admin: admin.NewClient("unix:"+files.Admin, admin.DialOptions{})}
		d.TCP = fmt.Sprint("127.0.0.1:", port)
		d.Args = append(d.Args, "--cluster", "bench-"+filepath.Base(c.Dir), "--log-level", "warn")
		if edit != nil {
			edit(d)
		}
		c.Daemons = append(c.Daemons, d)
	}
	for _, d := range c.Daemons {
		d.Args = append(d.Args, "--bind", d.TCP, "--listen", d.TCP)
		for _, peer := range c.Daemons {
			if peer != d {
				d.Args = append(d.Args, "--peer", peer.Name+"="+peer.TCP)
			}
		}
		if err := d.Start(); err != nil {
			return err
		}
	}
	return c.await(ctx, func(s *api.Status) string {
		if !s.Ready || len(s.Members) != n {
			return fmt.Sprintf("connected to %d of %d daemons", len(s.Members), n)
		}
		return ""
	})
}

// Start starts a daemon that has ended.
func (d *Daemon) Start() (err error) {
	d.starts++
	err = os.MkdirAll(d.StateDir, 0o755)
	if err != nil {
		return err
	}
	d.Child, err = start(d.dir, fmt.Sprintf("%s-%d", d.Name, d.starts), nil, d.Args...)
	return err
}

// Await waits for a state of the daemon, until missing returns no text. It returns the status.
func (d *Daemon) Await(ctx context.Context, missing func(*api.Status) string) (s api.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyTime)
	defer cancel()
	for {
		what := ""
		if s, err = d.Admin.Status(ctx); err != nil {
			what = err.Error()
		} else if what = missing(&s); what == "" {
			return s, nil
		}
		if !d.Running() {
			return s, d.Problem("it has ended")
		}
		if Pause(ctx, 5*time.Millisecond) != nil {
			return s, d.Problem(what)
		}
	}
}

// await waits for a state of all daemons.
func (c *Cluster) await(ctx context.Context, missing func(*api.Status) string) error {
	for _, d := range c.Daemons {
		if _, err := d.Await(ctx, missing); err != nil {
			return err
		}
	}
	return nil
}

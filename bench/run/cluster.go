// SPDX-License-Identifier: Apache-2.0

package run

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"evensong/internal/admin/api"
)

// Cluster has the processes of one measurement. After an error it must still be stopped.
type Cluster struct {
	Dir      string // has the logs, sockets and state directories
	Daemons  []*Daemon
	Programs []*Child // all other processes

	bench *Bench
}

// WithCluster calls use with a new cluster, and then stops it. An error has the last line of each log.
func (b *Bench) WithCluster(use func(*Cluster) error) error {
	c, err := b.NewCluster()
	if err != nil {
		return err
	}
	defer c.Stop()
	return c.Explain(use(c))
}

// NewCluster returns a cluster without processes.
func (b *Bench) NewCluster() (*Cluster, error) {
	dir, err := os.MkdirTemp(b.Dir, "")
	return &Cluster{bench: b, Dir: dir}, err
}

// StartVoters starts n daemons that all vote, and waits until updates take effect. [Cluster.StartRing] explains edit.
func (c *Cluster) StartVoters(ctx context.Context, n int, edit func(d *Daemon)) error {
	err := c.StartRing(ctx, n, func(d *Daemon) {
		for i := range n {
			d.Args = append(d.Args, "--data-voters", fmt.Sprint("d", i+1))
		}
		if edit != nil {
			edit(d)
		}
	})
	if err != nil {
		return err
	}
	return c.AwaitComplete(ctx)
}

// AwaitComplete waits until all daemons say that updates take effect, and that all voters have all updates.
func (c *Cluster) AwaitComplete(ctx context.Context) error {
	return c.await(ctx, func(s *api.Status) string {
		if !s.Data.Commits {
			return "updates wait: " + s.Data.Reason
		}
		complete := 0
		for _, v := range s.Data.Voters {
			if v.Complete {
				complete++
			}
		}
		if complete != len(c.Daemons) {
			return fmt.Sprintf("%d of %d voters are complete", complete, len(c.Daemons))
		}
		return ""
	})
}

// StartProgram runs a command until the cluster stops. env adds to its environment.
func (c *Cluster) StartProgram(name string, env []string, args ...string) (*Child, error) {
	p, err := start(c.Dir, fmt.Sprintf("%s-%d", name, len(c.Programs)), env, args...)
	if err == nil {
		c.Programs = append(c.Programs, p)
	}
	return p, err
}

// Explain adds the last line of each log to an error.
func (c *Cluster) Explain(err error) error { return Explain(Explain(err, c.Programs), c.Daemons) }

// Stop ends the programs, then the daemons, and removes their data.
func (c *Cluster) Stop() {
	Stop(c.Programs)
	Stop(c.Daemons)
	_ = os.RemoveAll(c.Dir) // Main tries again
}

// Answer is the life of a program. It prints "ready", then answers each command with a line, until its input ends.
func Answer(in io.Reader, out io.Writer, command func(words []string) (string, error)) error {
	fmt.Fprintln(out, "ready")
	for lines := bufio.NewScanner(in); lines.Scan(); {
		answer, err := command(strings.Fields(lines.Text()))
		if err != nil {
			return err
		}
		fmt.Fprintln(out, answer)
	}
	return nil
}

// Keys returns the n keys that program me puts.
func Keys(me, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("%d-%02d", me, i)
	}
	return keys
}

// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/proto/replica"
	"evensong/replicated"
)

// keepers is a cluster on the loopback interface that keeps replicated data on disk.
type keepers struct {
	*cluster
	acked     int64    // additions to the counter
	nonVoters int      // so many of the last daemons have no vote
	withEtcd  bool     // the daemons have etcd's port
	moreEnv   []string // further variables of the daemons
}

func newKeepers(t *testing.T, daemons int) *keepers {
	return &keepers{cluster: makeCluster(t, daemons, false)}
}

// voters returns the names of the daemons that vote. Of two daemons, only the first one does.
func (k *keepers) voters() []string {
	var names []string
	for _, d := range k.daemons[:len(k.daemons)-k.nonVoters] {
		names = append(names, d.name)
	}
	return replica.DefaultVoters(names)
}

// begin starts the daemons, and waits until they have the data.
func (k *keepers) begin() {
	k.t.Helper()
	for _, d := range k.daemons {
		d.env = []string{"EVENSONG_DATA_VOTERS=" + strings.Join(k.voters(), ",")}
		d.env = append(d.env, k.moreEnv...)
		if k.withEtcd {
			d.env = append(d.env, "EVENSONG_ETCD_LISTEN="+d.etcdAddr())
		}
		d.start()
	}
	k.whole()
}

// tool runs a command of an operator at a daemon, and returns its output.
func (d *daemon) tool(args ...string) string {
	out, _ := d.ask(args...)
	return out
}

// whole waits until each daemon knows that all voters have the data.
func (k *keepers) whole() {
	k.t.Helper()
	want := regexp.MustCompile(`^VOTER +COMPLETE.*\n` + strings.Join(k.voters(), ` +yes.*\n`) + ` +yes.*\n?$`)
	for _, d := range k.daemons {
		k.eventually(func() string {
			out := d.tool("data", "voters")
			if want.MatchString(out) {
				return ""
			}
			return d.name + " says: " + out
		})
	}
}

// with calls f with a program that is connected to one daemon.
func (k *keepers) with(d *daemon, f func(ctx context.Context, s *replicated.Space) error) {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), time.Minute)
	defer cancel()
	s, err := replicated.Open(ctx, "unix:"+d.socket(), "main")
	if err == nil {
		err = f(ctx, s)
		s.Close()
	}
	if err != nil {
		k.fatalf("at %s: %v", d.name, err)
	}
}

// withMap calls f with a map of large values.
func (k *keepers) withMap(f func(ctx context.Context, m *replicated.Map[string]) error) {
	k.t.Helper()
	k.with(k.daemons[0], func(ctx context.Context, s *replicated.Space) error {
		m, err := replicated.OpenMap[string](ctx, s, "large")
		if err != nil {
			return err
		}
		return f(ctx, m)
	})
}

// add makes updates at a daemon. The counter must have all earlier ones.
func (k *keepers) add(d *daemon, updates int) {
	k.t.Helper()
	k.with(d, func(ctx context.Context, s *replicated.Space) error {
		for range updates {
			n, err := s.Counter("n").Add(ctx, 1)
			k.acked++
			if err != nil || n != k.acked {
				return fmt.Errorf("the counter is %d (%v), want %d", n, err, k.acked)
			}
		}
		return nil
	})
}

// snapshots lets all daemons write a snapshot.
func (k *keepers) snapshots() {
	k.t.Helper()
	k.withMap(func(ctx context.Context, m *replicated.Map[string]) (err error) {
		for i := 0; i < 20 && err == nil; i++ {
			err = m.Put(ctx, "k", strings.Repeat("x", 900_000))
		}
		if err != nil {
			return err
		}
		return m.Put(ctx, "k", "small")
	})
	for _, d := range k.daemons {
		k.eventually(func() string {
			if d.snapshotPosition() == 0 {
				return d.name + " has no snapshot"
			}
			return ""
		})
	}
}

// snapshotPosition returns the position of the newest complete snapshot on the daemon's disk, or zero.
func (d *daemon) snapshotPosition() (newest uint64) {
	for _, path := range d.files("data/snapshot-*") {
		position, err := strconv.ParseUint(path[strings.LastIndex(path, "-")+1:], 16, 64)
		if err == nil {
			newest = max(newest, position)
		}
	}
	return newest
}

// files returns the files of the state directory that match the patterns.
func (d *daemon) files(patterns ...string) (paths []string) {
	for _, pattern := range patterns {
		list, _ := filepath.Glob(filepath.Join(d.path(".state"), pattern))
		paths = append(paths, list...)
	}
	return paths
}

func (d *daemon) stop() {
	d.c.t.Helper()
	d.signal(syscall.SIGTERM)
	d.await()
}

// wipe kills the daemon, and removes its state directory.
func (d *daemon) wipe() {
	d.c.t.Helper()
	d.kill()
	err := os.RemoveAll(d.path(".state"))
	if err != nil {
		d.c.t.Fatal(err)
	}
}

// logged returns the log of the daemon's last start.
func (d *daemon) logged() string {
	b, _ := os.ReadFile(d.log())
	return string(b)
}

func (d *daemon) said(text string) bool { return strings.Contains(d.logged(), text) }

// open opens a space until the end of the test.
func (c *cluster) open(ctx context.Context, addresses, space string, options ...replicated.Option) *replicated.Space {
	c.t.Helper()
	s, err := replicated.Open(ctx, addresses, space, options...)
	if err != nil {
		c.fatalf("at %s: %v", addresses, err)
	}
	c.t.Cleanup(func() { s.Close() })
	return s
}

// openMap opens a map of a space.
func openMap[V any](ctx context.Context, t *testing.T, s *replicated.Space, name string) *replicated.Map[V] {
	t.Helper()
	m, err := replicated.OpenMap[V](ctx, s, name)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// sockets lists the sockets of some daemons, beginning with number first.
func sockets(daemons []*daemon, first int) string {
	var list []string
	for i := range daemons {
		list = append(list, "unix:"+daemons[(first+i)%len(daemons)].socket())
	}
	return strings.Join(list, ",")
}

// report returns the daemon's status from its admin socket.
func (d *daemon) report() (api.Status, error) {
	a := admin.NewClient(d.path(".admin"), admin.DialOptions{})
	defer a.Close()
	return a.Status(d.c.t.Context())
}

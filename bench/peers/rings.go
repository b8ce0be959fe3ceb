// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"evensong/bench/run"
	"evensong/internal/admin/api"
	"evensong/internal/server/seal"
)

const (
	// rowTime bounds one row, with its waits.
	rowTime = time.Minute
	// calmTime lets the timers of overloaded daemons return to their defaults. They halve twice, after 2 s each.
	calmTime = 4500 * time.Millisecond
)

// ring is one run of the part "rings": daemons on loopback addresses with default settings, a cluster key and state
// directories in memory. Each has one client, and all clients are members of one group.
type ring struct {
	bench       *bench
	size, round int

	dir     string // in memory
	daemons []*run.Daemon
	victim  int
	group   group
	loadAt  time.Time // when the last load ended
}

// measureRings starts one ring of each size, and measures some rows. The other sizes continue after a failure.
func (b *bench) measureRings(ctx context.Context, round int, rows []ringRow) error {
	var failed []error
	for _, size := range b.o.daemons {
		r := &ring{bench: b, size: size, round: round}
		err := r.measure(ctx, rows)
		if err != nil {
			failed = append(failed, fmt.Errorf("%d daemons: %w", size, err))
		}
	}
	return errors.Join(failed...)
}

func (r *ring) measure(ctx context.Context, rows []ringRow) (err error) {
	if r.dir, err = os.MkdirTemp("/dev/shm", "evsb"); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	if err := r.configure(ctx); err != nil {
		return err
	}
	defer r.stop()
	for _, row := range rows {
		r.bench.Say("%d daemons, run %d: %s", r.size, r.round+1, row.title)
		one, cancel := context.WithTimeout(ctx, rowTime)
		value, err := row.measure(r, one)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", row.title, run.Explain(err, r.daemons))
		}
		r.bench.r.add(fmt.Sprint(r.size, " daemons: ", row.title), value)
	}
	return nil
}

// configure writes the key and the file. The addresses follow from the process number, so two programs can run at once.
func (r *ring) configure(ctx context.Context) error {
	program, err := r.bench.Binary(ctx)
	if err != nil {
		return err
	}
	port, err := r.bench.Port()
	if err != nil {
		return err
	}
	key, file := filepath.Join(r.dir, "key"), filepath.Join(r.dir, "spread.conf")
	conf := fmt.Sprintf("ClusterKeyFile = %q\nSpread_Segment unicast:%d {\n", key, port)
	for i := range r.size {
		d := run.NewDaemon(program, r.dir, fmt.Sprintf("d%03d", i+1), i)
		d.Args = append(d.Args, "-c", file)
		r.daemons = append(r.daemons, d)
		conf += fmt.Sprintf("    %s 127.%d.%d.%d\n", d.Name, 1+os.Getpid()/256%250, os.Getpid()%256, i+1)
	}
	return errors.Join(os.WriteFile(file, []byte(conf+"}\n"), 0o644),
		os.WriteFile(key, []byte(seal.Format(seal.Draw())+"\n"), 0o600))
}

// stop kills all daemons at once, because each orderly end would make the others form a ring.
func (r *ring) stop() {
	var all sync.WaitGroup
	for _, d := range r.daemons {
		d.Admin.Close()
		if d.Child != nil {
			all.Go(d.Kill)
		}
	}
	all.Wait()
	r.group.close()
}

// awaitRing waits until all daemons are in one ring. It returns when the last one installed that ring, and the index of
// the representative. It asks seldom, because a status costs the daemons processor time.
func (r *ring) awaitRing(ctx context.Context) (installed time.Time, representative int, err error) {
	var first api.Status
	for i := 0; i < r.size; {
		d := r.daemons[i]
		s, err := d.Admin.Status(ctx)
		if i == 0 {
			first, installed = s, time.Time{}
		}
		if err == nil && len(s.Members) == r.size && s.Ring == first.Ring && len(s.Changes) > 0 {
			if at := time.Now().Add(-time.Duration(s.Changes[0].Age)); at.After(installed) {
				installed = at
			}
			i++
			continue
		}
		select {
		case <-d.Ended:
			return installed, 0, d.Problem("it has ended")
		case <-ctx.Done():
			return installed, 0, fmt.Errorf("no common ring within %v; waiting for %s", rowTime, d.Name)
		case <-time.After(200 * time.Millisecond):
			i = 0
		}
	}
	return installed, slices.IndexFunc(r.daemons, func(d *run.Daemon) bool { return d.Name == first.Leader }), nil
}

// calm waits until each daemon runs and has a client, and calmTime has passed without a view or a load.
func (r *ring) calm(ctx context.Context) error {
	if !r.daemons[r.victim].Running() {
		if err := r.daemons[r.victim].Start(); err != nil {
			return err
		}
		if _, _, err := r.awaitRing(ctx); err != nil {
			return err
		}
	}
	if err := r.group.connect(ctx, r.daemons); err != nil {
		return err
	}
	for {
		viewAt, err := r.group.awaitView(ctx)
		rest := calmTime - min(time.Since(viewAt), time.Since(r.loadAt))
		if err != nil || rest <= 0 {
			return err
		}
		if err := run.Pause(ctx, rest); err != nil {
			return fmt.Errorf("the views do not end: %w", err)
		}
	}
}

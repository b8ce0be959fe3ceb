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
	// partTime bounds one part, with its waits.
	partTime = time.Minute
	// calmTime lets the timers of overloaded daemons return to their defaults. They halve twice, after 2 s each.
	calmTime = 4500 * time.Millisecond
)

// ring is one run: daemons of one program, and a client at each.
type ring struct {
	bench       *run.Bench
	o           *options
	program     string
	size, round int

	dir     string // in memory
	daemons []*run.Daemon
	starts  int // of processes, for the names of their logs
	victim  int
	group   group
	loadAt  time.Time // when the last load ended
	leftOut []error
}

// measure returns the figures by part. After an error, it returns the complete ones, and keeps the logs.
func (r *ring) measure(ctx context.Context) (values map[string]float64, err error) {
	if r.dir, err = os.MkdirTemp("/dev/shm", "evsb"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(r.dir)
	if err := r.configure(); err != nil {
		return nil, err
	}
	values = map[string]float64{}
	for i, p := range parts {
		if i > 0 && !slices.Contains(r.o.parts, p.name) {
			continue
		}
		one, cancel := context.WithTimeout(ctx, partTime)
		v, failed := p.measure(r, one)
		cancel()
		if failed != nil {
			err = fmt.Errorf("%s: %w", p.name, failed)
			break
		}
		values[p.name] = v
		r.bench.Say("%d daemons, run %d, %s: %s %s", r.size, r.round+1, filepath.Base(r.program), p.name, run.Number(v))
	}
	r.stop()
	if err = errors.Join(append(r.leftOut, err)...); err != nil && ctx.Err() == nil {
		err = r.keepLogs(err)
	}
	return values, err
}

// configure writes the key and the file. The addresses follow from the process number, so two programs can run at once.
func (r *ring) configure() error {
	port, err := r.bench.Port()
	if err != nil {
		return err
	}
	key, file := filepath.Join(r.dir, "key"), filepath.Join(r.dir, "spread.conf")
	conf := fmt.Sprintf("ClusterKeyFile = %q\nSpread_Segment unicast:%d {\n", key, port)
	for i := range r.size {
		d := r.bench.NewDaemon(r.program, r.dir, fmt.Sprintf("d%03d", i+1), i)
		d.Args = append(d.Args, "-c", file)
		r.daemons = append(r.daemons, d)
		conf += fmt.Sprintf("    %s 127.%d.%d.%d\n", d.Name, 1+os.Getpid()/256%250, os.Getpid()%256, i+1)
	}
	return errors.Join(os.Mkdir(r.logDir(), 0o755), os.WriteFile(file, []byte(conf+"}\n"), 0o644),
		os.WriteFile(key, []byte(seal.Format(seal.Draw())+"\n"), 0o600))
}

func (r *ring) logDir() string { return filepath.Join(r.dir, "logs") }

func (r *ring) start(d *run.Daemon) (err error) {
	r.starts++
	d.Child, err = r.bench.Start(r.logDir(), fmt.Sprintf("%s-%d", d.Name, r.starts), nil, d.Args...)
	return err
}

// stop kills all daemons at once, because each orderly end would make the others form a ring. With -profile, it
// stops them by SIGTERM, because a killed daemon writes no profile.
func (r *ring) stop() {
	var all sync.WaitGroup
	for _, d := range r.daemons {
		d.Admin.Close()
		if r.bench.IsProfiling() {
			all.Go(d.Child.Stop)
		} else if d.Child != nil {
			all.Go(d.Kill)
		}
	}
	all.Wait()
	r.group.close()
}

// keepLogs copies the logs, and adds their place to a problem.
func (r *ring) keepLogs(problem error) error {
	to := filepath.Join(r.o.logs, "rings-"+filepath.Base(r.dir))
	if err := os.CopyFS(to, os.DirFS(r.logDir())); err != nil {
		return errors.Join(problem, err)
	}
	return fmt.Errorf("%w; logs: %s", problem, to)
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
			return installed, 0, fmt.Errorf("no common ring within %v; waiting for %s", partTime, d.Name)
		case <-time.After(200 * time.Millisecond):
			i = 0
		}
	}
	return installed, slices.IndexFunc(r.daemons, func(d *run.Daemon) bool { return d.Name == first.Leader }), nil
}

// calm waits until each daemon runs and has a client, and calmTime has passed without a view or a load.
func (r *ring) calm(ctx context.Context) error {
	if !r.daemons[r.victim].Running() {
		if err := r.start(r.daemons[r.victim]); err != nil {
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

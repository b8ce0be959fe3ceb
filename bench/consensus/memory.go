// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"evensong/bench/run"
	"evensong/daemon"
	"evensong/replicated"
)

const (
	peakCallers = 64
	peakPasses  = 3 // the first one fills
	// peakStride scatters the overwrites. It is a prime number above any number of rows, so a pass writes each row.
	peakStride = 2654435761
	// peakDataLimit is so high that it shortens no log.
	peakDataLimit = 2 << 30
	mib           = 1 << 20
)

// A peakRow is a way to keep data. Each has the name of its load in fillers, unless it is etcd's API.
type peakRow struct {
	title, load string
	isEmbedded  bool
}

var peakRows = []peakRow{
	{"daemon", "maps", false},
	{"daemon with etcd's API and history", etcdName, false},
	{"embedded member with open maps", "maps", true},
	{"embedded member with a state machine", "machine", true},
	{"embedded member with a state machine and `Freeze`", "freeze", true},
}

// measurePeaks finds the most memory and disk space that a lone voter uses, with a new process for each cell.
func (d *deployments) measurePeaks(ctx context.Context) error {
	for _, state := range d.states {
		for _, row := range peakRows {
			d.bench.Say("memory: %s, %d MiB", row.title, state)
			measure := d.daemonPeaks
			if row.isEmbedded {
				measure = d.memberPeaks
			}
			err := d.bench.WithCluster(func(c *run.Cluster) error { return measure(ctx, c, row, state) })
			if err != nil {
				return fmt.Errorf("%s: %w", row.title, err)
			}
		}
	}
	return nil
}

// daemonPeaks fills a separate daemon, and then restarts it.
func (d *deployments) daemonPeaks(ctx context.Context, c *run.Cluster, row peakRow, state int) error {
	port, err := d.bench.Port()
	if err != nil {
		return err
	}
	etcd := fmt.Sprint("127.0.0.1:", port)
	err = c.StartVoters(ctx, 1, func(voter *run.Daemon) {
		voter.Args = append(voter.Args, "--data-limit", fmt.Sprint(int64(peakDataLimit)))
		if row.load == etcdName {
			voter.Args = append(voter.Args, "--etcd-listen", etcd)
		}
	})
	if err != nil {
		return err
	}
	voter := c.Daemons[0]
	open := func(ctx context.Context, space string, opts ...replicated.Option) (*replicated.Space, error) {
		return replicated.Open(ctx, "unix:"+voter.Unix, space, opts...)
	}
	err = d.addPeaks(ctx, row, state, voter.Child, voter.StateDir, func() error {
		if row.load == etcdName {
			return fillEtcd(ctx, etcd, newFilling(state))
		}
		return fillers[row.load](ctx, open, newFilling(state))
	})
	if err != nil {
		return err
	}
	voter.Stop()
	err = voter.Start()
	if err == nil {
		err = c.AwaitComplete(ctx)
	}
	if err != nil {
		return err
	}
	space, err := open(ctx, "rows") // its registration follows the whole log
	if err != nil {
		return err
	}
	d.addMemory(row.title+", during a restart", state, voter.Child)
	return space.Close()
}

func (d *deployments) memberPeaks(ctx context.Context, c *run.Cluster, row peakRow, state int) error {
	dir := filepath.Join(c.Dir, row.load)
	member, err := c.StartProgram(row.load, nil, run.Self(), "filler", row.load, dir, strconv.Itoa(state))
	if err != nil {
		return err
	}
	return d.addPeaks(ctx, row, state, member, dir, func() error {
		answer, err := member.Ask(ctx, "")
		for err == nil && answer != "true" {
			answer, err = member.Ask(ctx, "wait")
		}
		return err
	})
}

// addPeaks runs a load, and adds the figures of a process and its state directory.
func (d *deployments) addPeaks(ctx context.Context, row peakRow, state int, p *run.Child, dir string,
	load func() error) error {
	var disk int64
	stop := run.Background(ctx, func(ctx context.Context) error {
		for run.Pause(ctx, 10*time.Millisecond) == nil {
			disk = max(disk, directoryBytes(dir))
		}
		return nil
	})
	err := errors.Join(load(), stop())
	if err == nil {
		d.addMemory(row.title, state, p)
		d.sheet.add(single(memoryTable, row.title, fmt.Sprintf("disk for %d MiB", state), float64(disk)/mib))
	}
	return err
}

func (d *deployments) addMemory(row string, state int, p *run.Child) {
	_, peak := p.Memory()
	d.sheet.add(single(memoryTable, row, fmt.Sprintf("memory for %d MiB", state), peak/mib))
}

// directoryBytes adds up the sizes of files. It ignores errors, because the daemon deletes files meanwhile.
func directoryBytes(dir string) (sum int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			sum += info.Size()
		}
		return nil
	})
	return sum
}

// runFiller is the role "filler", an embedded member with the arguments LOAD DIRECTORY MIB. It answers each command
// with "true" when the load has ended, or with "false" after a minute.
func runFiller(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	state, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	d, err := daemon.Start(ctx, daemon.Config{Name: "a", Voters: []string{"a"}, StateDir: args[1],
		Bind: netip.MustParseAddrPort("127.0.0.1:0"), DataLimit: peakDataLimit})
	if err != nil {
		return err
	}
	defer d.Close()
	done := make(chan error, 1)
	go func() { done <- fillers[args[0]](ctx, d.Open, newFilling(state)) }()
	return run.Answer(in, out, func([]string) (string, error) {
		select {
		case err := <-done:
			return "true", err
		case <-time.After(time.Minute):
			return "false", nil
		}
	})
}

// A filling describes the content of a store.
type filling struct {
	count int
	value string
}

// newFilling has values of 1 KiB.
func newFilling(mebibytes int) filling { return filling{mebibytes << 10, strings.Repeat("x", 1<<10)} }

// writePasses calls put for each row, peakPasses times.
func (r filling) writePasses(put func(row int) error) error {
	var errs [peakCallers]error
	var callers sync.WaitGroup
	for caller := range peakCallers {
		callers.Go(func() {
			for i := caller; i < peakPasses*r.count && errs[caller] == nil; i += peakCallers {
				row := i
				if i >= r.count {
					row = int(int64(i) * peakStride % int64(r.count))
				}
				errs[caller] = put(row)
			}
		})
	}
	callers.Wait()
	return errors.Join(errs[:]...)
}

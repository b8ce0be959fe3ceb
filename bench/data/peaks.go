// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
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
)

// peaks measures the most memory and disk space that a lone voter uses, with a new process for each store.
func (b *bench) peaks(ctx context.Context) error {
	for _, store := range b.o.stores {
		b.Say("peaks: %s with %d MiB", store, b.o.state)
		measure := b.memberPeaks
		if store == "daemon" || store == "etcd" {
			measure = b.daemonPeaks
		}
		err := measure(ctx, store)
		if err != nil {
			return fmt.Errorf("%s: %w", store, err)
		}
	}
	return nil
}

func (b *bench) daemonPeaks(ctx context.Context, store string) error {
	port, err := b.Port()
	if err != nil {
		return err
	}
	etcd := fmt.Sprint("127.0.0.1:", port)
	c, err := b.NewCluster()
	if err != nil {
		return err
	}
	defer c.Stop()
	err = c.StartVoters(ctx, 1, "disk", func(d *run.Daemon) {
		d.Args = append(d.Args, "--data-limit", fmt.Sprint(int64(peakDataLimit)))
		if store == "etcd" {
			d.Args = append(d.Args, "--etcd-listen", etcd)
		}
	})
	if err != nil {
		return c.Explain(err)
	}
	d := c.Daemons[0]
	dir := d.Args[slices.Index(d.Args, "--state-dir")+1]
	err = b.addPeaks(ctx, store, d.Child, dir, func() error {
		if store == "etcd" {
			return loadEtcd(ctx, etcd, newDataSet(b.o.state, b.o.row))
		}
		return loadMaps(ctx, openAt("unix:"+d.Unix), newDataSet(b.o.state, b.o.row))
	})
	if err == nil {
		err = b.addRestartPeak(ctx, store, c, dir)
	}
	return c.Explain(err)
}

// addRestartPeak restarts a lone voter, and adds its peak until it has applied its log.
func (b *bench) addRestartPeak(ctx context.Context, store string, c *run.Cluster, dir string) error {
	d := c.Daemons[0]
	d.Stop()
	b.r.Add(store+": files before the restart", "MiB", "", float64(directoryBytes(dir))/(1<<20))
	err := d.Start()
	if err == nil {
		err = c.AwaitComplete(ctx)
	}
	if err != nil {
		return err
	}
	s, err := replicated.Open(ctx, "unix:"+d.Unix, space) // its registration follows the whole log
	if err != nil {
		return err
	}
	_, memory := d.Memory()
	b.r.Add(store+": peak resident memory in a restart", "MiB", "", memory/(1<<20))
	return s.Close()
}

func (b *bench) memberPeaks(ctx context.Context, store string) error {
	dir := filepath.Join(b.Dir, store)
	defer os.RemoveAll(dir)
	member, err := b.Start(b.Dir, store, nil, run.Self(), "embedded", store, dir, strconv.Itoa(b.o.state),
		strconv.Itoa(b.o.row))
	if err != nil {
		return err
	}
	defer member.Stop()
	_, err = member.Ask(ctx, "")
	if err != nil {
		return err
	}
	return b.addPeaks(ctx, store, member, dir, func() error {
		for {
			live, err := run.Reports[float64](ctx, []*run.Child{member}, "wait")
			if err != nil {
				return err
			}
			if live[0] >= 0 {
				b.r.Add(store+": peak live heap", "MiB", "", live[0]/(1<<20))
				return nil
			}
		}
	})
}

// addPeaks runs a load, and adds the figures of a process and its state directory.
func (b *bench) addPeaks(ctx context.Context, store string, p *run.Child, dir string, load func() error) error {
	var disk int64
	stop := run.Background(ctx, func(ctx context.Context) error {
		for run.Pause(ctx, 10*time.Millisecond) == nil {
			disk = max(disk, directoryBytes(dir))
		}
		return nil
	})
	err := errors.Join(load(), stop())
	_, memory := p.Memory()
	b.r.Add(store+": peak resident memory", "MiB", "", memory/(1<<20))
	b.r.Add(store+": peak disk space", "MiB", "", float64(disk)/(1<<20))
	b.r.Add(store+": CPU time", "s", "", run.CPU([]*run.Child{p}).Seconds())
	return err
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

// runEmbedded is the role "embedded", with the arguments STORE DIRECTORY MIB ROW. It answers each command with the peak
// of the live heap in bytes, or with -1 if the load still runs after a minute.
func runEmbedded(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	mebibytes, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	rowBytes, err := strconv.Atoi(args[3])
	if err != nil {
		return err
	}
	d, err := daemon.Start(ctx, daemon.Config{Name: "a", Voters: []string{"a"}, StateDir: args[1],
		Bind: netip.MustParseAddrPort("127.0.0.1:0"), DataLimit: peakDataLimit})
	if err != nil {
		return err
	}
	defer d.Close()
	loads := map[string]func(context.Context, opener, dataSet) error{
		"maps": loadMaps, "machine": loadMachine(newTable), "freeze": loadMachine(newFreezingTable),
	}
	var report freezeReport
	stop := run.Background(ctx, report.watchHeap)
	done := make(chan error, 1)
	go func() { done <- errors.Join(loads[args[0]](ctx, d.Open, newDataSet(mebibytes, rowBytes)), stop()) }()
	return run.Answer(in, out, func([]string) (string, error) {
		select {
		case err := <-done:
			return fmt.Sprint(report.LiveHeap), err
		case <-time.After(time.Minute):
			return "-1", nil
		}
	})
}

// A dataSet describes the content of a store.
type dataSet struct {
	count int
	value string
}

func newDataSet(mebibytes, rowBytes int) dataSet {
	return dataSet{mebibytes << 20 / rowBytes, strings.Repeat("x", rowBytes)}
}

// writePasses calls put for each row, peakPasses times.
func (r dataSet) writePasses(put func(row int) error) error {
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

// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testtext"
)

// TestOverwrites overwrites 10 GiB, or EVENSONG_ETCD_GIB. No client compacts.
func TestOverwrites(t *testing.T) {
	outside.Long(t)
	const (
		keys  = 64           // of 1 MiB
		state = keys + 512/4 // MiB, with the history
		// The documents promise the bound of the memory. The disk has the log, a snapshot and the next snapshot.
		memoryBound, diskBound = 4 * state, 6 * state
	)
	gib, err := strconv.Atoi(cmp.Or(os.Getenv("EVENSONG_ETCD_GIB"), "10"))
	outside.Check(t, err)
	c := cluster.Start(t, cluster.Options{Flags: []string{"--data-limit", "512MiB"}})
	etcd, ctx := outside.Client(t, c.URLs()...), t.Context()
	random := make([]byte, 1<<20-8)
	rand.Read(random)
	value := func(i int) string { return fmt.Sprintf("%8d%s", i, random) }
	var repeats atomic.Int64 // they fail the test, but only after it has measured
	began, disk := time.Now(), int64(0)
	for done := 0; done < gib<<10; done += keys {
		parallel(t, keys, 4, func(i int) error {
			for {
				_, err := etcd.Put(ctx, fmt.Sprintf("%02d", i), value(done+i))
				if !errors.Is(err, rpctypes.ErrTimeout) && !errors.Is(err, rpctypes.ErrNoLeader) || repeats.Add(1) > 100 {
					return err
				}
			}
		})
		for _, d := range c.Daemons {
			disk = max(disk, diskMiB(d.StateDir))
		}
		if (done+keys)%1024 == 0 {
			t.Logf("%d MiB after %v; %d repeats", done+keys, time.Since(began).Round(time.Second), repeats.Load())
		}
	}
	took, memory := time.Since(began).Round(time.Second), int64(0)
	for _, d := range c.Daemons {
		memory = max(memory, peakMiB(t, d))
	}
	t.Logf("%d GiB in %v; a daemon had at most %d MiB in memory and %d MiB on disk", gib, took, memory, disk)
	if memory > memoryBound || disk > diskBound {
		t.Errorf("the bounds are %d MiB in memory and %d MiB on disk", memoryBound, diskBound)
	}
	if n := repeats.Load(); n > 0 {
		t.Errorf("%d puts have waited too long", n)
	}
	for _, d := range c.Daemons {
		r, err := outside.Client(t, d.URL).Get(ctx, "", clientv3.WithPrefix())
		outside.Check(t, err)
		if extra := r.Header.Revision - int64(gib<<10) - 1; r.Count != keys || extra < 0 || extra > repeats.Load() {
			t.Fatalf("%s has %d keys at revision %d", d.Name, r.Count, r.Header.Revision)
		}
		for i, kv := range r.Kvs {
			if string(kv.Value) != value(gib<<10-keys+i) {
				t.Errorf("%s has a wrong value for %s", d.Name, kv.Key)
			}
		}
		_, err = etcd.Get(ctx, "00", clientv3.WithRev(r.Header.Revision-keys))
		outside.Check(t, err) // the recent history stays
	}
	if _, err := etcd.Get(ctx, "00", clientv3.WithRev(2)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read at the first revision: %v", err)
	}
}

// diskMiB returns the size of the files in a directory.
func diskMiB(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error { // files can vanish meanwhile
		if err == nil {
			size += info.Size()
		}
		return nil
	})
	return size >> 20
}

// peakMiB returns the most resident memory that a daemon has had.
func peakMiB(t testing.TB, d *cluster.Daemon) (size int64) {
	status := testtext.ReadFile(t, fmt.Sprintf("/proc/%d/status", d.PID()))
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	_, err := fmt.Sscan(line, &size)
	outside.Check(t, err)
	return size >> 10
}

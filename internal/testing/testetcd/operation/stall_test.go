// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
)

// TestStalledDisk freezes the file system of each daemon in turn, for longer than the leases live. Clients renew them
// at all daemons, also at the stalled one. The test needs root.
func TestStalledDisk(t *testing.T) {
	outside.Long(t)
	const ttl, each = 3, 10
	var disks []string
	for range 3 {
		disks = append(disks, newDisk(t))
	}
	c := cluster.Start(t, cluster.Options{})
	for i, d := range c.Daemons {
		d.Kill()
		outside.Run(t, exec.Command("mv", d.StateDir, disks[i]+"/state"))
		outside.Check(t, os.Symlink(disks[i]+"/state", d.StateDir))
		d.Start()
		d.AwaitReady()
	}
	ctx := t.Context()
	var abandoned atomic.Int64
	var etcd *clientv3.Client
	for _, d := range c.Daemons {
		etcd = outside.Client(t, d.URL)
		for i := range each {
			lease, err := etcd.Grant(ctx, ttl)
			outside.Check(t, err)
			renewals, err := etcd.KeepAlive(ctx, lease.ID)
			outside.Check(t, err)
			go func() {
				for range renewals {
				}
				abandoned.Add(1)
			}()
			_, err = etcd.Put(ctx, fmt.Sprint("leased/", d.Name, i), "", clientv3.WithLease(lease.ID))
			outside.Check(t, err)
		}
	}
	for i, d := range c.Daemons {
		// The shell thaws the disk even if the test is killed.
		script := `fsfreeze --freeze "$0" && { sleep 5; fsfreeze --unfreeze "$0"; }`
		freeze := outside.Start(t, exec.Command("sh", "-c", script, disks[i]))
		var blocked time.Duration
		for freeze.Running() {
			began := time.Now()
			if time.Sleep(100 * time.Millisecond); isBlocked(d) {
				blocked += time.Since(began)
			}
		}
		if freeze.Wait() != 0 || blocked < ttl*time.Second {
			t.Fatalf("%s has waited only %v for its disk", d.Name, blocked)
		}
		time.Sleep((ttl + 1) * time.Second)
		r, err := etcd.Get(ctx, "leased/", clientv3.WithPrefix())
		outside.Check(t, err)
		if r.Count != each*3 || abandoned.Load() > 0 {
			t.Fatalf("after the stall of %s, %d of %d leases are left, and clients have given up %d",
				d.Name, r.Count, each*3, abandoned.Load())
		}
	}
}

// isBlocked reports whether a thread of a daemon waits for a disk.
func isBlocked(d *cluster.Daemon) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", d.PID())) // the pattern is valid
	return slices.ContainsFunc(threads, func(path string) bool {
		status, _ := os.ReadFile(path) // the thread may have ended
		return strings.Contains(string(status), "disk sleep")
	})
}

// newDisk mounts a new file system, and returns its path.
func newDisk(t *testing.T) string {
	dir := t.TempDir()
	image, path := filepath.Join(dir, "image"), filepath.Join(dir, "disk")
	outside.Check(t, os.Mkdir(path, 0o700))
	outside.Run(t, exec.Command("mkfs.ext4", "-q", image, "512M"))
	outside.Run(t, exec.Command("mount", "-o", "loop", image, path))
	t.Cleanup(func() { outside.Check(t, syscall.Unmount(path, syscall.MNT_DETACH)) })
	// Without the mount, fsfreeze would stall the disk of the machine.
	var inner, outer syscall.Stat_t
	if syscall.Stat(path, &inner) != nil || syscall.Stat(dir, &outer) != nil || inner.Dev == outer.Dev {
		t.Fatalf("%s is not mounted", path)
	}
	return path
}

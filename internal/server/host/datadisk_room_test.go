// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/server/disk"
	"evensong/internal/server/statedir"
	"evensong/internal/testing/testwait"
)

// TestSmallDisk: a log that would not fit on the disk gets snapshots in time.
func TestSmallDisk(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	k.size.Store(8 << 20)
	k.run("disk")
	k.confirmed()
	for i := range 20 { // the state keeps nothing of them
		k.commit(make([]byte, 512<<10))
		testwait.Until(t, func() bool { return disk.Bytes(k.dir) < 6<<20 }, fmt.Sprint("a snapshot after update ", i), "\n", &k.log)
	}
}

// TestDiskFilledByOthers: the daemon writes from its reserve, and says that its disk is full until there is room again.
func TestDiskFilledByOthers(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	k.size.Store(64 << 20)
	k.run("disk")
	k.confirmed()
	testwait.Until(t, func() bool { return sizeOfFile(k.dir+"/"+reserveFile) == reserveBytes }, "the reserve")
	k.size.Store(reserveBytes + disk.Bytes(k.dir))
	k.await("a full disk", func(s *api.DataState) bool { return s.Voters[0].Disk == "is full" })
	k.commit(make([]byte, 100<<10))
	k.crash()
	k.run("disk")
	k.confirmed()
	k.size.Store(64 << 20)
	k.await("room", func(s *api.DataState) bool { return s.Voters[0].Disk == "" })
	testwait.Until(t, func() bool { return sizeOfFile(k.dir+"/"+reserveFile) == reserveBytes }, "the reserve")
}

// TestFullDiskInMemory: updates in memory do not wait for a repair that finds no room.
func TestFullDiskInMemory(t *testing.T) {
	k, _ := filled(t, "memory", time.Millisecond)
	k.host.Close()
	k.run("memory")
	k.full.Store(true)
	k.edit("data/log-*", removed)
	k.logged("cannot write replicated data", 1)
	k.confirmed()
	k.full.Store(false)
	k.logged(wholeLine, 1)
}

// Updates commit while a snapshot hangs beside the log. The log keeps all that a crash in that time would need.
func TestSnapshotThatHangs(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir(), dataLog: 100 << 10}
	k.run("disk")
	k.confirmed()
	k.snap.Lock()
	release := sync.OnceFunc(k.snap.Unlock)
	defer release()
	k.commit(make([]byte, 200<<10))
	testwait.Until(t, func() bool { return k.waiting.Load() > 0 }, "a snapshot")
	for range 3 { // each causes a later snapshot, which must wait
		committed := k.commit(make([]byte, 200<<10))
		if k.stored() < committed {
			t.Fatalf("%d of %d entries are on disk", k.stored(), committed)
		}
	}
	release()
	testwait.Until(t, func() bool {
		k.confirmed()
		return disk.Bytes(k.dir) < 100<<10 && len(k.files("data/snapshot-*")) == 1
	}, "one snapshot in place of the log")
}

// Stop waits only a short time for a write that hangs. That write keeps the next daemon out of the directory.
func TestLastWriteKeepsLock(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir(), dataLog: 100 << 10}
	k.run("disk")
	k.confirmed()
	k.snap.Lock()
	release := sync.OnceFunc(k.snap.Unlock)
	defer release()
	committed := k.commit(make([]byte, 200<<10))
	testwait.Until(t, func() bool { return k.waiting.Load() > 0 }, "a snapshot")
	k.host.Stop()
	<-k.host.Done()
	next, err := statedir.Open(statedir.Config{Path: k.dir})
	if err == nil {
		next.Abandon()
		t.Error("the directory is free, although the stopped daemon still writes a snapshot")
	}
	release()
	<-k.host.core.stateDir.Done()
	k.run("disk")
	if k.confirmed() <= committed {
		t.Error("the next daemon has lost entries")
	}
}

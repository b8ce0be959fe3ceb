// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/server/disk"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/transport"
	"evensong/internal/server/wal"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// Facts that the manual states about the state directory.
const (
	reserveFile  = "reserve"
	reserveBytes = 4 << 20
	noticeFile   = "unacknowledged"
	copiesKept   = 3
)

// moody is a directory of a disk that is full at times.
type moody struct {
	wal.Folder
	full    *atomic.Bool
	snap    *sync.Mutex   // while it is held, no snapshot can begin
	waiting *atomic.Int32 // snapshots that wait for it
}

// sized is a disk that has only a state directory.
type sized struct {
	disk.Volume
	state string
	size  *atomic.Int64 // zero: unknown
}

func (s sized) Space() (free, size int64) {
	return s.size.Load() - disk.Bytes(s.state) - s.Reserve(), s.size.Load()
}

func sizeOfFile(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

type moodyFile struct {
	wal.File
	full *atomic.Bool
}

func (m moody) Create(name string) (wal.File, error) {
	if strings.HasPrefix(name, "snapshot-") {
		m.waiting.Add(1)
		m.snap.Lock()
		m.waiting.Add(-1)
		defer m.snap.Unlock()
	}
	f, err := m.Folder.Create(name)
	return moodyFile{f, m.full}, err
}

func (m moody) Append(name string) (wal.File, error) {
	f, err := m.Folder.Append(name)
	return moodyFile{f, m.full}, err
}

func (f moodyFile) Write(b []byte) (int, error) {
	if f.full.Load() {
		return 0, syscall.ENOSPC
	}
	return f.File.Write(b)
}

// keeper is a cluster with one daemon that keeps its data in a directory.
type keeper struct {
	t       *testing.T
	dir     string
	host    *Host
	node    *node.Machine
	full    atomic.Bool
	size    atomic.Int64 // of the disk
	snap    sync.Mutex
	waiting atomic.Int32
	pause   time.Duration // between checks of the files
	fail    error         // of each start; nil: it succeeds
	log     testtext.Buffer
	logGate sync.Mutex
	n       uint64

	memory   goruntime.Memory
	dataLog  int                // see node.Config
	editDisk func(*disk.Config) // may be nil
}

// Write adds to the log. It hangs while logGate is held.
func (k *keeper) Write(b []byte) (int, error) {
	k.logGate.Lock()
	defer k.logGate.Unlock()
	return k.log.Write(b)
}

func (k *keeper) start(durability string) error {
	cfg := Config{
		Name: "a", Transport: transport.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")}, StateDir: k.dir, DataOnDisk: durability == "disk",
		Logger:     slog.New(slog.NewTextHandler(k, nil)),
		Slack:      testwait.Slack,
		Memory:     k.memory,
		checkPause: k.pause,
		EditDisk: func(c *disk.Config) {
			c.Files = moody{c.Files.(wal.Folder), &k.full, &k.snap, &k.waiting}
			c.Volume = sized{c.Volume, k.dir, &k.size}
			if k.editDisk != nil {
				k.editDisk(c)
			}
		},
	}
	var err error
	k.host, err = Start(cfg, func(b Boot) (Machine, error) {
		if k.fail != nil {
			return nil, k.fail
		}
		n := node.Config{Me: evs.ProcID{Name: "a"}, Accelerated: true, DataVoters: []string{"a"}, DataDurable: cfg.DataOnDisk, Started: uint64(time.Now().UnixMicro())}
		n.DataLog = k.dataLog
		b.Configure(&n)
		k.node, err = node.New(n, b.Rand, 0)
		return k.node, err
	})
	return err
}

// counted returns how many of the first entries of a log begin the data, or come from keeper.update.
func counted(r *replica.Machine, entries update.Position) uint64 {
	n, leave := min(entries, 1), update.AppendLeave(nil, 0)
	for p := range entries {
		if u := r.Update(p); len(u) == len(leave) && u[0] == leave[0] {
			n++
		}
	}
	return uint64(n)
}

// commits waits until n counted entries are committed, and fails if there are more.
func (k *keeper) commits(n uint64) {
	k.t.Helper()
	var now uint64
	testwait.Until(k.t, func() bool {
		do(k.t, k.host, func() { now = counted(k.node.Replica(), k.node.Replica().Committed()) })
		return now >= n
	}, n, "committed entries\n", &k.log)
	if now > n {
		k.t.Errorf("%d entries are committed, want %d", now, n)
	}
}

func (k *keeper) status() (s api.DataState) {
	k.t.Helper()
	do(k.t, k.host, func() { s = k.host.DataState(k.node) })
	return s
}

// await returns the first status that is as wanted.
func (k *keeper) await(what string, wanted func(s *api.DataState) bool) (s api.DataState) {
	k.t.Helper()
	testwait.Until(k.t, func() bool { s = k.status(); return wanted(&s) }, what, "\n", &k.log)
	return s
}

func (k *keeper) update() {
	k.n++
	k.submit(update.AppendLeave(nil, update.Registration(k.n)))
}

// input passes an input to the machine in the loop, and performs its effects.
func (k *keeper) input(f func(m *node.Machine, now time.Duration, fx *Effects)) {
	k.t.Helper()
	if err := k.host.Change(k.t.Context(), f); err != nil {
		k.t.Fatal(err)
	}
}

func (k *keeper) submit(update []byte) {
	k.input(func(m *node.Machine, now time.Duration, fx *Effects) { m.Update(now, update, fx) })
}

// TestFullDisk: updates wait while the disk is full, and the daemon continues. Committed updates survive a crash.
func TestFullDisk(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	k.run("disk")
	k.confirmed()
	s := k.await("a limit", func(s *api.DataState) bool { return s.Limit > 0 })
	lacksCounts := s.Writes == 0 || s.WriteTime <= 0 || s.LogBytes == 0
	if lacksCounts || s.Limit != data.DefaultBytes || disk.Bytes(k.dir) < 100 {
		t.Errorf("%+v, %d bytes on disk", s, disk.Bytes(k.dir))
	}
	before := k.status().Updates
	k.full.Store(true)
	k.update()
	s = k.await("a full disk", func(s *api.DataState) bool { return !s.Commits })
	isMisreported := !strings.Contains(s.Reason, "the disk of a is full") || s.Durability != "disk" || s.Updates != before
	hasFullVoter := len(s.Voters) == 1 && !s.Voters[0].Complete && s.Voters[0].Disk == "is full"
	if isMisreported || !hasFullVoter || !strings.Contains(s.Disk, "no space") {
		t.Errorf("status of a full disk: %+v", s)
	}
	k.full.Store(false)
	updated := func(s *api.DataState) bool { return s.Updates > before }
	k.await("the update", updated)
	if s := k.await("room on the disk", func(s *api.DataState) bool { return s.Commits && s.Voters[0].Disk == "" }); s.Disk != "" {
		t.Errorf("status when the disk has room again: %+v", s)
	}
	k.crash()
	for _, want := range []string{"cannot write replicated data to disk", "no space left on device", "the daemon can write replicated data to disk again"} {
		if !strings.Contains(k.log.String(), want) {
			t.Errorf("the log does not say %q:\n%s", want, k.log.String())
		}
	}
	if n := k.stored(); n <= update.Position(before) {
		t.Errorf("%d entries are on disk, want more than %d", n, before)
	}
}

// TestLittleMemory: the log says in time that the data may become too large for the machine.
func TestLittleMemory(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	k.run("memory")
	do(t, k.host, func() {
		k.host.core.cfg.Memory = goruntime.Memory{Bytes: 400 << 20, By: "a test"}
		use := func(bytes, limit int) {
			k.host.core.data.memory.warn(k.host.core, dataserver.Usage{Bytes: bytes << 20, Limit: limit << 20})
		}
		use(99, 512)
		use(101, 100) // locks in the reserve
		if strings.Contains(k.log.String(), "more memory") {
			t.Error("a warning of data that fit")
		}
		use(101, 512)
		use(102, 512)
	})
	k.host.Close()
	if n := strings.Count(k.log.String(), "may need more memory than is available"); n != 1 {
		t.Errorf("%d warnings", n)
	}
}

// TestLongLog: a snapshot takes the place of old updates on disk, too.
func TestLongLog(t *testing.T) {
	testlong.Test(t, "a log that is long enough for a snapshot")
	k := &keeper{t: t, dir: t.TempDir()}
	k.run("disk")
	var n update.Position
	update := func(b []byte) { n = k.commit(b) }
	const snapshots = "data/snapshot-*[0-9a-f]"
	first := ""
	for range 3 {
		old := k.files(snapshots)
		for range 80 { // 20 MiB, of which the state keeps nothing
			update(make([]byte, 256<<10))
		}
		testwait.Until(t, func() bool { return !slices.Equal(old, k.files(snapshots)) }, "a new snapshot")
		update([]byte{1})
		k.crash()
		if k.stored() < n {
			t.Errorf("%d of %d entries are on disk", k.stored(), n)
		}
		k.run("disk")
		if first == "" {
			first = k.files("data/log-*")[0]
		}
	}
	update([]byte{1})
	k.host.Close()
	if _, err := os.Stat(first); err == nil || len(k.files("data/snapshot-*")) != 1 {
		t.Errorf("old files are still there: %v", k.files("data/*"))
	}
}

// TestDataInMemory: an orderly stop keeps the data, also if the next start fails. A crash does not bring back data from
// an earlier stop.
func TestDataInMemory(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	for _, x := range []struct {
		want  uint64 // committed entries, with the list of voters and one more update
		crash bool
	}{{2, false}, {3, false}, {4, true}, {2, false}, {3, false}} {
		k.fail = errors.New("the address is in use")
		if err := k.start("memory"); !errors.Is(err, k.fail) {
			t.Fatal(err)
		}
		k.fail = nil
		k.run("memory")
		k.commits(x.want - 1)
		k.update()
		k.commits(x.want)
		if x.crash {
			k.crash()
		} else if err := k.host.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestWrongData: when the data of a daemon is found to be wrong, its disk drops the data. At the next start, the daemon
// copies the data of the others.
func TestWrongData(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	k.run("disk")
	k.update()
	k.commits(2)
	k.input(func(m *node.Machine, now time.Duration, fx *Effects) {
		m.HandleDataEffects(now, nil, &dataserver.Effects{Fault: dataserver.FaultDiffers}, fx)
	})
	s := k.status()
	if err := k.host.Close(); err != nil {
		t.Fatal(err)
	}
	if s.Commits || !strings.Contains(s.Reason, "restart this daemon") || !strings.Contains(k.log.String(), s.Reason) {
		t.Errorf("%+v", s)
	}
	if m, err := wal.Read(wal.Folder(filepath.Join(k.dir, disk.DataDir))); m != nil && m.Epoch != 0 || err != nil {
		t.Errorf("the disk has %+v, %v", m, err)
	}
}

// An operator frees much space while the daemon writes a snapshot. The disk is not short of room afterwards.
func TestRoomDuringSnapshot(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	k.size.Store(64 << 20)
	k.run("disk")
	k.confirmed()
	k.snap.Lock()
	release := sync.OnceFunc(k.snap.Unlock)
	defer release()
	k.commit(make([]byte, 700<<10))
	k.size.Store(reserveBytes + disk.Bytes(k.dir) + 400<<10)
	k.await("a full disk and a snapshot", func(s *api.DataState) bool {
		return k.waiting.Load() > 0 && s.Voters[0].Disk == "is full"
	})
	k.size.Store(100 << 30)
	k.await("free space", func(*api.DataState) bool {
		tight := true
		do(t, k.host, func() { tight = k.node.Disk().IsTight() })
		return !tight
	})
	release()
	k.confirmed()
	k.await("room", func(s *api.DataState) bool { return s.Voters[0].Disk == "" })
}

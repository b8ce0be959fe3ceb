// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/daemon"
	"evensong/internal/cli/monitor"
	"evensong/internal/proto/node"
	"evensong/internal/server/disk"
	"evensong/internal/server/setup"
	"evensong/internal/server/wal"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testrig"
)

// A diskFault is the behavior of a faultyDisk.
type diskFault int32

const (
	diskWorks diskFault = iota
	diskHangs
	diskFails
	diskFull
	diskNearlyFull
	diskCrawls // each sync takes crawlTime
	diskNarrow // it writes 1 MB a second
)

const crawlTime = 12 * time.Second

// A faultyDisk is the volume of a daemon's data.
type faultyDisk struct {
	disk.Volume
	fault    atomic.Int32
	unsynced atomic.Int64 // bytes
}

func (d *faultyDisk) has(f diskFault) bool { return diskFault(d.fault.Load()) == f }

func (d *faultyDisk) Space() (free, size int64) {
	if d.has(diskFull) || d.has(diskNearlyFull) {
		return 1 << 20, 1 << 30
	}
	return 400 << 20, 1 << 30
}

type faultyDir struct {
	wal.Dir
	disk *faultyDisk
}

func (d faultyDir) Create(name string) (wal.File, error) {
	f, err := d.Dir.Create(name)
	return faultyFile{f, d.disk}, err
}

func (d faultyDir) Append(name string) (wal.File, error) {
	f, err := d.Dir.Append(name)
	return faultyFile{f, d.disk}, err
}

type faultyFile struct {
	wal.File
	disk *faultyDisk
}

func (f faultyFile) Write(b []byte) (int, error) {
	f.disk.unsynced.Add(int64(len(b)))
	return f.File.Write(b)
}

func (f faultyFile) WriteAt(b []byte, offset int64) (int, error) {
	f.disk.unsynced.Add(int64(len(bytes.TrimRight(b, string(b[max(len(b)-1, 0):]))))) // without the filler
	return f.File.WriteAt(b, offset)
}

func (f faultyFile) Sync() error {
	for f.disk.has(diskHangs) {
		time.Sleep(time.Second)
	}
	unsynced := f.disk.unsynced.Swap(0)
	switch {
	case f.disk.has(diskNarrow):
		time.Sleep(time.Duration(unsynced) * time.Microsecond)
	case f.disk.has(diskFails):
		return syscall.EIO
	case f.disk.has(diskFull):
		return syscall.ENOSPC
	case f.disk.has(diskCrawls):
		time.Sleep(crawlTime)
	}
	return nil
}

// A trio is a cluster in virtual time. Its daemons are a, b and c, and a string such as "ab" lists some of them.
type trio struct {
	t       *testing.T
	fixture *testdaemon.Fixture
	dir     string
	rigs    map[rune]*rig
	disks   map[rune]*faultyDisk
}

func newTrio(t *testing.T) *trio {
	return &trio{t, testdaemon.New(t), t.TempDir(), map[rune]*rig{}, map[rune]*faultyDisk{}}
}

func trioAddr(name rune) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(name))
}

// start starts daemons. By default, all three are voters.
func (s *trio) start(names string, changes ...func(*daemon.Config)) {
	for _, name := range names {
		l := newMemoryListener()
		d := &faultyDisk{}
		defaults := func(c *daemon.Config) {
			c.Name = string(name)
			c.Cluster = "trio"
			c.Voters = []string{"a", "b", "c"}
			c.Bind = trioAddr(name)
			c.Peers = []netip.AddrPort{trioAddr('a'), trioAddr('b'), trioAddr('c')}
			c.StateDir = filepath.Join(s.dir, c.Name)
			for _, change := range changes {
				change(c)
			}
		}
		r := &rig{t: s.t, connect: l.dial}
		r.start(s.fixture, []func(*daemon.Config){defaults}, testrig.NewCluster, func(c *setup.Config) {
			c.ListenEtcd = func(string, string) (net.Listener, error) { return l, nil }
			c.EditDisk = func(files *disk.Config) {
				d.Volume = files.Volume
				files.Volume = d
				files.Files = faultyDir{files.Files, d}
			}
		})
		s.t.Cleanup(func() { d.fault.Store(int32(diskWorks)) })
		s.rigs[name] = r
		s.disks[name] = d
	}
}

// run starts daemons, and writes a key at the first one.
func (s *trio) run(names string, changes ...func(*daemon.Config)) {
	s.start(names, changes...)
	time.Sleep(2 * time.Second)
	s.rigs[rune(names[0])].put(names, "a good value")
	// Each daemon stores the commit a moment later, and the end of the wait for earlier locks. It measures its disk at
	// full seconds. A fault must race with none of these.
	time.Sleep(5100 * time.Millisecond)
}

func (s *trio) stop(names string) {
	for _, name := range names {
		s.check(s.rigs[name].Close())
	}
}

// wipe removes the data of stopped daemons.
func (s *trio) wipe(names string) {
	for _, name := range names {
		s.check(os.RemoveAll(filepath.Join(s.dir, string(name), disk.DataDir)))
	}
}

func (s *trio) setDisks(names string, f diskFault) {
	for _, name := range names {
		s.disks[name].fault.Store(int32(f))
	}
}

// spoilLog changes a value in the memory of daemons, so that a daemon that copies their log gets other data.
func (s *trio) spoilLog(names string) {
	for _, name := range names {
		s.check(s.rigs[name].server().Host.Read(s.t.Context(), func(m *node.Machine, _ time.Duration) {
			for at := range m.Replica().Committed() {
				_, rest, _ := bytes.Cut(m.Replica().Update(at), []byte("a good "))
				copy(rest, "V")
			}
		}))
	}
}

// write tries to write a new key at daemon a.
func (s *trio) write() error {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
	defer cancel()
	time.Sleep(time.Millisecond) // for a new key
	_, err := s.rigs['a'].Put(ctx, &pb.PutRequest{Key: []byte(time.Now().String()), Value: make([]byte, 64<<10)})
	return err
}

// get returns the status and the body of a path at daemon a. The path begins with the port: admin or etcd.
func (s *trio) get(path string) (int, string) {
	a := s.rigs['a']
	path, isEtcd := strings.CutPrefix(path, "etcd")
	if isEtcd {
		answer := must(a.web.Get(a.EtcdURL() + path))
		s.check(answer.Body.Close())
		return answer.StatusCode, ""
	}
	w := httptest.NewRecorder()
	a.MetricsHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+path, nil))
	return w.Code, w.Body.String()
}

// reach lets the operator's commands reach daemon a.
func (s *trio) reach() monitor.Reach {
	const token = "0123456789abcdef0123456789abcdef"
	file := filepath.Join(s.dir, "token")
	s.check(os.WriteFile(file, []byte(token), 0o600))
	l := newMemoryListener()
	web := &http.Server{Handler: must(s.rigs['a'].AdminHandler(token))}
	go func() { _ = web.Serve(l) }()
	s.t.Cleanup(func() { _ = web.Close() })
	return monitor.Reach{Admin: []string{l.Addr().String()}, Dir: s.dir, TokenFile: file, Dial: l.dial}
}

func (s *trio) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/daemon"
	"evensong/internal/cli/monitor"
	"evensong/internal/proto/node"
	"evensong/internal/server/disk"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testrig"
)

const crawlTime = 12 * time.Second

var (
	diskWorks      = network.DiskFaults{}
	diskHangs      = network.DiskFaults{HungDisk: true}
	diskFails      = network.DiskFaults{FailingDisk: true}
	diskFull       = network.DiskFaults{FullDisk: true}
	diskNearlyFull = network.DiskFaults{NearlyFullDisk: true}
	diskCrawls     = network.DiskFaults{SlowDisk: crawlTime}
	diskNarrow     = network.DiskFaults{DiskByteTime: time.Microsecond}
)

// A trio is a cluster in virtual time. Its daemons are a, b and c, and a string such as "ab" lists some of them.
type trio struct {
	t       *testing.T
	fixture *testdaemon.Fixture
	dir     string
	rigs    map[rune]*rig
}

func newTrio(t *testing.T) *trio {
	return &trio{t, testdaemon.New(t), t.TempDir(), map[rune]*rig{}}
}

func trioAddr(name rune) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(name))
}

// start starts daemons. By default, all three are voters.
func (s *trio) start(names string, changes ...func(*daemon.Config)) {
	for _, name := range names {
		l := newMemoryListener()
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
		r.start(s.fixture, []func(*daemon.Config){defaults}, testrig.NewCluster, l.attach)
		s.t.Cleanup(func() { s.setDisks(string(name), diskWorks) })
		s.rigs[name] = r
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

func (s *trio) setDisks(names string, f network.DiskFaults) {
	for _, name := range names {
		h := s.fixture.Host(trioAddr(name))
		h.Locked(func() { h.DiskFaults = f })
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

// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testetcd/realetcd"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// TestMoveAndKill moves the data of a kube-apiserver from etcd to daemons, and then adds objects while they are killed.
func TestMoveAndKill(t *testing.T) {
	outside.Long(t)
	ca, dir := testcert.New(t), t.TempDir()
	want := &objects{all: map[string]stored{}}

	etcd := realetcd.Start(t, realetcd.Options{})
	s := startAPIServer(t, ca, "--etcd-servers="+etcd.URL)
	want.add(s, 1000, func() {})
	want.addOne(s, "large-moved", strings.Repeat("m", 1<<20))
	s.Stop(syscall.SIGKILL)

	identity := ca.Named("kube-apiserver")
	cert, key := ca.Sign(nil).Files(t, dir, "daemon")
	c := cluster.Start(t, cluster.Options{
		Flags: []string{"--tls-certificate", cert, "--tls-key", key},
		TLS:   &tls.Config{RootCAs: ca.Pool, Certificates: []tls.Certificate{identity.TLS}},
	})
	file := filepath.Join(dir, "export")
	outside.Run(t, c.Command("data", "export", "--etcd", etcd.URL, "-f", file))
	etcd.Stop()
	outside.Run(t, c.Command("data", "import", "--server", c.Daemons[0].Addr, file))
	for _, d := range c.Daemons { // from here on, the port demands a certificate
		d.Args = append(d.Args, "--tls-client-ca", ca.File(dir))
	}
	outside.KillInTurn(c, func() {})

	cert, key = identity.Files(t, dir, "client")
	flags := []string{"--etcd-servers=" + strings.Join(c.URLs(), ","),
		"--etcd-cafile=" + ca.File(dir), "--etcd-certfile=" + cert, "--etcd-keyfile=" + key}
	s = startAPIServer(t, ca, flags...)
	moved, version := s.list()
	want.compare(t, "the list after the move", moved)

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	var seen map[string]stored
	watched := make(chan error, 1)
	go func() {
		var err error
		seen, err = s.watch(ctx, version, "large-last")
		watched <- err
	}()
	for range 2 {
		for _, d := range c.Daemons {
			want.add(s, 400, d.Kill)
			want.add(s, 300, d.Start)
			d.AwaitReady()
		}
	}
	want.addOne(s, "large-last", strings.Repeat("l", 1<<20))
	outside.Check(t, <-watched)
	maps.Copy(seen, moved)
	want.compare(t, "the watch", seen)
	listed, _ := s.list()
	want.compare(t, "the list after the kills", listed)

	// A new kube-apiserver without a cache shows what the daemons have on their disks.
	s.Stop(syscall.SIGKILL)
	for _, d := range c.Daemons {
		d.Kill()
	}
	for _, d := range c.Daemons {
		d.Start()
	}
	listed, _ = startAPIServer(t, ca, append(flags, "--watch-cache=false")...).list()
	want.compare(t, "the list after a restart of everything", listed)
	t.Logf("%d objects, %d of them moved; %d requests were repeated", len(listed), len(moved), want.repeats)
}

// objects has the ConfigMaps that kube-apiserver has acknowledged.
type objects struct {
	sync.Mutex
	all     map[string]stored
	repeats int
}

func (o *objects) addOne(s *apiServer, name, value string) {
	v, repeats, err := s.create(name, value)
	if err != nil {
		s.t.Error(err)
	}
	o.Lock()
	defer o.Unlock()
	o.all[name] = v
	o.repeats += repeats
}

// add creates n objects with several callers. It calls meanwhile when a quarter of them is under way.
func (o *objects) add(s *apiServer, n int, meanwhile func()) {
	var callers sync.WaitGroup
	var next atomic.Int64
	first, quarter := len(o.all), make(chan struct{})
	for range 8 {
		callers.Go(func() {
			for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
				if i == n/4 {
					close(quarter)
				}
				if name := fmt.Sprint("object-", first+i); !s.t.Failed() {
					o.addOne(s, name, strings.Repeat(name, 50))
				}
			}
		})
	}
	<-quarter
	meanwhile()
	callers.Wait()
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// compare checks names, values and resource versions.
func (o *objects) compare(t *testing.T, what string, got map[string]stored) {
	t.Helper()
	for name, want := range o.all {
		if g := got[name]; g != want {
			t.Fatalf("%s has %s at version %q with %d bytes, want version %s with %d bytes",
				what, name, g.version, len(g.value), want.version, len(want.value))
		}
	}
	if len(got) != len(o.all) {
		t.Fatalf("%s has %d objects, want %d", what, len(got), len(o.all))
	}
}

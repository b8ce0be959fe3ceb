// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net"
	"runtime"
	"testing"
	"time"

	"evensong/internal/admin/ping"
	"evensong/internal/server/seal"
)

// Before daemon a starts, its host measures the paths to the others: b runs, c has a key, and d is stopped.
func TestBefore(t *testing.T) {
	s := newSite(t, "a", "b", "c", "d")
	conns, c := []*net.UDPConn{s.listenUDP("a"), s.listenUDP("b"), s.listenUDP("c")}, s.config("")
	if _, err := Before(t.Context(), &c, 0); err == nil {
		t.Error("the address is taken, and there was no error")
	}
	conns[0].Close()
	key, err := seal.NewKey(seal.Draw())
	if err != nil {
		t.Fatal(err)
	}
	keys, err := seal.NewKeys(key)
	if err != nil {
		t.Fatal(err)
	}
	box := seal.New(keys)
	for _, there := range conns[1:] {
		go func() {
			b := make([]byte, 1<<16)
			for {
				n, from, err := there.ReadFromUDPAddrPort(b)
				if err != nil {
					return
				}
				a := ping.Answer(b[:n], c.Cluster, "b", time.Now())
				if there == conns[2] {
					a = box.Seal(nil, a)
				}
				_, _ = there.WriteToUDPAddrPort(a, from)
			}
		}()
	}
	ds, err := Before(t.Context(), &c, 0)
	if err != nil || len(ds) != 1 || ds[0].Name != "a" || len(ds[0].Paths) != 3 {
		t.Fatalf("%+v, %v", ds, err)
	}
	b, sealed, stopped := ds[0].Paths[0], ds[0].Paths[1], ds[0].Paths[2]
	if b.To != "b" || b.Name != "b" || b.Answered == 0 || b.OtherCluster {
		t.Errorf("b: %+v", b)
	}
	if sealed.Name != "" || sealed.Ignored != "sealed" {
		t.Errorf("c, which has a key: %+v", sealed)
	}
	if stopped.Name != "" || runtime.GOOS == "linux" && stopped.Fault != "refused" {
		t.Errorf("d, which is stopped: %+v", stopped)
	}
}

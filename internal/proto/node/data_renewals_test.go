// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// busyHolder returns a client with a session and its KEEP, while the returned puts fill the input of its daemon.
func busyHolder(t *testing.T) (c *cluster, x *nativeConn, keep []byte, puts []*dataserver.Call) {
	t.Helper()
	c = newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b"}
		cfg.Membership.Features = evs.AllFeatures
		cfg.EtcdPort = true
		cfg.InputMemory = 1 << 20
	}, "a", "b")
	c.announcePort(0, false)
	x = c.dialData(0, "x")
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	grant := data.StoreUpdate{Do: data.StoreGrant, Lease: 5, TTL: time.Minute}
	c.startCalls(&dataserver.Call{Do: dataserver.CallUpdate, Pass: dataserver.RootPass, Update: grant})
	c.Pass(100 * time.Millisecond)
	keep = frame.AppendNativeKeep(nil, 1, uint64(c.registration(77)))
	c.send(x.testConn, keep)
	c.Pass(500 * time.Millisecond)
	c.dataEvents(x)
	for range MaxCalls {
		puts = append(puts, putCall('k', 100_000))
	}
	c.startCalls(puts...)
	return c, x, keep, puts
}

func (c *cluster) startCalls(calls ...*dataserver.Call) {
	c.nodes[0].m.HandleCalls(c.Now, calls, &c.nodes[0].fx)
	c.after(0)
}

func TestRenewalsPassUpdates(t *testing.T) {
	c, x, keep, puts := busyHolder(t)
	renewal := &dataserver.Call{Do: dataserver.CallUpdate, Pass: dataserver.RootPass}
	renewal.Update = data.StoreUpdate{Do: data.StoreRenew, Leases: []int64{5}}
	c.startCalls(renewal)
	c.send(x.testConn, keep[:3]) // a read can end within a header
	c.send(x.testConn, keep[3:])
	for half := puts[len(puts)/2]; half.Result == nil && half.Err == nil; {
		c.Pass(100 * time.Microsecond)
	}
	if len(x.got) == 0 {
		t.Error("the KEEP waits behind the puts")
	}
	if len(renewal.Leases) != 1 || renewal.Leases[0].TTL != time.Minute {
		t.Errorf("the renewal waits behind the puts: %v, %v", renewal.Leases, renewal.Err)
	}
}

func TestReserveIsBounded(t *testing.T) {
	c, x, keep, _ := busyHolder(t)
	flood := bytes.Repeat(keep, 1000)
	n := c.nodes[0]
	taken := n.m.HandleInput(c.Now, x.id, flood, &n.fx)
	if taken == 0 || taken > reserveBytes {
		t.Errorf("the node has taken %d bytes while its input is full", taken)
	}
}

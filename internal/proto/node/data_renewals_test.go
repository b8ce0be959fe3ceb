// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// newHolder returns a client with a session and its KEEP, at a daemon with little input memory.
func newHolder(t *testing.T) (c *cluster, x *nativeConn, keep []byte) {
	t.Helper()
	c = newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b"}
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
	return c, x, keep
}

// busyHolder returns a client with a session and its KEEP, while the returned puts fill the input of its daemon.
func busyHolder(t *testing.T) (c *cluster, x *nativeConn, keep []byte, puts []*dataserver.Call) {
	t.Helper()
	c, x, keep = newHolder(t)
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

// renewalCall renews the lease that newHolder has granted.
func renewalCall() *dataserver.Call {
	renew := data.StoreUpdate{Do: data.StoreRenew, Leases: []int64{5}}
	return &dataserver.Call{Do: dataserver.CallUpdate, Pass: dataserver.RootPass, Update: renew}
}

func TestRenewalsPassUpdates(t *testing.T) {
	c, x, keep, puts := busyHolder(t)
	renewal := renewalCall()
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

// A connection gets its reserve back when its own frames are done, even if other clients still fill the input.
func TestReserveReturns(t *testing.T) {
	c, x, keep, puts := busyHolder(t)
	var frames []byte
	for len(frames) < reserveBytes {
		frames = frame.AppendNativeUpdate(frames, 0, update.AppendRegister(nil, 77))
	}
	c.send(x.testConn, append(frames, keep...))
	for half := puts[len(puts)/2]; half.Result == nil && half.Err == nil; {
		c.Pass(100 * time.Microsecond)
	}
	if len(x.rest) > 0 {
		t.Errorf("the KEEP waits behind the puts, with %d bytes of short frames", len(x.rest))
	}
}

// Senders take turns while the input is full. So a KEEP behind a large update does not wait for the end of a flood.
func TestFullInputTakesTurns(t *testing.T) {
	const senders, messages = 8, 200
	c, x, keep := newHolder(t)
	var others []*testConn
	for i := range senders {
		others = append(others, c.connect(0, fmt.Sprint("s", i), false))
	}
	body := make([]byte, 10_000)
	for i, k := range others {
		agreed := frame.MulticastType(evs.Agreed, false)
		message := frame.AppendMulticast(nil, fmt.Sprintf("#s%d#a", i), agreed, 1, []string{"g"}, body)
		c.send(k, bytes.Repeat(message, messages))
	}
	o := update.Operation{Client: c.registration(77), Number: 1, Space: "s", Object: "m"}
	put := frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", make([]byte, 300_000)))
	c.send(x.testConn, append(put, keep...))
	if len(x.rest) == 0 {
		t.Fatal("the input is not full")
	}
	for len(x.rest) > 0 && len(others[0].rest) > messages*len(body)/2 {
		c.Pass(100 * time.Microsecond)
	}
	if len(x.rest) > 0 || x.closed {
		t.Errorf("the KEEP waits behind half of the flood, with %d bytes; closed: %t", len(x.rest), x.closed)
	}
}

func TestRenewalPassesLargePut(t *testing.T) {
	c, _, _ := newHolder(t)
	large, renewal := putCall('k', data.LargeBytes), renewalCall()
	c.startCalls(large, renewal)
	c.Pass(500 * time.Millisecond)
	if len(renewal.Leases) != 1 || renewal.Revision >= large.Revision {
		t.Errorf("the renewal has revision %d, and the put %d: %v", renewal.Revision, large.Revision, renewal.Err)
	}
}

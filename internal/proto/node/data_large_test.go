// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

const largeValue = 3 << 20

// largeCluster has one daemon with etcd's keys, and these limits for the queues of its clients.
func largeCluster(t *testing.T, hard, all int) *cluster {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a"}
		cfg.EtcdPort = true
		cfg.SessionBytes = hard / 4
		cfg.SessionHardBytes = hard
		cfg.QueueMemory = all
	}, "a")
	c.announcePort(0, false)
	return c
}

func putCall(key byte, bytes int) *dataserver.Call {
	put := data.Op{Kind: data.OpPut, Keys: data.Keys{Key: []byte{key}}, Value: make([]byte, bytes)}
	u := data.StoreUpdate{Do: data.StoreTxn, Txn: data.Txn{Then: []data.Op{put}}}
	return &dataserver.Call{Do: dataserver.CallUpdate, Pass: dataserver.RootPass, Update: u}
}

// putLarge puts a large value for each letter of keys, all at once.
func (c *cluster) putLarge(keys string) {
	var calls []*dataserver.Call
	for _, key := range []byte(keys) {
		calls = append(calls, putCall(key, largeValue))
	}
	c.startCalls(calls...)
	c.Pass(200 * time.Millisecond)
	for _, call := range calls {
		if call.Finish() != nil || call.Result == nil {
			c.t.Fatalf("a put has no result: %v", call.Err)
		}
	}
}

// A largeReader is a program with a copy of etcd's keys.
type largeReader struct {
	*nativeConn
	keys    map[string]int // the lengths of the values
	begun   int            // counts the first parts
	isWhole bool
	refusal string
}

func (c *cluster) openStore(number uint32) *largeReader {
	r := &largeReader{nativeConn: c.dialData(0, fmt.Sprint("r", number))}
	c.openKeys(r.nativeConn, number)
	return r
}

// readCopies lets programs read for a while, and ask for further parts.
func (c *cluster) readCopies(readers ...*largeReader) {
	for range 30 {
		c.Pass(10 * time.Millisecond)
		for _, r := range readers {
			if r.closed {
				c.t.Fatalf("LARGE-CLOSES: the connection has ended: %s", r.reason)
			}
			r.deaf = false
			c.drain(c.nodes[0], r.id)
			c.after(0)
			for _, b := range c.bodies(r.nativeConn) {
				c.readFrame(r, b.t, b.b)
			}
		}
	}
}

func (c *cluster) readFrame(r *largeReader, t frame.NativeType, body []byte) {
	switch t {
	case frame.NativeCopy:
		p, _ := frame.ParseNativeCopy(body)
		if p.Flags&frame.NativeCopyFirst != 0 {
			r.keys = map[string]int{}
			r.begun++
		}
		for e := range p.Entries.All() {
			r.keys[string(e.Key)] = len(e.Value)
		}
		r.isWhole = p.Flags&frame.NativeCopyLast != 0
		c.send(r.testConn, frame.AppendNativeMore(nil, p.Copy))
	case frame.NativeChange:
		x, _ := frame.ParseNativeChange(body)
		for e := range x.Changes.All() {
			r.keys[string(e.Key)] = len(e.Value)
		}
	case frame.NativeReject:
		reject, _ := frame.ParseNativeReject(body)
		r.refusal = reject.Sentence
	default:
	}
}

func (c *cluster) wantKeys(r *largeReader, keys string) {
	c.t.Helper()
	want := map[string]int{}
	for _, key := range keys {
		want[string(key)] = largeValue
	}
	if !r.isWhole || fmt.Sprint(r.keys) != fmt.Sprint(want) {
		c.t.Errorf("the copy is whole: %t, and has %v; want %v. %s", r.isWhole, r.keys, want, r.refusal)
	}
}

// A reader that keeps up gets changes. One that pauses gets a new copy, at its own pace.
func TestLargeValuesAndSlowReader(t *testing.T) {
	testlong.Test(t, "large data")
	c := largeCluster(t, 8<<20, 512<<20)
	fast, slow := c.openStore(1), c.openStore(2)
	c.readCopies(fast, slow)
	slow.deaf = true
	c.putLarge("abcde")
	c.readCopies(fast, slow)
	c.wantKeys(fast, "abcde")
	c.wantKeys(slow, "abcde")
	if fast.begun != 1 {
		t.Errorf("the copy of the fast reader has begun %d times", fast.begun)
	}
}

// Copies with different numbers share no frames, so they take turns in the memory of all queues.
func TestLargeValuesAndManyReaders(t *testing.T) {
	testlong.Test(t, "large data")
	c := largeCluster(t, 64<<20, 12<<20)
	c.putLarge("a")
	var readers []*largeReader
	for i := range uint32(6) {
		r := c.openStore(1 + i)
		r.deaf = true
		readers = append(readers, r)
	}
	for _, keys := range []string{"a", "ab"} {
		c.Pass(100 * time.Millisecond)
		c.readCopies(readers...)
		for _, r := range readers {
			c.wantKeys(r, keys)
			r.deaf = true
		}
		c.putLarge("b")
	}
}

func TestValueTooLargeForQueues(t *testing.T) {
	c := largeCluster(t, 2<<20, 512<<20)
	r := c.openStore(1)
	c.readCopies(r)
	c.putLarge("a")
	c.readCopies(r)
	if !strings.Contains(r.refusal, `the key "a" has 3.0 MiB`) || !strings.Contains(r.refusal, "--client-hard-bytes") {
		t.Errorf("the copy ends with %q", r.refusal)
	}
}

// A program asks for a large value in JSON several times before it reads an answer.
func TestLargeAnswersInJSON(t *testing.T) {
	c := largeCluster(t, 12<<20, 512<<20)
	c.putLarge("a")
	k := c.dialData(0, "x")
	k.deaf = true
	const gets = 4
	hint := frame.NewHint(0, frame.LittleEndian)
	get := []byte(`{"do":"get","space":"etcd","map":"keys","key":"a"}`)
	for range gets {
		request := frame.AppendNativeMulticast(nil, 1, 0, frame.TypeOf(evs.FIFO), hint, []string{"#!data#a"}, get)
		c.send(k.testConn, request)
		c.Pass(20 * time.Millisecond)
	}
	k.deaf = false
	c.drain(c.nodes[0], k.id)
	done := strings.Count(string(k.got), `"outcome":"done"`)
	busy := strings.Count(string(k.got), `"outcome":"busy"`)
	if k.closed || done != 1 || busy != gets-1 {
		t.Errorf("LARGE-CLOSES: %d values and %d refusals; closed: %t", done, busy, k.closed)
	}
}

// A large put overtakes no earlier one, so each update enters the log once.
func TestLargePutKeepsItsTurn(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b"}
		cfg.EtcdPort = true
	}, "a", "b")
	c.announcePort(0, false)
	c.putLarge("a")
	n := c.nodes[0]
	before := n.m.replica.Committed()
	var calls []*dataserver.Call
	for _, bytes := range []int{1 << 20, 1 << 20, 1 << 20, 1 << 20, 1 << 20, data.LargeBytes} {
		calls = append(calls, putCall('b', bytes))
	}
	c.startCalls(calls...)
	c.Pass(500 * time.Millisecond)
	if entries := n.m.replica.Committed() - before; calls[5].Result == nil || int(entries) != len(calls) {
		t.Errorf("%d puts have made %d entries; the last result is %v", len(calls), entries, calls[5].Result)
	}
}

// While a large put waits for the token, a keepalive passes it, a later put does not, and sessions can send.
func TestLargePutDelaysNoKeepalive(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b"}
		cfg.EtcdPort = true
		cfg.InputMemory = largeValue / 2
	}, "a", "b")
	c.announcePort(0, false)
	x := c.dialData(0, "x")
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.putLarge("a")
	c.dataEvents(x)
	large, small := putCall('b', 3*largeValue), putCall('c', 1)
	c.startCalls(large, small)
	c.send(x.testConn, frame.AppendNativeKeep(nil, 1, uint64(c.registration(77))))
	for large.Result == nil && small.Result == nil && len(x.got) == 0 {
		c.Pass(time.Millisecond)
	}
	if large.Result != nil || small.Result != nil {
		t.Fatalf("LARGE-DELAYS: the keepalive has no answer before the puts: %v", c.dataEvents(x))
	}
	c.Pass(500 * time.Millisecond)
	if large.Result == nil || small.Result == nil || small.Revision != large.Revision+1 {
		t.Errorf("the puts have the revisions %d and %d", large.Revision, small.Revision)
	}
}

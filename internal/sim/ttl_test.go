// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/testing/testseed"
)

// A mortal is an entry with a time to live.
type mortal struct {
	key      string
	earliest time.Duration // by the fastest clock, its time is over then
	epoch    data.Epoch    // of the first state that had it
	version  uint64        // zero: no state has had it
	ended    bool
}

// expiry puts entries with a time to live, and checks DATA-11 at all daemons.
type expiry struct {
	w       *World
	r       *rand.Rand
	fastest int64 // rate of the fastest clock, as host.rate
	entries []*mortal
}

// request sends a request in JSON to a daemon, if it runs.
func (h *host) request(q *datajson.Request) {
	h.deliver()
	if k, ok := h.node.(keeper); ok && !h.paused && h.w.failure == nil {
		h.w.changes++
		from := node.Outside + h.w.changes
		k.HandleJSONRequest(h.clock(), &dataserver.JSONRequest{From: from, Body: q.Encode(), Most: 1000}, &h.fx)
		h.perform()
	}
}

func (x *expiry) put(h *host, ttl time.Duration) *mortal {
	e := &mortal{key: strconv.Itoa(len(x.entries)), earliest: x.w.now + ttl*1000/time.Duration(1000+x.fastest)}
	x.entries = append(x.entries, e)
	h.request(&datajson.Request{
		Do: datajson.DoPut, Map: "m", Key: e.key, Bytes: []byte{}, TTL: new(datajson.SecondsOf(ttl)),
	})
	return e
}

// look compares the state of each daemon with the entries.
func (x *expiry) look() {
	for _, h := range x.w.hosts {
		if h.node == nil || h.applier.State() == nil {
			continue
		}
		s := h.applier.State()
		for _, e := range x.entries {
			if e.ended {
				continue
			}
			_, version := s.Value(datajson.DefaultSpace, "m", e.key)
			switch {
			case version != 0:
				e.epoch, e.version = s.Epoch(), version
			case e.version == 0 || s.Epoch() != e.epoch || s.At() < e.version:
			case x.w.now < e.earliest:
				x.w.fail("DATA-11", "%s has ended entry %s at %v, before %v", h.name, e.key, x.w.now, e.earliest)
			default:
				e.ended = true
			}
		}
	}
	x.w.after(10*time.Millisecond, x.look)
}

// runExpiry runs one schedule. It returns how many entries have ended.
func runExpiry(seed uint64) (ended int, bad string) {
	const longest = 8 * time.Second
	r := rand.New(rand.NewPCG(seed, 0x771))
	w, end := newDataWorld(seed, r, 20*time.Second)
	w.replied = func(*dataserver.JSONReply) {}
	x := &expiry{w: w, r: r}
	for _, h := range w.hosts {
		h.rate = r.Int64N(101)
		x.fastest = max(x.fastest, h.rate)
	}
	for range 60 {
		ttl := time.Duration(1+r.Int64N(longest.Milliseconds())) * time.Millisecond
		w.at(time.Duration(r.Int64N(int64(end))), func() { x.put(w.hosts[r.IntN(len(w.hosts))], ttl) })
	}
	w.after(0, x.look)
	w.endFaults(end)
	if w.failure == nil && w.hosts[0].node.(keeper).Replica().State() == replica.StateStarted {
		last := x.put(w.hosts[0], longest)
		w.runUntil(w.now + 2*longest)
		left := w.hosts[0].applier.State().Len(datajson.DefaultSpace, "m")
		if !last.ended || left > 0 {
			w.fail("DATA-11", "without faults, %d entries outlive twice their time; the last one is %+v", left, last)
		}
	}
	for _, e := range x.entries {
		if e.ended {
			ended++
		}
	}
	if w.failure != nil {
		return ended, w.failure.String()
	}
	return ended, ""
}

// TestExpiry lets entries end in whole clusters with faults.
func TestExpiry(t *testing.T) {
	var ended atomic.Uint64
	testseed.Each(t, 2, 10, func(seed uint64) string {
		n, bad := runExpiry(seed)
		ended.Add(uint64(n))
		return bad
	})
	t.Logf("%d entries have ended", ended.Load())
	if testseed.Several() && ended.Load() < 20 {
		t.Error("too few")
	}
}

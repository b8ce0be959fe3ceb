// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/vsync"
)

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The state is a generated stream, so that the heap shows only the cost of the transfer.
func TestLargeState(t *testing.T) {
	testlong.Test(t, "large data")
	for _, size := range []int64{0, 10e6, 100e6} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { transferOnSockets(t, size) })
	}
}

func transferOnSockets(t *testing.T, size int64) {
	addrs := testdaemon.Addresses(testdaemon.OnSockets(t).StartAll(testdaemon.Names(2), nil))
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	await := func(event <-chan bool) {
		select {
		case <-event:
		case <-ctx.Done():
			t.Fatal(context.Cause(ctx))
		}
	}
	var afterSave, beforeLoad int64
	saved, loaded := crc32.NewIEEE(), crc32.NewIEEE()
	ready, applied := make(chan bool, 1), make(chan bool, 1)
	run := func(c *vsync.Conn, apply func(*vsync.Message)) {
		cancel(vsync.Replica{
			Apply: apply,
			Ready: func() { ready <- true },
			Save: func(w io.Writer) error {
				_, err := io.CopyN(io.MultiWriter(w, saved), rand.NewChaCha8([32]byte{}), size)
				afterSave = liveHeap()
				return err
			},
			Load: func(r io.Reader) error {
				beforeLoad = liveHeap()
				_, err := io.Copy(loaded, r)
				return err
			},
		}.Run(ctx, c, "g"))
	}
	donor, receiver := newCounter(ctx, addrs[0]).Conn, newCounter(ctx, addrs[1]).Conn
	go run(donor, func(*vsync.Message) { applied <- true })
	await(ready)
	base, begin := liveHeap(), time.Now()
	go run(receiver, func(*vsync.Message) {})
	updates := 0
	for done := false; !done; updates++ {
		done = len(ready) > 0
		noError(t, donor.Send(ctx, "g", nil))
		await(applied)
	}
	await(ready)
	took, after := time.Since(begin), liveHeap()
	t.Logf("%v with %d updates; the heap grows by %d kB after Save, %d kB before Load, and %d kB at the end",
		took, updates, (afterSave-base)/1000, (beforeLoad-base)/1000, (after-base)/1000)
	if saved.Sum32() != loaded.Sum32() {
		t.Error("EQUAL: the snapshot has changed")
	}
	const buffersBytes = 30e6 // of the daemons and sessions, which share this process
	if max(afterSave, beforeLoad)-base > size+buffersBytes || after-base > buffersBytes {
		t.Error("BOUNDED: the transfer keeps too much memory")
	}
}

func TestGigabyteWithSlowApply(t *testing.T) {
	testlong.Test(t, "large data")
	const updates, size = 16_000, 64_000
	c, wait := startReplicas(t, updates, func(count int) {
		if count%10 == 0 {
			time.Sleep(15 * time.Millisecond)
		}
	})
	base := liveHeap()
	var growth int64
	for range 20 {
		sendUpdates(t, c, updates/20, size)
		growth = max(growth, liveHeap()-base)
	}
	wait()
	t.Logf("the heap of three replicas and their daemons grows by %d MB", growth/1e6)
	if growth > 3*64<<20 {
		t.Error("BOUNDED: the replicas exceed their budgets")
	}
}

// startReplicas runs a Replica without a state at each of three daemons, and returns the session of the first. wait
// returns when all have applied n updates.
func startReplicas(t testing.TB, n int, apply func(count int)) (first *vsync.Conn, wait func()) {
	ctx, cancel := context.WithCancelCause(t.Context())
	t.Cleanup(func() { cancel(nil) })
	events := make(chan bool, 6)
	await := func(count int) {
		for range count {
			select {
			case <-events:
			case <-ctx.Done():
				t.Fatal("SURVIVES:", context.Cause(ctx))
			}
		}
	}
	for _, addr := range testdaemon.Addresses(testdaemon.OnSockets(t).StartAll(testdaemon.Names(3), nil)) {
		c, count := newCounter(ctx, addr).Conn, 0
		replica := vsync.Replica{
			Save:  func(io.Writer) error { return nil },
			Load:  func(io.Reader) error { return nil },
			Ready: func() { events <- true },
			Apply: func(*vsync.Message) {
				count++
				apply(count)
				if count == n {
					events <- true
				}
			},
		}
		go func() { cancel(replica.Run(ctx, c, "g")) }()
		await(1)
		if first == nil {
			first = c
		}
	}
	return first, func() { await(3) }
}

func sendUpdates(t testing.TB, c *vsync.Conn, n, size int) {
	data := make([]byte, size)
	for range n {
		err := c.Send(t.Context(), "g", data)
		if err != nil {
			t.Fatal(err)
		}
	}
}

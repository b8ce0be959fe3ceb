// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"fmt"
	"io"
	"testing"

	"evensong/internal/testing/testdaemon"
	"evensong/vsync"
)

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

// BenchmarkUpdates measures the throughput of one sender and three replicas with a quick Apply.
func BenchmarkUpdates(b *testing.B) {
	for _, size := range []int{100, 1350, 8192, 65000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			c, wait := startReplicas(b, b.N, func(int) {})
			b.SetBytes(int64(size))
			b.ReportAllocs()
			b.ResetTimer()
			sendUpdates(b, c, b.N, size)
			wait()
		})
	}
}

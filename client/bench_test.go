// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// payloads are the usual sizes in comparisons of group communication systems.
var payloads = []int{100, 1350, 8192, 65000}

// BenchmarkReceive measures deliveries from a daemon that writes at full speed, over a Unix socket and over loopback
// TCP.
func BenchmarkReceive(b *testing.B) {
	flows := map[string][]byte{"mixed": nil}
	for _, size := range payloads {
		flows[strconv.Itoa(size)] = regular("#a#d", "g", 1, strings.Repeat("x", size))
	}
	// Large messages among small ones. The reported bytes are the average.
	flows["mixed"] = slices.Concat(flows["65000"], bytes.Repeat(flows["100"], 20))
	for _, network := range networks() {
		for _, flow := range slices.Sorted(maps.Keys(flows)) {
			for _, way := range []string{"copy", "pooled"} {
				b.Run(network+"/"+flow+"/"+way, func(b *testing.B) {
					some := flows[flow]
					chunk := bytes.Repeat(some, 1+64<<10/len(some))
					var opts []Option
					if way == "pooled" {
						opts = append(opts, WithPooledMessages())
					}
					c, err := Dial(testContext(b), listen(b, network, func(p *peer) {
						p.accept("#me#d")
						for p.send(chunk) {
						}
					}), opts...)
					if err != nil {
						b.Fatal(err)
					}
					ctx := testContext(b)
					received := 0
					b.ReportAllocs()
					for b.Loop() {
						ev, err := c.Next(ctx)
						if err != nil {
							b.Fatal(err)
						}
						received += len(ev.(*Message).Data)
						ev.(*Message).Release()
					}
					b.SetBytes(int64(received / b.N))
					c.Abort()
				})
			}
		}
	}
}

// BenchmarkMulticast measures sending to a daemon that reads at full speed.
func BenchmarkMulticast(b *testing.B) {
	for _, size := range payloads {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			ctx := testContext(b)
			c, err := Dial(ctx, listen(b, "tcp", func(p *peer) { // so that the figures include system calls
				p.accept("#me#d")
				io.Copy(io.Discard, p.nc)
			}))
			if err != nil {
				b.Fatal(err)
			}
			data := make([]byte, size)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				if err := c.Multicast(ctx, Agreed, 0, data, "group"); err != nil {
					b.Fatal(err)
				}
			}
			c.Abort()
		})
	}
}

// TestAllocations checks the two hot paths. Sending a message allocates nothing. Receiving one allocates the message
// and its data, or nothing with a pool.
func TestAllocations(t *testing.T) {
	c := &Conn{opts: options{maxMessage: MaxMessage}, privateGroup: "#me#d"}
	c.out.init(1<<20, nil)
	ctx := t.Context()
	data := make([]byte, 1000)
	if got := testing.AllocsPerRun(100, func() {
		if err := c.Multicast(ctx, Agreed, 0, data, "group"); err != nil {
			t.Fatal(err)
		}
		c.out.buf = c.out.buf[:0]
	}); got > 0 {
		t.Errorf("Multicast allocates %v times", got)
	}
	frame := regular("#a#d", "g", 1, strings.Repeat("x", 1000))
	for _, pooled := range []bool{false, true} {
		c.opts.pooled = pooled
		r := reader{conn: c, buf: frame}
		want := 2.0
		if pooled {
			want = 0
		}
		if got := testing.AllocsPerRun(100, func() {
			r.head, r.tail = 0, len(frame)
			ev, _, err := r.next()
			if err != nil {
				t.Fatal(err)
			}
			ev.(*Message).Release()
		}); got > want {
			t.Errorf("receiving with pool %v allocates %v times, want %v", pooled, got, want)
		}
	}
}

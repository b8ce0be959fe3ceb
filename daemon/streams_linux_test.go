// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// BenchmarkTransports reports the CPU time of three members and their program, for each path between daemons.
func BenchmarkTransports(b *testing.B) {
	secure := peerTLS(b)
	paths := []struct {
		name string
		set  func(*testing.B, *Config)
	}{
		{"udp+key", func(_ *testing.B, c *Config) { c.ClusterKey = streamKey }},
		{"tcp+key", func(_ *testing.B, c *Config) { c.Transport, c.ClusterKey = "tcp", streamKey }},
		{"tcp", func(_ *testing.B, c *Config) { c.Transport = "tcp" }},
		{"PeerTLS", func(_ *testing.B, c *Config) { c.Transport, c.PeerTLS = "tcp", secure }},
		{"own-TLS", func(b *testing.B, c *Config) { useOwnTLS(b, c, secure) }},
	}
	for _, load := range []struct {
		name    string
		prepare func(*testing.B, []*Daemon) (run func())
	}{{"lone-write", writes(1)}, {"many-writes", writes(192)}, {"messages", messages}} {
		for _, path := range paths {
			b.Run("load="+load.name+"/path="+path.name, func(b *testing.B) {
				var ds []*Daemon
				for _, cfg := range members(b, 3, func(c *Config) { path.set(b, c) }) {
					cfg.Listen, cfg.TokenTimeout = nil, 2*time.Second
					ds = append(ds, startOnSockets(b.Context(), b, cfg))
				}
				run := load.prepare(b, ds)
				b.ResetTimer()
				before := cpuTime()
				run()
				b.StopTimer()
				b.ReportMetric(float64(cpuTime()-before)/float64(b.N), "cpu-ns/op")
			})
		}
	}
}

func cpuTime() int64 {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return usage.Utime.Nano() + usage.Stime.Nano()
}

func mustRun(b *testing.B, err error) {
	if err != nil {
		b.Fatal(err)
	}
}

// writes returns a load of so many callers, which take turns among the members.
func writes(callers int) func(*testing.B, []*Daemon) func() {
	return func(b *testing.B, ds []*Daemon) func() {
		var maps []*replicated.Map[[]byte]
		value := make([]byte, 100)
		for _, d := range ds {
			s, err := d.Open(b.Context(), "bench", replicated.WithCodec(replicated.Raw{}))
			mustRun(b, err)
			m, err := replicated.OpenMap[[]byte](b.Context(), s, "map")
			mustRun(b, err)
			mustRun(b, m.Put(b.Context(), "key", value))
			maps = append(maps, m)
		}
		return func() {
			var wg sync.WaitGroup
			var begun atomic.Int64
			for i := range callers {
				wg.Go(func() {
					for begun.Add(1) <= int64(b.N) {
						if err := maps[i%len(maps)].Put(b.Context(), "key", value); err != nil {
							b.Error(err)
						}
					}
				})
			}
			wg.Wait()
		}
	}
}

// messages is a load in which each member sends messages of 1,350 bytes to a group of all.
func messages(b *testing.B, ds []*Daemon) func() {
	var conns []*client.Conn
	for _, d := range ds {
		c, err := d.Dial(b.Context())
		mustRun(b, err)
		mustRun(b, c.Join(b.Context(), "group"))
		conns = append(conns, c)
	}
	await := func(c *client.Conn, isLast func(client.Event) bool) {
		for event, err := range c.Events(b.Context()) {
			if err != nil {
				b.Error(err)
			}
			if err != nil || isLast(event) {
				return
			}
		}
	}
	for _, c := range conns {
		await(c, func(e client.Event) bool { v, ok := e.(*client.View); return ok && len(v.Members) == len(ds) })
	}
	return func() {
		var wg sync.WaitGroup
		each, payload := b.N/len(ds)+1, make([]byte, 1350)
		for _, c := range conns {
			window := make(chan struct{}, 256)
			wg.Go(func() {
				for range each {
					window <- struct{}{}
					if err := c.Multicast(b.Context(), client.Agreed, 0, payload, "group"); err != nil {
						b.Error(err)
					}
				}
			})
			wg.Go(func() {
				got, own := 0, c.PrivateGroup()
				await(c, func(e client.Event) bool {
					if m, ok := e.(*client.Message); ok {
						got++
						if m.Sender == own {
							<-window
						}
					}
					return got == each*len(ds)
				})
			})
		}
		wg.Wait()
	}
}

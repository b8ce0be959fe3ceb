// SPDX-License-Identifier: Apache-2.0

package order

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/evs"
)

// payloads are those by which group communication systems are compared. The larger two are cut into packets.
var payloads = []int{100, 1350, 8192, 65000}

// alone is a daemon's order in a configuration of its own: a message goes from Begin through packets to delivery
// within one input.
type alone struct {
	m   *Machine
	fx  Effects
	now time.Duration
}

func newAlone(t testing.TB) *alone {
	me := evs.ProcID{Name: "a", Inc: 7}
	m, err := New(Config{Me: me, Cluster: "bench"}, rand.New(rand.NewPCG(1, 2)), 0)
	if err != nil {
		t.Fatal(err)
	}
	a := &alone{m: m}
	m.Start(0, &a.fx)
	for range 100 {
		if m.Configuration() != nil {
			break
		}
		a.now = m.Deadline()
		m.Advance(a.now, &a.fx)
	}
	if c := m.Configuration(); c == nil || len(c.Members) != 1 {
		t.Fatalf("configuration %v, want one of one member", c)
	}
	m.Open()
	a.fx.Reset()
	return a
}

// submit sends a burst of messages of one lane, and returns the number of deliveries.
func (a *alone) submit(service evs.Service, payload []byte, burst int) int {
	a.m.Settle()
	for range burst {
		p, buf := a.m.Begin(1, service)
		a.m.End(p, append(buf, payload...))
	}
	a.m.Kick(a.now, &a.fx)
	n := len(a.fx.Events)
	// Each input visits the ring a few times. The rest, and the token's last rounds, follow with the next inputs.
	for d := a.m.Deadline(); d != 0 && d <= max(a.now, 1); d = a.m.Deadline() {
		a.now = max(a.now, 1)
		a.fx.Reset()
		a.m.Settle()
		a.m.Advance(a.now, &a.fx)
		n += len(a.fx.Events)
	}
	a.fx.Reset()
	return n
}

// TestAloneAllocs guards the path of a message: nothing is allocated for it once buffers have grown.
func TestAloneAllocs(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector allocates on its own; the plain run of this test counts")
	}
	for _, size := range payloads {
		for _, service := range []evs.Service{evs.Agreed, evs.Safe} {
			for _, burst := range []int{1, 25} {
				if burst*size > 256<<10 {
					continue // more than a session may have waiting
				}
				a := newAlone(t)
				payload := bytes.Repeat([]byte{'x'}, size)
				delivered := 0
				step := func() { delivered += a.submit(service, payload, burst) }
				for range 50 {
					step() // windows, pools and lists grow
				}
				delivered = 0
				const runs = 30
				if got := testing.AllocsPerRun(runs, step); got != 0 {
					t.Errorf("%v, %d bytes, %d at once: %v allocations for each burst, want none", service, size, burst, got)
				}
				if want := (runs + 1) * burst; delivered != want {
					t.Errorf("%v, %d bytes, %d at once: delivered %d of %d messages", service, size, burst, delivered, want)
				}
			}
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// payloads are those by which group communication systems are compared.
var payloads = []int{100, 1350, 8192, 65000}

// solo is a daemon in a configuration of its own with some clients in one group, and the least of a shell around it.
type solo struct {
	t     testing.TB
	m     *Machine
	fx    Effects
	serve *dataserver.Machine
	out   dataserver.Effects
	now   time.Duration
	ids   []uint64
	vec   [][]byte
	dirty []uint64
	got   int // bytes written to all clients
}

const soloMembers = 3

// startSolo starts a daemon without clients.
func startSolo(t testing.TB) *solo {
	cfg := Config{Me: evs.ProcID{Name: "a", Inc: 7}, Cluster: "bench", DataVoters: []string{"a"}}
	m, err := New(cfg, rand.New(rand.NewPCG(1, 2)), 0)
	if err != nil {
		t.Fatal(err)
	}
	s := &solo{t: t, m: m, serve: dataserver.New(1 << 32)}
	m.Start(0, &s.fx)
	s.settle()
	return s
}

func newSolo(t testing.TB) *solo {
	s := startSolo(t)
	m := s.m
	for i := range soloMembers {
		id := m.HandleAccept(s.now, true, netip.AddrPort{}, &s.fx)
		s.ids = append(s.ids, id)
		user := fmt.Sprintf("u%d", i)
		s.input(id, append([]byte{4, 4, 0, 1, byte(len(user))}, user...))
		s.input(id, nullChoice)
		s.input(id, frame.AppendJoin(nil, "#"+user+"#a", "chat"))
	}
	if n := len(m.Groups().Members("chat")); n != soloMembers {
		t.Fatalf("%d members, want %d", n, soloMembers)
	}
	s.got = 0
	return s
}

// input offers bytes of a client and performs what follows, as a host does in one turn.
func (s *solo) input(id uint64, b []byte) {
	if n := s.m.HandleInput(s.now, id, b, &s.fx); n != len(b) {
		s.t.Fatalf("took %d of %d bytes", n, len(b))
	}
	s.settle()
}

// settle performs effects and runs due timers until nothing is left.
func (s *solo) settle() {
	for {
		for done := s.fx.Data; len(done) > 0; done = s.fx.Data {
			s.fx.Data = nil
			s.serve.HandleInputs(s.now, done, &s.out)
			s.m.HandleDataEffects(s.now, done, &s.out, &s.fx)
			s.out.Reset()
		}
		s.dirty = append(s.dirty[:0], s.fx.Outputs...)
		s.fx.Reset()
		for _, id := range s.dirty {
			s.write(id)
		}
		d := s.m.Deadline()
		if len(s.dirty) == 0 && (d == 0 || d > max(s.now, 1)) && s.m.Configuration() != nil {
			return
		}
		if d != 0 && len(s.dirty) == 0 {
			s.now = max(s.now, d)
			s.m.Advance(s.now, &s.fx)
		}
	}
}

func (s *solo) write(id uint64) {
	for {
		s.vec = s.m.Output(id, s.vec[:0], 256)
		total := 0
		for _, b := range s.vec {
			total += len(b)
		}
		if total == 0 {
			return
		}
		s.got += total
		s.m.HandleWritten(s.now, id, total, &s.fx)
	}
}

// burst returns the messages of one write: n, but not more than a session may have waiting.
func burst(size, n int) (b []byte, messages int) {
	one := frame.AppendMulticast(nil, "#u0#a", frame.MulticastType(evs.Agreed, false), 1, []string{"chat"}, bytes.Repeat([]byte{'x'}, size))
	messages = min(n, max(200<<10/len(one), 1))
	return bytes.Repeat(one, messages), messages
}

// TestDeliveryAllocs guards the path from a client's bytes to the bytes for three local members: nothing is allocated
// for a message once buffers have grown.
func TestDeliveryAllocs(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector allocates on its own; the plain run of this test counts")
	}
	for _, size := range payloads {
		for _, n := range []int{1, 25} {
			s := newSolo(t)
			b, messages := burst(size, n)
			step := func() { s.input(s.ids[0], b) }
			for range 50 {
				step() // windows, pools, queues and lists grow
			}
			s.got = 0
			const runs = 30
			if got := testing.AllocsPerRun(runs, step); got != 0 {
				t.Errorf("%d bytes, %d at once: %v allocations, want none", size, messages, got)
			}
			if want := (runs + 1) * messages * soloMembers * frame.MulticastSize(1, size); s.got != want {
				t.Errorf("%d bytes, %d at once: clients got %d bytes, want %d", size, messages, s.got, want)
			}
		}
	}
}

// BenchmarkDeliver is a message of a client delivered to three local members, without system calls.
func BenchmarkDeliver(b *testing.B) {
	for _, size := range payloads {
		for _, n := range []int{1, 25} {
			b.Run(fmt.Sprintf("%d/burst=%d", size, n), func(b *testing.B) {
				s := newSolo(b)
				in, messages := burst(size, n)
				b.SetBytes(int64(size))
				b.ReportAllocs()
				// One iteration is one message, so that figures of different bursts compare.
				left := 0
				for b.Loop() {
					if left--; left <= 0 {
						s.input(s.ids[0], in)
						left = messages
					}
				}
			})
		}
	}
}

// Consecutive inputs of package dataserver use the same list of entries.
func TestListOfEntriesIsReused(t *testing.T) {
	s := startSolo(t)
	id := s.m.HandleAccept(s.now, true, netip.AddrPort{}, &s.fx)
	hello := frame.NativeHello{User: "u", Capabilities: []string{frame.NativeCapData}}
	s.input(id, frame.AppendNativeChoice(hello.Append(nil), frame.AuthNull))
	var lists [2]*[]byte
	for i := range lists {
		s.input(id, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 7)))
		lists[i] = &s.m.data.lists[len(s.m.data.lists)-1][:1][0]
	}
	if lists[0] != lists[1] || *lists[1] != nil {
		t.Error("the list is new, or still refers to the log")
	}
}

// BenchmarkUpdate is an update of replicated data, and its way to three local programs with a copy of the map.
func BenchmarkUpdate(b *testing.B) {
	for _, burst := range []int{1, 25, 400} {
		b.Run(fmt.Sprintf("100/burst=%d", burst), func(b *testing.B) {
			s := startSolo(b)
			for i := range soloMembers {
				s.ids = append(s.ids, s.m.HandleAccept(s.now, true, netip.AddrPort{}, &s.fx))
				hello := frame.NativeHello{User: fmt.Sprint("u", i), Capabilities: []string{frame.NativeCapData}}
				s.input(s.ids[i], frame.AppendNativeChoice(hello.Append(nil), frame.AuthNull))
				s.input(s.ids[i], frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{Copy: 1, Kind: uint8(update.Map), Space: []byte("s"), Object: []byte("m")}))
			}
			s.input(s.ids[0], frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 7)))
			o := update.Operation{Client: s.serve.State().Registration(7), Space: "s", Object: "m"}
			value := make([]byte, 100)
			keys := make([]string, 100)
			for i := range keys {
				keys[i] = fmt.Sprint("key", i)
			}
			var update, in []byte
			b.ReportAllocs()
			for left := burst; b.Loop(); {
				o.Confirmed = o.Number / uint64(burst) * uint64(burst)
				o.Number++
				update = o.AppendPut(update[:0], keys[o.Number%100], value)
				in = frame.AppendNativeUpdate(in, 1, update)
				if left--; left == 0 {
					s.got = 0
					s.input(s.ids[0], in)
					if s.got < burst*soloMembers*len(value) {
						b.Fatalf("the programs got %d bytes", s.got)
					}
					in, left = in[:0], burst
				}
			}
		})
	}
}

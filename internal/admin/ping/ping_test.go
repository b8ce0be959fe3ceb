// SPDX-License-Identifier: Apache-2.0

package ping

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/crc32c"
)

// network answers the requests of a run like daemon b, whose clock is a minute ahead. It loses packets longer than out
// and back, and each request for which lost is true.
func network(t *testing.T, cluster string, out, back int, lost func(step int) bool) Path {
	t.Helper()
	start := time.Unix(1e9, 0)
	r := NewRun("c", 42, 0, true, []Target{{"b", netip.MustParseAddrPort("10.0.0.2:4803")}})
	now := time.Second
	for step := range Steps {
		for _, s := range r.Step(step, now) {
			if len(s.Bytes)+28 > out || lost(step) {
				continue
			}
			a := Answer(s.Bytes, cluster, "b", start.Add(now+time.Minute+time.Millisecond))
			if a == nil || len(a) > len(s.Bytes) {
				t.Fatalf("step %d: an answer of %d bytes to a request of %d", step, len(a), len(s.Bytes))
			}
			if Answer(a, cluster, "b", start) != nil {
				t.Fatal("an answer was answered")
			}
			if len(a)+28 <= back && !r.Take(now+2*time.Millisecond, start.Add(now+2*time.Millisecond), a) {
				t.Fatalf("step %d: the answer was not taken", step)
			}
			r.Take(now+time.Hour, start, a) // a duplicate changes nothing
		}
		now += Interval
	}
	return r.Paths()[0]
}

func TestRun(t *testing.T) {
	never := func(int) bool { return false }
	nothing := Path{To: "b", Address: "10.0.0.2:4803", Sent: 100}
	fine := nothing
	fine.Answered, fine.Delay, fine.Ahead, fine.Out, fine.Back, fine.Name = 100, 0.002, 60, 9000, 9000, "b"
	if got := network(t, "c", 9000, 9000, never); got != fine {
		t.Errorf("a fine path: %+v", got)
	}
	want := fine
	want.Out, want.OtherCluster = 1400, true
	want.Back = 1400 // a long answer needs a long request
	if got := network(t, "x", 1400, 9000, never); got != want {
		t.Errorf("long packets are lost on their way: %+v", got)
	}
	if got := network(t, "c", 9000, 9000, func(int) bool { return true }); got != nothing {
		t.Errorf("no answer: %+v", got)
	}
}

// With many targets, a run sends few pings, and still measures each path.
func TestManyTargets(t *testing.T) {
	for n, most := range map[int]int{15: 330, 63: 550, 127: 850} {
		r, total := NewRun("c", 42, 0, true, make([]Target, n)), 0
		for step := range Steps {
			now := time.Duration(1+step) * Interval
			for _, s := range r.Step(step, now) {
				total++
				r.Take(now, time.Time{}, Answer(s.Bytes, "c", "b", time.Time{}))
			}
		}
		if total > most {
			t.Errorf("%d targets get %d pings, want at most %d", n, total, most)
		}
		for _, p := range r.Paths() {
			if p.Sent < 3 || p.Answered != p.Sent || p.Out != 9000 || p.Back != 9000 {
				t.Fatalf("%d targets: %+v", n, p)
			}
		}
	}
}

func TestForeignDatagrams(t *testing.T) {
	r := NewRun("c", 42, 0, true, []Target{{"b", netip.MustParseAddrPort("10.0.0.2:4803")}})
	b := r.Step(0, 1)[0].Bytes
	silent := r.Silent()
	if len(silent) != 1 || Answer(silent[0].Bytes, "c", "b", time.Unix(0, 0)) == nil {
		t.Errorf("datagrams for a daemon that has not answered: %+v", silent)
	}
	if r.Take(2, time.Unix(0, 0), Answer(b, "c", "b", time.Unix(0, 0))); len(r.Silent()) > 0 {
		t.Error("a daemon has answered, and counts as silent")
	}
	for i := range b {
		b[i]++
		if Answer(b, "c", "b", time.Unix(0, 0)) != nil {
			t.Errorf("byte %d is damaged, and the request was answered", i)
		}
		b[i]--
	}
	for n := range len(b) {
		if Answer(b[:n], "c", "b", time.Unix(0, 0)) != nil {
			t.Errorf("%d bytes were answered", n)
		}
	}
}

// FuzzPing: no datagram makes a daemon panic, or answer with more bytes than it got.
func FuzzPing(f *testing.F) {
	run := func() *Run {
		return NewRun("c", 42, 0, true, []Target{{"b", netip.MustParseAddrPort("10.0.0.2:4803")}})
	}
	request := run().Step(0, 1)[0].Bytes
	f.Add(request)
	f.Add(Answer(request, "c", "b", time.Unix(1e9, 0)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= MinSize { // most inputs have a wrong checksum
			binary.LittleEndian.PutUint32(b[28:], 0)
			binary.LittleEndian.PutUint32(b[28:], crc32c.Sum(b))
		}
		if a := Answer(b, "c", "b", time.Unix(1e9, 0)); len(a) > len(b) {
			t.Errorf("%d bytes answer %d", len(a), len(b))
		}
		r := run()
		r.Step(0, 1)
		r.Take(2, time.Unix(1e9, 0), b)
	})
}

// A path is late if one answer takes much longer than another, or if the first one comes after the greetings.
func TestLateAnswers(t *testing.T) {
	for _, c := range []struct {
		first, slow int // steps of the first answer and of a slow one
		want        bool
	}{{0, -1, false}, {0, 50, true}, {Greetings + 30, -1, true}} {
		r := NewRun("c", 42, 0, true, make([]Target, 1))
		for step := range Steps {
			now := time.Duration(1+step) * Interval
			for _, s := range r.Step(step, now) {
				if step == c.slow {
					now += 2 * lateTime
				}
				if step >= c.first {
					r.Take(now, time.Time{}, Answer(s.Bytes, "c", "b", time.Time{}))
				}
			}
		}
		if got := r.Paths()[0].Late; got != c.want {
			t.Errorf("%+v: late is %v", c, got)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/bench/run"
)

func TestFlags(t *testing.T) {
	o := &options{}
	if err := new(run.Bench).Parse(o, strings.Fields("-in 3,4-disk,5-2ms,5-faults -rounds 2"), io.Discard); err != nil {
		t.Fatal(err)
	}
	want := []setting{{Members: 3}, {Members: 4, Disk: true}, {Members: 5, Trip: 2 * time.Millisecond}, {Members: 5, Disk: true, Faults: true}}
	if !slices.Equal(o.in, want) {
		t.Errorf("%+v, want %+v", o.in, want)
	}
	for _, args := range []string{"-in 2", "-in 3,x", "-in 3-disc", "-in 3--1ms", "-rounds 0", "-rows x",
		"-systems x", "-systems raft=/x", "-systems evensong=x", "-systems evensong=", "-systems etcd=/x"} {
		if err := new(run.Bench).Parse(&options{}, strings.Fields(args), io.Discard); err == nil {
			t.Errorf("%s: no error", args)
		}
	}
}

// fake is a store whose calls take a millisecond of virtual time.
type fake struct {
	mu     sync.Mutex
	values map[string]string
	puts   int
}

func (f *fake) put(_ context.Context, keys []string, value string) error {
	time.Sleep(time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.puts++
	for _, k := range keys {
		f.values[k] = value
	}
	return nil
}

func (f *fake) get(_ context.Context, key string) (int, error) {
	time.Sleep(time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.values[key]), nil
}

func (f *fake) peek(ctx context.Context, key string) (int, error) { return f.get(ctx, key) }
func (f *fake) leads(context.Context) bool                        { return true }

func TestProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{values: map[string]string{}}
		p := newProgram(f, 1)
		do := func(command string) (string, error) { return p.command(t.Context(), strings.Fields(command)) }
		if _, err := do("keys get 100"); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			command string
			want    float64
		}{{"run get 4 1s", 4000}, {"run txn 8 1s", 80_000}, {"run peek 1 1s", 1000}} {
			answer, err := do(c.command)
			var n count
			_ = json.Unmarshal([]byte(answer), &n)
			total := c.want * (time.Second + warm).Seconds()
			if err != nil || math.Abs(n.Rate/c.want-1) > 0.03 || math.Abs(float64(n.Total)/total-1) > 0.03 {
				t.Errorf("%s: got %q, %v; want about %g", c.command, answer, err, c.want)
			}
		}
		if len(f.values) != hotKeys {
			t.Errorf("%d keys, want %d", len(f.values), hotKeys)
		}
		_, _ = do("try 1s")
		time.Sleep(2 * time.Second) // until the last calls end
		answer, err := do("acked")
		if n := strings.Count(answer, ","); err != nil || n < 190 || n > 200 {
			t.Errorf("try: %d updates took effect in 1 s, %v; want one each %v", n, err, tryInterval)
		}
	})
}

// TestMix: all programs use the same keys, and put as often as the row says.
func TestMix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{values: map[string]string{}}
		l := loadNamed("mix5-85-get")
		p, other := newProgram(f, 1), newProgram(f, 2)
		err := errors.Join(p.fill(t.Context(), l, l.keys), other.fill(t.Context(), l, l.keys))
		if err != nil || len(f.values) != mixKeys {
			t.Fatalf("%d keys, %v", len(f.values), err)
		}
		f.puts = 0
		n, err := p.rate(t.Context(), l, l.each, 350*time.Millisecond)
		share := 100 * float64(f.puts) / float64(n.Total)
		if err != nil || math.Abs(share-5) > 1 { // nine standard deviations
			t.Errorf("%.1f %% of %d operations are puts, %v", share, n.Total, err)
		}
		clear(f.values)
		_, err = p.rate(t.Context(), l, l.each, time.Millisecond)
		if err == nil {
			t.Error("reads of missing values count")
		}
	})
}

// uneven is a store in which each fourth read is slow.
type uneven struct {
	store
	reads int
}

func (u *uneven) get(context.Context, string) (int, error) {
	u.reads++
	time.Sleep(slowRead)
	if u.reads%4 == 0 {
		time.Sleep(time.Microsecond)
	}
	return valueBytes, nil
}

func TestSample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &uneven{}
		got, err := newProgram(u, 0).sample(t.Context(), u, time.Second, time.Sleep)
		if err != nil || math.Abs(got-25) > 0.1 {
			t.Errorf("%.2f %% are slow, %v; want 25", got, err)
		}
	})
}

func TestPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := 0
		step := paced(20_000, func() error { sent++; return nil })
		for begin := time.Now(); time.Since(begin) <= time.Second; {
			_, _ = step()
		}
		if sent != 20_000 {
			t.Errorf("%d calls in a second, want 20,000", sent)
		}
	})
}

func TestPlacesOfCallers(t *testing.T) {
	members := []member{{{Name: "a"}}, {{Name: "b"}}, {{Name: "c"}}}
	for _, c := range []struct{ kind, row, want string }{
		{evensongName, "put", "abc"}, {evensongName, "put1", "c"}, {evensongName, "mix5-1-get", "abc"},
		{forwardName, "put", "abc"}, {forwardName, "put1", "a"}, {forwardName, "mix5-1-get", "abc"},
		{gatherName, "put", "c"}, {raftName, "put1", "c"}, {raftName, "mix5-1-lease", "c"},
		{etcdName, "renew", "c"}, {etcdName, "renew-all", "abc"}, {portName, "renew-all", "abc"}, {etcdName, "stm", "abc"},
	} {
		got := ""
		leaderLast := cluster{system: system{kind: c.kind}, members: members, first: 2}
		for _, m := range leaderLast.calling(loadNamed(c.row)) {
			got += m.program().Name
		}
		if got != c.want {
			t.Errorf("%s, %s: callers at %s, want %s", c.kind, c.row, got, c.want)
		}
	}
}

func TestRaftCopy(t *testing.T) {
	m := newRaftMember()
	old := strings.Repeat("o", valueBytes)
	m.apply(encode([]string{"x", "long key"}, old))
	op, _ := encodeOperation(operation{"k", "abc"})
	if got := m.apply(slices.Concat(op, encode([]string{"x"}, value), op)); !slices.Equal(got.([]int), []int{3, 3}) {
		t.Errorf("results %v, want 3 and 3", got)
	}
	for key, want := range map[string]string{"x": value, "long key": old, "y": ""} {
		if got := string(m.values[key]); got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
}

func TestLongestWait(t *testing.T) {
	for _, c := range []struct {
		acked []int64
		want  time.Duration
		sum   time.Duration
	}{
		{[]int64{100, 990, 1300, 5600, 1010, 5590}, 4290, 4970},
		{[]int64{900, 3000, 5600}, 2600, 4990},
		{[]int64{900, 1010, 7000}, 4980, 4980}, // updates wait until the end
		{nil, 4990, 4990},
	} {
		if got, sum := waits(c.acked, 1000); got != c.want*time.Millisecond || sum != c.sum*time.Millisecond {
			t.Errorf("%v: got %v and %v, want %d and %d ms", c.acked, got, sum, c.want, c.sum)
		}
	}
}

// TestGatherer: callers share a pack, but never one whose call has begun.
func TestGatherer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherer(1, func(*pack) { time.Sleep(time.Second) })
		defer close(g.wake)
		join := func() *pack { return g.join(func(p *pack) { p.operations++ }) }
		first := join()
		synctest.Wait()
		second, third := join(), join()
		if first == second || second != third || third.Error() != nil || third.operations != 2 {
			t.Errorf("packs %+v, %+v, %+v", first, second, third)
		}
	})
}

func TestReport(t *testing.T) {
	o := &options{}
	args := strings.Fields("-in 3,5-faults -systems evensong,raft -rows async")
	if err := new(run.Bench).Parse(o, args, io.Discard); err != nil {
		t.Fatal(err)
	}
	r := &result{o: o}
	rates := map[string]float64{"evensong async": 6, "raft async": 1, "raft put": 2, "raft put4096": 3}
	for i, s := range o.systems {
		for _, v := range []float64{300, 1, 100} {
			for _, l := range loads {
				rate, want := rates[s.name+" "+l.name]
				if got := o.runs(l, s.kind, o.in[0]); got != want {
					t.Errorf("%s runs %s: %v", s.name, l.name, got)
				} else if got {
					r.add(perSecond, l.what, o.in[0], s.name, v*rate)
					r.add(busiest, l.what, o.in[0], s.name, v*6/rate)
				}
			}
			r.add(waiting, "the leader dies", o.in[1], s.name, v*float64(i+1))
		}
	}
	got := r.Markdown()
	for _, want := range []string{
		"| thousands per second: evensong / raft | 3 members |\n| --- | --- |\n" +
			"| updates that do not wait | **600** / 300 |\n\n",
		"| 3: updates that do not wait | 2.00 (2.00 to 2.00) |\n\n| " + busiest,
		"| updates that do not wait | **100** / 200 |\n",
		"| 3: updates that do not wait | 2.00 (2.00 to 2.00) |\n\n| " + waiting,
		"| the leader dies | **100** / 200 |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

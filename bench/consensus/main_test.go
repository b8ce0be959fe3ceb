// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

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

func (f *fake) leads(context.Context) bool { return true }

func TestProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{values: map[string]string{}}
		p := newProgram(f, 1)
		do := func(command string) (string, error) { return p.command(t.Context(), strings.Fields(command)) }
		if _, err := do("keys etcd-get1 100"); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			command string
			want    float64
		}{{"run etcd-get 4 1s", 4000}, {"run put 8 1s", 8000}, {"run etcd-get1 1 1s", 1000}} {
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
		l := loadNamed(quorumMix)
		p, other := newProgram(f, 1), newProgram(f, 2)
		err := errors.Join(p.fill(t.Context(), l, l.keys), other.fill(t.Context(), l, l.keys))
		if err != nil || len(f.values) != mixKeys {
			t.Fatalf("%d keys, %v", len(f.values), err)
		}
		f.puts = 0
		n, err := p.rate(t.Context(), l, 85, 350*time.Millisecond)
		share := 100 * float64(f.puts) / float64(n.Total)
		if err != nil || math.Abs(share-5) > 1 { // nine standard deviations
			t.Errorf("%.1f %% of %d operations are puts, %v", share, n.Total, err)
		}
		clear(f.values)
		_, err = p.rate(t.Context(), l, 85, time.Millisecond)
		if err == nil {
			t.Error("reads of missing values count")
		}
	})
}

func TestPlacesOfCallers(t *testing.T) {
	members := []member{{{Name: "a"}}, {{Name: "b"}}, {{Name: "c"}}}
	for _, c := range []struct{ kind, row, want string }{
		{evensongName, "put", "abc"}, {evensongName, "put1", "c"}, {evensongName, quorumMix, "abc"},
		{forwardName, "put", "abc"}, {forwardName, "put1", "a"}, {forwardName, quorumMix, "abc"},
		{gatherName, "put", "c"}, {raftName, "put1", "c"}, {raftName, leaseMix, "c"},
		{etcdName, "renew", "c"}, {etcdName, "renew-all", "abc"}, {portName, "renew-all", "abc"},
	} {
		got := ""
		leaderLast := cluster{system: system{name: c.kind}, members: members, first: 2}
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
	m.Apply(&raft.Log{Index: 1, Data: slices.Concat(encode([]string{"x", "long key"}, old), encode([]string{"x"}, value))})
	for key, want := range map[string]string{"x": value, "long key": old, "y": ""} {
		if got := string(m.values[key]); got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
}

// TestGatherer: callers share a pack, but never one whose call has begun.
func TestGatherer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGatherer(1, func(*pack) { time.Sleep(time.Second) })
		defer close(g.wake)
		join := func() *pack { return g.join(func(p *pack) { p.bytes = append(p.bytes, 0) }) }
		first := join()
		synctest.Wait()
		second, third := join(), join()
		if first == second || second != third || third.Error() != nil || len(third.bytes) != 2 {
			t.Errorf("packs %+v, %+v, %+v", first, second, third)
		}
	})
}

// Raft's asynchronous figure is its best way to write, and Evensong's is not.
func TestBestRival(t *testing.T) {
	systems := []system{{name: evensongName}, {name: raftName}, {name: gatherName}, {name: forwardName}}
	found := rates{}
	for _, s := range systems[:2] {
		for name, thousands := range map[string]float64{"async": 1, "put": 2, "put4096": 3} {
			found[[2]string{name, s.name}] = []float64{thousands}
		}
	}
	s := &sheet{}
	s.addLoopback(found, systems)
	const want = "| --- |\n| writes | 2 | 2 |\n| asynchronous writes | 1 | 3 |\n"
	if got := s.table(loopbackTable).Markdown(); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// Several programs update the same objects, while sessions end, daemons lag, drop updates and repeat old ones. Each
// acknowledged update is there once, and no copy goes back.
func TestOnce(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 4, 10), 60) {
		synctest.Test(t, func(t *testing.T) { testOnce(t, seed) })
	}
}

// A tally counts updates by their outcome.
type tally struct {
	t *testing.T

	mu      sync.Mutex // guards the rest
	acked   map[int64]bool
	unknown int
	async   int64
}

// count counts an update of the counter that made it n.
func (x *tally) count(n int64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case err == nil && x.acked[n]:
		x.t.Errorf("two updates made the counter %d", n)
	case err == nil:
		x.acked[n] = true
	case errors.Is(err, ErrUnknown):
		x.unknown++
	case !errors.Is(err, ErrNoMajority):
		x.t.Error(err)
	}
}

// update makes updates of all kinds. No other program writes the key.
func (x *tally) update(s *Space, m *Map[limit], key string, r *rand.Rand) {
	ctx := x.t.Context()
	for i := range 60 {
		time.Sleep(time.Duration(r.IntN(100)) * time.Millisecond)
		switch r.IntN(4) {
		case 0:
			x.count(s.Counter("n").Add(ctx, 1))
		case 1:
			if err := s.Counter("async").AddAsync(ctx, 1); err != nil {
				x.t.Error(err)
			}
			x.mu.Lock()
			x.async++
			x.mu.Unlock()
		case 2:
			before, _ := m.Peek(key)
			if err := m.Put(ctx, key, limit{i + 1}); err == nil {
				if v, err := m.Peek(key); v.PerSecond != i+1 {
					x.t.Errorf("the copy has %v (%v), before %v, after put %d", v, err, before, i+1)
				}
			}
		case 3:
			v, err := m.Update(ctx, "eu", func(l limit) (limit, error) { return limit{l.PerSecond + 1}, nil })
			x.count(-int64(v.PerSecond), err) // apart from the counter
		}
	}
}

// grows demands that the value of a key never goes back in a copy.
func grows(t *testing.T, m *Map[limit], stop <-chan struct{}) {
	for last := 0; ; {
		select {
		case <-stop:
			return
		case <-time.After(7 * time.Millisecond):
		}
		v, _ := m.Peek("eu")
		if v.PerSecond < last {
			t.Errorf("the copy went back from %d to %d", last, v.PerSecond)
		}
		last = max(last, v.PerSecond)
	}
}

// unsteadyCluster returns three daemons behind slow connections. With some seeds, they seem to be of 0.8.0, so that
// each update of an entry must ask how that entry ends.
func unsteadyCluster(t *testing.T, seed uint64) *cluster {
	c := newCluster(t, 3)
	c.SetDelay(10 * time.Millisecond)
	if seed%6 == 0 {
		c.Set(func() { c.Epoch = began })
	}
	return c
}

func testOnce(t *testing.T, seed uint64) {
	c := unsteadyCluster(t, seed)
	filler := c.open()
	padding := mapOf[map[string]string](t, filler, "limits")
	for _, key := range keys[10:50] { // so that a copy comes in parts
		must(t, padding.PutAsync(t.Context(), key, map[string]string{"Text": strings.Repeat("x", 2<<10)}))
	}
	filler.Close()
	x := &tally{t: t, acked: map[int64]bool{}}
	var work, watch sync.WaitGroup
	stop := make(chan struct{})
	spaces := make([]*Space, 4)
	for p := range spaces {
		spaces[p] = c.open()
		m := openLimits(t, spaces[p])
		work.Go(func() { x.update(spaces[p], m, keys[p], rand.New(rand.NewPCG(seed, uint64(p)))) })
		watch.Go(func() { grows(t, m, stop) })
	}
	calm := c.Disturb(seed)
	work.Wait()
	calm()
	close(stop)
	watch.Wait()
	lost := int64(0)
	for _, s := range spaces {
		if err := s.Flush(t.Context()); errors.Is(err, ErrUnknown) {
			lost += int64(strings.Count(err.Error(), "unknown"))
		} else if err != nil {
			t.Error(err)
		}
	}
	if n, err := spaces[2].Counter("async").Get(t.Context()); n > x.async || n < x.async-lost || err != nil {
		t.Errorf("%d updates that do not wait have taken effect, want %d less at most %d (%v)", n, x.async, lost, err)
	}
	n, err := spaces[1].Counter("n").Get(t.Context())
	if err != nil {
		t.Error(err)
	}
	v, err := openLimits(t, spaces[0]).Get(t.Context(), "eu")
	if err != nil && !errors.Is(err, ErrNotFound) {
		t.Error(err)
	}
	if got := int(n) + v.PerSecond; got < len(x.acked) || got > len(x.acked)+x.unknown {
		t.Errorf("%d updates have taken effect; %d are acknowledged, %d unknown", got, len(x.acked), x.unknown)
	}
}

// Programs move money between accounts, while the daemons have faults. The sum is right at every moment, in every copy.
// Another map has what each account owes, and agrees with it. Each transfer happens once.
func TestBank(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 6), 60) {
		synctest.Test(t, func(t *testing.T) { testBank(t, seed) })
	}
}

const accounts, money = 6, 1000

// A clerk moves money between accounts, and sums them up.
type clerk struct {
	t              *testing.T
	s              *Space
	has, owes      *Map[int]
	moved, unknown *atomic.Int64 // transfers of all clerks, by their outcome
}

// account reads both maps.
func (c *clerk) account(tx *Tx, key string) int {
	n, err := c.has.In(tx).Get(key)
	m, err2 := c.owes.In(tx).Get(key)
	if n != -m && !errors.Is(err, errConflict) && !errors.Is(err2, errConflict) {
		c.t.Errorf("MOMENT: %s has %d (%v) and owes %d (%v)", key, n, err, m, err2)
	}
	return n
}

// set writes both maps.
func (c *clerk) set(tx *Tx, key string, n int) {
	c.has.In(tx).Put(key, n)
	c.owes.In(tx).Put(key, -n)
}

func (c *clerk) transfer(from, to string, share int) {
	err := c.s.Transact(c.t.Context(), func(tx *Tx) error {
		n := c.account(tx, from) / share
		c.set(tx, from, c.account(tx, from)-n)
		c.set(tx, to, c.account(tx, to)+n)
		c.s.Counter("moved").In(tx).Add(1)
		return nil
	})
	switch {
	case err == nil:
		c.moved.Add(1)
	case errors.Is(err, ErrUnknown):
		c.unknown.Add(1)
	case !errors.Is(err, ErrNoMajority):
		c.t.Error(err)
	}
}

func (c *clerk) look() {
	sum := 0
	err := c.s.Transact(c.t.Context(), func(tx *Tx) error {
		sum = 0
		for _, key := range keys[:accounts] {
			sum += c.account(tx, key)
		}
		return nil
	})
	if err == nil && sum != money {
		c.t.Errorf("SUM: a transaction sees %d, want %d", sum, money)
	}
}

// watch sums up the copy all the time.
func (c *clerk) watch(stop <-chan struct{}) {
	for seen := false; ; {
		select {
		case <-stop:
			return
		case <-time.After(3 * time.Millisecond):
		}
		all, err := c.has.PeekAll()
		if seen = seen || len(all) > 0; seen && sumOf(all) != money || err != nil {
			c.t.Errorf("SUM: the copy has %v (%v), want %d together", all, err, money)
			return
		}
	}
}

func testBank(t *testing.T, seed uint64) {
	c := unsteadyCluster(t, seed)
	var moved, unknown atomic.Int64
	var work, watch sync.WaitGroup
	stop := make(chan struct{})
	spaces := make([]*Space, 4)
	for p := range spaces {
		s := c.open()
		spaces[p] = s
		x := &clerk{t, s, openInts(t, s, "has"), openInts(t, s, "owes"), &moved, &unknown}
		if p == 0 {
			must(t, s.Transact(t.Context(), func(tx *Tx) error { x.set(tx, keys[0], money); return nil }))
		}
		for g := range 2 {
			r := rand.New(rand.NewPCG(seed, uint64(2*p+g)))
			work.Go(func() {
				for range 40 {
					time.Sleep(time.Duration(r.IntN(100)) * time.Millisecond)
					if r.IntN(5) == 0 {
						x.look()
					} else {
						x.transfer(keys[r.IntN(accounts)], keys[r.IntN(accounts)], r.IntN(4)+1)
					}
				}
			})
		}
		watch.Go(func() { x.watch(stop) })
	}
	calm := c.Disturb(seed)
	work.Wait()
	calm()
	close(stop)
	watch.Wait()
	for _, s := range spaces {
		if all, err := openInts(t, s, "has").All(t.Context()); sumOf(all) != money || err != nil {
			t.Errorf("SUM: the accounts have %v (%v), want %d together", all, err, money)
		}
	}
	if n, err := spaces[0].Counter("moved").Get(t.Context()); n < moved.Load() || n > moved.Load()+unknown.Load() || err != nil {
		t.Errorf("DATA-3: %d transfers have happened (%v); %d are acknowledged, %d unknown", n, err, moved.Load(), unknown.Load())
	}
}

func sumOf(all map[string]int) (sum int) {
	for _, n := range all {
		sum += n
	}
	return sum
}

// Programs put keys and delete prefixes through copies with different prefixes, while the daemons have faults. Each
// copy of a program shows its updates at once, and only keys with its prefix.
func TestPrefixCopies(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 6), 60) {
		inCluster(t, 3, func(t *testing.T, c *cluster) {
			c.SetDelay(10 * time.Millisecond)
			var work sync.WaitGroup
			for p := range uint64(3) {
				s, own := c.open(), fmt.Sprint(p, "/")
				all := []*Map[int]{openPrefix(t, s, own), openPrefix(t, s, own+"k0"), openPrefix(t, s, "")}
				work.Go(func() { changePrefixes(t, rand.New(rand.NewPCG(seed, p)), own, all) })
			}
			calm := c.Disturb(seed)
			work.Wait()
			calm()
		})
	}
}

// changePrefixes changes the keys that begin with own through the first copy, and compares all copies with a Go map.
func changePrefixes(t *testing.T, r *rand.Rand, own string, all []*Map[int]) {
	want := map[string]int{}
	for i := range 80 {
		time.Sleep(time.Duration(r.IntN(50)) * time.Millisecond)
		key := own + keys[r.IntN(30)]
		var err error
		if r.IntN(10) > 0 {
			want[key], err = i, all[0].PutTTL(t.Context(), key, i, time.Hour)
		} else {
			before, n := len(want), 0
			maps.DeleteFunc(want, func(k string, _ int) bool { return k[:4] == key[:4] })
			n, err = all[0].DeletePrefix(t.Context(), key[:4])
			if err == nil && n != before-len(want) {
				t.Errorf("%d keys were deleted, want %d", n, before-len(want))
			}
		}
		if errors.Is(err, ErrUnknown) || errors.Is(err, ErrNoMajority) {
			return
		}
		for _, m := range all {
			got, _ := m.PeekAll()
			part := maps.Clone(want)
			maps.DeleteFunc(part, func(k string, _ int) bool { return !strings.HasPrefix(k, m.object.prefix) })
			maps.DeleteFunc(got, func(k string, _ int) bool { return m.object.prefix == "" && !strings.HasPrefix(k, own) })
			if !maps.Equal(got, part) || err != nil {
				t.Errorf("the copy of %q has %v, want %v (%v)", m.object.prefix, got, part, err)
				return
			}
		}
	}
}

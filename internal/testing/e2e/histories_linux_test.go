// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"evensong/replicated"
)

// TestReplicatedHistories lets programs read and change entries while daemons are killed and paused, and cables cut.
// One order of all calls must explain their answers: the data are linearizable.
func TestReplicatedHistories(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	for _, d := range c.daemons {
		d.env = []string{"EVENSONG_DATA_VOTERS=d1,d2,d3"}
		d.start()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(number(t, "EVENSONG_E2E_HISTORIES", 5))*time.Minute)
	defer cancel()
	var maps []*replicated.Map[int64]
	for i := range 6 {
		var opts []replicated.Option
		if i%2 == 0 {
			opts = append(opts, replicated.WithLatest())
		}
		maps = append(maps, openHistories(ctx, t, sockets(c.daemons, i), opts))
	}
	c.judgeHistories(ctx, maps, number(t, "EVENSONG_E2E_HISTORIES", 5))
}

// judgeHistories runs some histories under brief random faults.
func (c *cluster) judgeHistories(ctx context.Context, maps []*replicated.Map[int64], histories int) {
	t := c.t
	answered, unknown := 0, 0
	for h := 0; h < histories && !t.Failed(); h++ {
		r := rand.New(rand.NewPCG(uint64(number(t, "EVENSONG_E2E_SEED", 1)), uint64(h)))
		a, u := c.judgeEntries(ctx, maps, h, r, func() string { return c.briefFaults(ctx, r) })
		answered, unknown = answered+a, unknown+u
	}
	t.Logf("%d calls answered, %d with an unknown outcome", answered, unknown)
	if answered == 0 {
		t.Error("no call was answered")
	}
}

func openHistories(ctx context.Context, t *testing.T, addresses string, opts []replicated.Option) *replicated.Map[int64] {
	t.Helper()
	for ; ; time.Sleep(10 * time.Millisecond) {
		s, err := replicated.Open(ctx, addresses, "histories", opts...)
		if err == nil {
			t.Cleanup(func() { s.Close() })
			return openMap[int64](ctx, t, s, "m")
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
}

// judgeEntries runs one history: all programs use three new entries while faults runs. faults describes them.
func (c *cluster) judgeEntries(ctx context.Context, maps []*replicated.Map[int64], h int, r *rand.Rand,
	faults func() string) (answered, unknown int) {
	keys := []string{fmt.Sprint(h, "a"), fmt.Sprint(h, "b"), fmt.Sprint(h, "c")}
	var clock atomic.Int64
	var lock sync.Mutex
	calls := map[string][]porcupine.Operation{}
	stop := make(chan struct{})
	var work sync.WaitGroup
	for i, m := range maps {
		r := rand.New(rand.NewPCG(r.Uint64(), 2))
		work.Go(func() {
			for n := int64(1); n <= 150; n++ {
				select {
				case <-stop:
					return
				case <-time.After(time.Duration(r.Int64N(int64(10 * time.Millisecond)))):
				}
				key := keys[r.IntN(len(keys))]
				one, end := context.WithTimeout(ctx, time.Duration(20+r.IntN(2000))*time.Millisecond)
				begin := clock.Add(1)
				did, err := callEntry(one, m, key, n*int64(len(maps))+int64(i), r.IntN(4))
				back := clock.Add(1)
				end()
				lock.Lock()
				switch {
				case err == nil:
					answered++
				case errors.Is(err, replicated.ErrUnknown):
					unknown++
					did.after, back = -1, math.MaxInt64 // it may take effect later
				}
				if err == nil || errors.Is(err, replicated.ErrUnknown) {
					calls[key] = append(calls[key], porcupine.Operation{ClientId: i, Input: did, Call: begin, Return: back})
				}
				lock.Unlock()
			}
		})
	}
	what := faults()
	close(stop)
	work.Wait()
	for key, ops := range calls {
		if result := linearize(ops); result != porcupine.Ok {
			var b strings.Builder
			for _, o := range ops {
				fmt.Fprintf(&b, "\n%d-%d program %d: %+v", o.Call, o.Return, o.ClientId, o.Input)
			}
			c.t.Errorf("%s: no order explains the answers about entry %s (%s):%s", what, key, result, b.String())
		}
	}
	return answered, unknown
}

// briefFaults injects up to three faults, one after the other, and describes them.
func (c *cluster) briefFaults(ctx context.Context, r *rand.Rand) string {
	var texts []string
	for range 1 + r.IntN(3) {
		f := c.someFault(r, r.IntN(len(c.daemons)))
		texts = append(texts, f.text)
		time.Sleep(time.Duration(r.IntN(200)) * time.Millisecond)
		f.begin()
		time.Sleep(time.Duration(r.IntN(600)) * time.Millisecond)
		f.end()
		for _, d := range c.daemons {
			d.listening(ctx)
		}
	}
	return strings.Join(texts, ", ")
}

// listening waits until clients can connect to the daemon.
func (d *daemon) listening(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		if conn, err := net.Dial("unix", d.socket()); err == nil {
			conn.Close()
			return
		}
	}
}

// callEntry reads or changes an entry. id is a number of this call alone.
func callEntry(ctx context.Context, m *replicated.Map[int64], key string, id int64, kind int) (entry, error) {
	switch kind {
	case 0:
		return entry{0, id, id}, m.Put(ctx, key, id)
	case 1: // the value shows the order of the changes
		e := entry{31, id, 0}
		v, err := m.Update(ctx, key, func(x int64) (int64, error) { return e.change(x), nil })
		e.after = v
		return e, err
	default:
		v, err := m.Get(ctx, key)
		if errors.Is(err, replicated.ErrNotFound) {
			err = nil
		}
		return entry{1, 0, v}, err
	}
}

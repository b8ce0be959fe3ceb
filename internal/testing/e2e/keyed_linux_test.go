// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/testrelease"
	"evensong/replicated"
)

// keyedCounts is the state machine of testdata/follower, with keys and with an Apply that is sometimes slow.
type keyedCounts struct{ Of map[string]int }

type keyedIncrement struct{ Key, Padding string }

func (i keyedIncrement) EvensongKeys() []string { return []string{i.Key} }

func (c *keyedCounts) Apply(_ replicated.Moment, i keyedIncrement) int {
	if rand.IntN(20) == 0 {
		time.Sleep(time.Millisecond)
	}
	c.Of[i.Key]++
	return c.Of[i.Key]
}

// A countsCopy writes or reads a key in one program, and returns its value.
type countsCopy struct {
	write, read func(ctx context.Context, key string) (int, error)
	close       func()
}

// Programs write and read keys while one or two daemons are of the previous release, and daemons hang. A program of
// that release opens a young log of 4 MiB and takes part, and the release's command exports and imports the machine.
// EVENSONG_E2E_SEED chooses the daemons and the faults.
func TestKeysWithRelease(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(uint64(number(t, "EVENSONG_E2E_SEED", 1)), 1))
	old, follower := previous(t), testrelease.Program(t, testrelease.Previous, "testdata/follower")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	o := &operator{newKeepers(t, 3), ctx, old}
	for _, i := range r.Perm(3)[:1+r.IntN(2)] {
		o.daemons[i].bin = old
	}
	o.begin()
	options := []replicated.Option{replicated.WithLatest(), replicated.WithBatchedOperations()}
	o.storeFirstValue()
	seen := map[string]int{}
	copies := o.openCounts(options)
	o.countUp(r, copies, seen, 1)
	o.growLog()
	copies = append(copies, o.startFollower(follower, o.daemons[r.IntN(3)]))
	o.countUp(r, copies, seen, 3)
	file := filepath.Join(o.dir, "export")
	o.must("data export --all", "-f", file)
	for _, c := range copies {
		c.close()
	}
	o.must("data import --replace", file)
	o.countUp(r, append(o.openCounts(options), o.startFollower(follower, o.daemons[r.IntN(3)])), seen, 1)
}

func (o *operator) openCountsAt(d *daemon, options ...replicated.Option,
) (*replicated.Space, *replicated.Object[*keyedCounts, keyedIncrement, int]) {
	s := o.open(o.ctx, "unix:"+d.socket(), "keyed", options...)
	m, err := replicated.OpenMachine(o.ctx, s, "counts", func() *keyedCounts { return &keyedCounts{map[string]int{}} })
	if err != nil {
		o.fatalf("%v", err)
	}
	return s, m
}

// openCounts opens a copy at each daemon.
func (o *operator) openCounts(options []replicated.Option) (copies []countsCopy) {
	for _, d := range o.daemons {
		s, m := o.openCountsAt(d, options...)
		write := func(ctx context.Context, key string) (int, error) { return m.Do(ctx, keyedIncrement{Key: key}) }
		read := func(ctx context.Context, key string) (value int, err error) {
			err = m.ReadKey(ctx, key, func(c *keyedCounts) { value = c.Of[key] })
			return value, err
		}
		copies = append(copies, countsCopy{write, read, func() { s.Close() }})
	}
	return copies
}

// storeFirstValue causes the snapshot that follows a field's first value, so that it cannot trim the log of growLog.
func (o *operator) storeFirstValue() {
	s, m := o.openCountsAt(o.daemons[0], replicated.WithBatchedOperations())
	defer s.Close()
	if _, err := m.Do(o.ctx, keyedIncrement{Key: "padding"}); err != nil {
		o.fatalf("%v", err)
	}
}

// growLog appends 4 MiB without a snapshot.
func (o *operator) growLog() {
	s, m := o.openCountsAt(o.daemons[0], replicated.WithBatchedOperations())
	defer s.Close()
	for range 16 {
		_, err := m.Do(o.ctx, keyedIncrement{"padding", strings.Repeat("x", 256<<10)})
		if err != nil && !errors.Is(err, replicated.ErrUnknown) && !errors.Is(err, replicated.ErrNoMajority) {
			o.fatalf("%v", err)
		}
	}
	file := filepath.Join(o.dir, "young")
	o.must("data export --all", "-f", file)
	info, err := os.Stat(file)
	if err != nil {
		o.fatalf("%v", err)
	}
	isYoung := time.Since(o.history.start) < 10*time.Second // otherwise a snapshot may be due
	if isYoung && info.Size() < 3<<20 {
		o.fatalf("the export of the young log has only %d bytes", info.Size())
	}
}

// startFollower starts a build of testdata/follower. Its calls take turns, and ignore their context.
func (o *operator) startFollower(program string, d *daemon) countsCopy {
	p := o.spawn(exec.CommandContext(o.ctx, program, "unix:"+d.socket()))
	end := func() {
		p.in.Close()
		<-p.Ended
	}
	var turn sync.Mutex
	call := func(verb string) func(context.Context, string) (int, error) {
		return func(_ context.Context, key string) (value int, err error) {
			turn.Lock()
			defer turn.Unlock()
			_, err = fmt.Fprintln(p.in, verb, key)
			if err == nil {
				_, err = fmt.Fscanln(p.out, &value)
			}
			if err == nil && value < 0 {
				err = errors.New("the call of the released program has failed")
			}
			return value, err
		}
	}
	return countsCopy{call("write"), call("read"), end}
}

// countUp lets two callers of each copy count their keys up, and look for each value in all copies, while daemons hang
// so many times. seen has the last value of each key, which all copies must have before and afterwards.
func (o *operator) countUp(r *rand.Rand, copies []countsCopy, seen map[string]int, hangs int) {
	o.wantCounts(copies, seen)
	var isOver atomic.Bool
	var callers sync.WaitGroup
	var mu sync.Mutex
	for i := range 2 * len(copies) {
		callers.Go(func() {
			key, last := fmt.Sprint("key", i), 0
			for writes := 0; (writes < 20 || !isOver.Load()) && o.ctx.Err() == nil && !o.t.Failed(); {
				n, err := copies[i%len(copies)].write(o.ctx, key)
				if err != nil {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				last = n
				writes++
				o.lookFor(copies, key, n)
			}
			mu.Lock()
			defer mu.Unlock()
			if last <= seen[key] {
				o.t.Errorf("%s has not grown from %d: it is %d", key, seen[key], last)
			}
			seen[key] = last
		})
	}
	for range hangs {
		d := o.daemons[r.IntN(len(o.daemons))]
		time.Sleep(200 * time.Millisecond)
		d.hold()
		time.Sleep(time.Duration(1<<r.IntN(10)) * time.Millisecond)
		d.resume()
	}
	isOver.Store(true)
	callers.Wait()
	o.wantCounts(copies, seen)
	o.t.Logf("the values are %v", seen)
}

// lookFor reads a key in all copies at once. It waits only briefly, because a daemon may hang.
func (o *operator) lookFor(copies []countsCopy, key string, least int) {
	soon, cancel := context.WithTimeout(o.ctx, 20*time.Millisecond)
	defer cancel()
	var readers sync.WaitGroup
	for i, c := range copies {
		readers.Go(func() {
			got, err := c.read(soon, key)
			if err == nil && got < least {
				o.t.Errorf("DATA-10: copy %d reads %d for %s after the write of %d", i, got, key, least)
			}
		})
	}
	readers.Wait()
}

// wantCounts demands an answer from each copy.
func (o *operator) wantCounts(copies []countsCopy, seen map[string]int) {
	for i, c := range copies {
		for key, least := range seen {
			o.eventually(func() string {
				got, err := c.read(o.ctx, key)
				if err != nil {
					return fmt.Sprintf("copy %d: %v", i, err)
				}
				if got < least {
					o.t.Errorf("DATA-10: copy %d reads %d for %s after the write of %d", i, got, key, least)
				}
				return ""
			})
		}
	}
}

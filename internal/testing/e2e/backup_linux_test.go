// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"evensong/replicated"
)

// rounds is a state machine that counts its operations.
type rounds struct{ N int }

func (r *rounds) Apply(replicated.Moment, string) int {
	r.N++
	return r.N
}

// threeKinds has a state machine, a counter and a map of one space.
type threeKinds struct {
	*replicated.Space
	machine *replicated.Object[*rounds, string, int]
	last    *replicated.Map[int]
}

func (o *operator) openThreeKinds(d *daemon, space string) (k threeKinds) {
	o.t.Helper()
	s, err := replicated.Open(o.ctx, "unix:"+d.socket(), space)
	if err == nil {
		k.Space = s
		o.t.Cleanup(func() { s.Close() })
		k.machine, err = replicated.OpenMachine(o.ctx, s, "rounds", func() *rounds { return &rounds{} })
	}
	if err == nil {
		k.last, err = replicated.OpenMap[int](o.ctx, s, "last")
	}
	if err != nil {
		o.fatalf("%s at %s: %v", space, d.name, err)
	}
	return k
}

// round raises the three numbers, one after the other.
func (k threeKinds) round(ctx context.Context) (int, error) {
	n, err := k.machine.Do(ctx, strings.Repeat("x", 20_000))
	_, added := k.Counter("n").Add(ctx, 1)
	return n, errors.Join(err, added, k.last.Put(ctx, "n", n))
}

// A cluster is exported under load, destroyed and imported.
func TestBackupOfEverything(t *testing.T) {
	t.Parallel()
	const before = 120 // rounds, with two snapshots
	spaces := []string{"main", "billing", "jobs"}
	o := newOperator(t, 3, "")
	first, file := o.daemons[0], o.daemons[0].path(".backup")
	o.until(first, "", "kv put notes/old hello")

	load, stop := context.WithCancel(o.ctx)
	var running, warm sync.WaitGroup
	for i, space := range spaces {
		k := o.openThreeKinds(o.daemons[i], space)
		warm.Add(1)
		running.Go(func() {
			defer k.Close()
			warmed := sync.OnceFunc(warm.Done)
			defer warmed()
			for load.Err() == nil {
				n, err := k.round(o.ctx)
				if err != nil {
					t.Error(err)
					return
				}
				if n == before {
					warmed()
				}
			}
		})
	}
	warm.Wait()
	out, err := o.run(first, "data export --all", "-f", file)
	stop()
	running.Wait()
	if err != nil || !strings.Contains(out, "7 entries and 3 state machines of 3 spaces") {
		o.fatalf("export: %v: %s", err, out)
	}

	for _, d := range o.daemons {
		d.wipe()
	}
	o.begin()
	if out, err = o.run(first, "data import", file); err != nil {
		o.fatalf("import: %v: %s", err, out)
	}
	o.until(first, "hello", "kv get notes/old")
	for i, space := range spaces {
		k, operations := o.openThreeKinds(o.daemons[2-i], space), 0
		err := k.machine.Read(o.ctx, func(r *rounds) { operations = r.N })
		count, counted := k.Counter("n").Get(o.ctx)
		last, got := k.last.Get(o.ctx, "n")
		next, done := k.round(o.ctx)
		if err = errors.Join(err, counted, got, done); err != nil {
			t.Fatal(err)
		}
		if last < before || last > int(count) || int(count) > operations || operations > last+1 || next != operations+1 {
			t.Errorf("%s has %d operations, the counter %d and the key %d; the next result is %d", space, operations, count, last, next)
		}
	}
}

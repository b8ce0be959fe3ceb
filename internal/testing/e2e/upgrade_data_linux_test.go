// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/testing/testrelease"
)

// The previous release continues data of rules 2. Programs of both releases have many callers, one program holds a
// lock, and etcd's client has a lease. The daemons are replaced one by one until the ring has had all eight mixtures,
// and has returned to the release. The first new daemon raises the data. The newest rules wait for the last upgrade and
// for the operator. No update is lost or doubled, the holder keeps its lock, and tokens grow.
func rollOldRules(t *testing.T) {
	t.Parallel()
	old := previous(t)
	o := withRules2(t)
	a := o.daemons[0]
	o.snapshots() // of rules 2
	programs := []string{
		testrelease.Program(t, testrelease.Previous, "testdata/crowd"),
		testrelease.Build(t, "./internal/testing/e2e/testdata/crowd"),
	}
	var crowds []func()
	for i := range o.daemons {
		for release, program := range programs {
			crowds = append(crowds, o.startCrowd(program, i, fmt.Sprint("p", i, release)))
		}
	}
	store := etcdUser{operator: o}
	token := o.token(a)
	checkLock := o.keepLock(o.ctx, o.open(o.ctx, sockets(o.daemons, 0), "main"), "kept")
	proceed := func(rules uint64) {
		o.whole()
		for _, crowd := range crowds {
			crowd()
		}
		store.work()
		next := o.token(a)
		if next <= token {
			t.Errorf("the token %d follows %d", next, token)
		}
		token = next
		for _, d := range o.daemons {
			o.until(d, fmt.Sprintf("data rules %d:", rules), "status -v")
			o.wantNoDamage(d)
		}
	}
	proceed(2)
	for step, i := range []int{0, 1, 0, 2, 0, 1, 0, 2} { // a Gray code: it changes one daemon at a time
		d := o.daemons[i]
		switch step % 3 {
		case 0:
			d.stop()
		case 1:
			d.kill()
		default: // it copies a snapshot
			d.wipe()
		}
		d.bin = map[string]string{old: "", "": old}[d.bin]
		d.start()
		proceed(data.LiveRules)
		if said := d.said("was upgraded to a newer format"); said != (step == 0) {
			t.Errorf("step %d: %s logs a raise: %t", step, d.name, said)
		}
	}
	for i, d := range o.daemons {
		d.stop()
		d.bin = ""
		d.start()
		proceed(data.LiveRules)
		out, err := o.run(a, "data upgrade --yes")
		isMixed := i < len(o.daemons)-1
		if isMixed != (err != nil) || isMixed != strings.Contains(fmt.Sprint(out, err), "runs an older release") {
			o.fatalf("data upgrade with %d new daemons: %v: %s", i+1, err, out)
		}
	}
	proceed(data.Rules)
	checkLock()
	o.add(a, 1)
}

// withRules2 returns daemons of the previous release. The first release with data has begun it, and etcd's port has
// raised it to rules 2.
func withRules2(t *testing.T) *operator {
	t.Helper()
	o := newOperator(t, 3, released(t, testrelease.WithData))
	o.stop(o.daemons...)
	o.withEtcd = true
	o = o.operate(previous(t))
	o.until(o.daemons[0], "data rules 2:", "status -v")
	return o
}

// wantNoDamage checks that a daemon has logged no damage, and has kept no copy of its data.
func (o *operator) wantNoDamage(d *daemon) {
	o.t.Helper()
	kept := d.files("data.*")
	if d.said("damaged") || len(kept) > 0 {
		o.fatalf("%s has found damage, or has kept a copy: %v", d.name, kept)
	}
}

// startCrowd starts a program that prefers daemon number first. proceed waits until all its callers have made progress.
func (o *operator) startCrowd(program string, first int, name string) (proceed func()) {
	o.t.Helper()
	p := o.spawn(exec.CommandContext(o.ctx, program, sockets(o.daemons, first), name))
	return func() {
		o.t.Helper()
		_, err := fmt.Fprintln(p.in)
		if err == nil {
			_, err = p.out.ReadByte()
		}
		if err != nil {
			o.fatalf("the program %s has ended: %v", name, err)
		}
	}
}

// Three voters without state directories are restarted, upgraded and rolled back one by one, while a program updates a
// counter. The operator waits only as docs/upgrade.md says. No update fails, is lost, or counts twice.
func rollInMemory(t *testing.T) {
	t.Parallel()
	old := previous(t)
	rounds := map[string][]string{ // the program of each round; the first one begins the data
		"begun by the release": {old, "", "", old, old, ""},
		"begun by this source": {"", "", ""}, // the release lacks the rules of such data
	}
	for name, programs := range rounds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := newKeepers(t, 3)
			for _, d := range k.daemons {
				d.stateless = true
			}
			o := k.operate(programs[0])
			stop := o.keepAdding()
			for round, bin := range programs[1:] {
				for i, d := range o.daemons {
					if (round+i)%3 != 2 {
						d.stop()
					}
					d.kill()
					d.bin = bin
					d.start()
					o.awaitComplete(d)
				}
			}
			stop()
			for _, d := range o.daemons {
				o.add(d, 1)
				o.wantNoNotices(d)
			}
			o.daemons[0].kill() // both others must have their votes
			o.add(o.daemons[1], 1)
		})
	}
}

// awaitComplete waits until the status of a daemon allows an operator to go on with the next one.
func (o *operator) awaitComplete(d *daemon) {
	o.t.Helper()
	o.bin = cmp.Or(d.bin, setup.binary)
	for out := ""; !strings.Contains(out, "ready") || strings.Contains(out, "not ready"); {
		out = o.until(d, "complete at "+strings.Join(o.voters(), " "), "status")
	}
}

// wantNoNotices checks that a daemon reports no lost or replaced data.
func (o *operator) wantNoNotices(d *daemon) {
	o.t.Helper()
	s, err := d.report()
	if err != nil {
		o.t.Fatal(err)
	}
	if len(s.Data.Notices) > 0 || s.Data.Durability != "memory" {
		o.t.Errorf("%s has the data %+v", d.name, s.Data)
	}
}

// keepAdding lets a program that knows all daemons make the updates of add, until stop is called.
func (o *operator) keepAdding() (stop func()) {
	o.t.Helper()
	s := o.open(o.ctx, sockets(o.daemons, 0), "main")
	adding, cancel := context.WithCancel(o.ctx)
	var program sync.WaitGroup
	program.Go(func() {
		defer s.Close()
		for ; adding.Err() == nil; time.Sleep(time.Millisecond) {
			n, err := s.Counter("n").Add(o.ctx, 1)
			o.acked++
			if err != nil || n != o.acked {
				o.t.Errorf("the counter is %d (%v), want %d", n, err, o.acked)
				return
			}
		}
	})
	stop = func() {
		cancel()
		program.Wait()
	}
	o.t.Cleanup(stop)
	return stop
}

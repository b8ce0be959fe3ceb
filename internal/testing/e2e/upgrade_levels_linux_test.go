// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/internal/admin"
	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/testing/testrelease"
	"evensong/replicated"
)

// offersOf has the features of each release.
var offersOf = map[string]evs.Features{
	testrelease.First:     0,
	testrelease.WithData:  evs.FeatureDataChecks - 1,
	testrelease.WithEtcd:  evs.FeatureDataRecovery - 1,
	testrelease.WithUsers: evs.FeatureRules4 - 1,
	testrelease.WithSlots: evs.Level0,
	testrelease.WithLevel: evs.Level1,
	testrelease.WithSites: evs.Level2,
	testrelease.WithTCP:   evs.Level3,
}

// hasNewestRules reports whether a release knows the rules that this source gives new data.
func hasNewestRules(commit string) bool { return replica.RulesOf(offersOf[commit]) == data.Rules }

// A released daemon is the first, the middle and the last member of a ring. The Commit token passes the members in that
// order, and must lose its protocol level at each of these positions. The level returns when the daemon has left. Each
// daemon keeps its state directory, which the release has made.
func TestReleaseAtEachPosition(t *testing.T) {
	t.Parallel()
	testrelease.RunAtOnce(t, testrelease.All, func(t *testing.T, commit string) {
		testrelease.Mix(t, commit)
		old, k := released(t, commit), newKeepers(t, 3)
		hasData := offersOf[commit].Has(evs.FeatureData)
		for _, d := range k.daemons {
			d.bin = old
			d.stateInMemory()
		}
		if hasData {
			k.begin()
		}
		k.started()
		replace := func(d *daemon, bin string) {
			d.stop()
			d.bin = bin
			d.start()
			k.settled(20 * time.Second)
			k.flow(k.in(room), 10*time.Second)
			if hasData {
				k.whole()
				k.add(d, 1)
			}
			k.statusOfUpgrade(old, offersOf[commit])
		}
		for _, d := range k.daemons {
			replace(d, "")
		}
		for _, d := range k.daemons {
			replace(d, old)
			replace(d, "")
		}
		k.quiesce(20 * time.Second)
		k.judge(true)
	})
}

// Three voters without state directories are restarted, upgraded and rolled back one by one, while a program updates a
// counter. The operator waits only as docs/upgrade.md says. No update fails, is lost, or counts twice.
func TestClusterInMemory(t *testing.T) {
	t.Parallel()
	testrelease.Run(t, testrelease.Since(testrelease.WithSlots), clusterInMemory)
}

func clusterInMemory(t *testing.T, commit string) {
	testrelease.Mix(t, commit)
	t.Parallel()
	old := released(t, commit)
	rounds := map[string][]string{ // the program of each round; the first one begins the data
		"begun by the release": {old, "", "", old, old, ""},
		"begun by this source": {"", "", ""},
	}
	if hasNewestRules(commit) {
		rounds["begun by this source"] = []string{"", "", old, ""}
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
	a := admin.NewClient(d.path(".admin"), admin.DialOptions{})
	defer a.Close()
	s, err := a.Status(o.ctx)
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
	var addresses []string
	for _, d := range o.daemons {
		addresses = append(addresses, "unix:"+d.socket())
	}
	s, err := replicated.Open(o.ctx, strings.Join(addresses, ","), "main")
	if err != nil {
		o.t.Fatal(err)
	}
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

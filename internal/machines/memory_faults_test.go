// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// order keeps the names of the operations.
type order struct{ Names []string }

type named struct {
	Name string
	Rest []byte // so that the log needs snapshots
}

func (o *order) Apply(_ Moment, n named) int {
	o.Names = append(o.Names, n.Name)
	return len(o.Names) - 1
}

// Programs work on a state machine while sessions end, daemons lag and lose updates, and programs come and go. Each
// operation with a result has its place in the order, and all copies are equal.
func TestMachineFaults(t *testing.T) {
	runs, snapshots := 0, 0
	for seed := range testseed.Of(t, 3, 8) {
		synctest.Test(t, func(t *testing.T) { snapshots += testMachineFaults(t, seed) })
		runs++
	}
	if testseed.Several() && snapshots < runs/2 {
		t.Errorf("%d of %d runs had a snapshot", snapshots, runs)
	}
}

func testMachineFaults(t *testing.T, seed uint64) (snapshots int) {
	const programs, each = 4, 40
	c := newCluster(t, 3).shortLog()
	c.SetDelay(10 * time.Millisecond)
	open := func(s *space) *object[*order, named, int] {
		o, err := openMachine(t.Context(), s, "order", func() *order { return &order{} })
		for errors.Is(err, ErrUnknown) || errors.Is(err, ErrNoMajority) {
			o, err = openMachine(t.Context(), s, "order", func() *order { return &order{} })
		}
		must(t, err)
		return o
	}
	callers := make([][]placed, programs*each) // one for each space of a program
	var work sync.WaitGroup
	spaces := make([]*space, programs)
	for p := range programs {
		work.Go(func() {
			r := rand.New(rand.NewPCG(seed, uint64(p)))
			spaces[p] = c.open()
			o, caller := open(spaces[p]), p*each
			for i := range each {
				time.Sleep(time.Duration(r.IntN(100)) * time.Millisecond)
				name := fmt.Sprint(p, "-", i)
				at, err := o.Do(t.Context(), named{name, make([]byte, r.IntN(4<<10))})
				callers[caller] = append(callers[caller], placed{name, at, err})
				if r.IntN(30) == 0 {
					spaces[p].Close()
					spaces[p] = c.open()
					o, caller = open(spaces[p]), caller+1
				}
			}
		})
	}
	calm := c.Disturb(seed)
	work.Wait()
	calm()
	var names []string
	for _, s := range append(spaces, c.open()) {
		if err := open(s).Read(t.Context(), func(o *order) {
			if names == nil {
				names = slices.Clone(o.Names)
			}
			if !slices.Equal(o.Names, names) {
				t.Errorf("copies differ:\n%v\n%v", o.Names, names)
			}
		}); err != nil {
			t.Error(err)
		}
		s.Close()
	}
	checkPlaces(t, names, callers)
	head := c.Entries("order" + update.SnapshotSuffix)[update.HeadKey]
	if head.Version > c.Entries("order")[update.BornKey].Version {
		return 1
	}
	return 0
}

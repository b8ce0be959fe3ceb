// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"testing"

	"evensong/replicated"
)

// TestDataRecovered: two of three voters lose their state directories, and an operator continues with the data of the
// third. Then a single one is replaced, and votes again without an operator.
func TestDataRecovered(t *testing.T) {
	t.Parallel()
	const complete = "VOTER COMPLETE MAY STOP d1 yes yes d2 yes yes d3 yes yes"
	o := newOperator(t, 3, "")
	a, b, c := o.daemons[0], o.daemons[1], o.daemons[2]
	s := o.open(o.ctx, sockets(o.daemons, 0), "main")
	add := func(want int64) {
		t.Helper()
		if v, err := s.Counter("n").Add(o.ctx, 1); v != want || err != nil {
			o.fatalf("the counter is %d (%v), want %d", v, err, want)
		}
	}
	n := s.Counter("n")
	for i := range int64(10) {
		add(i + 1)
	}
	if out, err := o.run(a, "data recover --from d3 --yes"); err == nil {
		t.Errorf("recovered while updates take effect: %s", out)
	}

	a.wipe()
	b.wipe()
	o.start(a, b)
	o.until(a, "evensong data recover", "status")
	o.until(b, "newest", "data recover --from d3")
	if out, err := o.run(b, "data recover --from d3 --yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	o.until(b, complete, "data voters")
	for err := error(nil); !errors.Is(err, replicated.ErrStopped); _, err = n.Get(o.ctx) {
		if o.ctx.Err() != nil {
			t.Fatalf("a program goes on with another copy: %v", err)
		}
	}
	add(11)

	a.wipe()
	a.start()
	o.until(a, complete, "data voters") // b may not have noticed yet that d1 was away
	c.kill()                            // the others are a majority only if d1 counts
	add(12)
	o.until(a, "d3 is no longer a voter", "data voters remove d3")
	c.start()
	o.until(a, "d3 is a voter", "data voters add d3")
}

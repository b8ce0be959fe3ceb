// SPDX-License-Identifier: Apache-2.0

package e2e

import "testing"

// The daemons start without their volumes, and a program writes to the empty data. When a volume returns, neither data
// is replaced before the command, and the loser keeps its data.
func TestUsedDataWaitsForCommand(t *testing.T) {
	t.Parallel()
	o := newOperator(t, 3, "")
	a, c := o.daemons[0], o.daemons[2]
	o.until(a, "", "kv put orders/1 paid")
	o.whole()
	if out, err := o.run(a, "data recover --from d3 --yes"); err == nil {
		t.Errorf("recovered while updates take effect: %s", out)
	}
	o.stop(o.daemons...)
	for _, d := range o.daemons {
		o.move(d, ".state", ".volume")
	}
	o.start(o.daemons...)
	o.whole()
	o.until(c, "", "kv put notes/1 hello")
	o.stop(a)
	o.move(a, ".volume", ".state")
	o.start(a)
	o.until(c, "None of it is replaced", "status")
	o.until(c, "all data of d2, d3 would leave the cluster", "data recover --from d1")
	o.stop(a)
	o.until(c, "hello", "kv get notes/1")
	o.start(a)
	o.until(c, "recovered", "data recover --from d1 --yes")
	o.whole()
	o.until(c, "paid", "kv get orders/1")
	o.until(c, "data.replaced-", "status")
}

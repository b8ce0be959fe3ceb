// SPDX-License-Identifier: Apache-2.0

package e2e

import "testing"

// withoutVolumes returns daemons that run with empty state directories. Their real ones have the key orders/1.
func withoutVolumes(t *testing.T) *operator {
	o := newOperator(t, 3, "")
	o.until(o.daemons[0], "", "kv put orders/1 paid")
	o.whole()
	o.stop(o.daemons...)
	for _, d := range o.daemons {
		o.move(d, ".state", ".volume")
	}
	o.start(o.daemons...)
	o.whole()
	return o
}

// remount restarts a daemon with its real state directory.
func (o *operator) remount(d *daemon) {
	o.stop(d)
	o.move(d, ".volume", ".state")
	o.start(d)
}

// Programs have only read the empty data. The operator follows the status, and needs no recovery.
func TestEmptyDataYields(t *testing.T) {
	t.Parallel()
	o := withoutVolumes(t)
	a, b, c := o.daemons[0], o.daemons[1], o.daemons[2]
	o.until(c, "does not exist", "kv get orders/1")
	o.remount(a)
	o.until(c, "too few voters have the data of d1; restart d2, d3", "status")
	o.remount(b)
	o.whole()
	o.until(c, "paid", "kv get orders/1")
}

// A program has written to the empty data. Neither is replaced before the command, and the loser keeps its data.
func TestUsedDataWaitsForCommand(t *testing.T) {
	t.Parallel()
	o := withoutVolumes(t)
	a, c := o.daemons[0], o.daemons[2]
	o.until(c, "", "kv put notes/1 hello")
	o.remount(a)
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

// SPDX-License-Identifier: Apache-2.0

package replica

import "testing"

// A replica of 0.8.0 commits with the hold of a voter that lacks storage. A read must see that entry at all replicas.
func TestReadIndexCountsVoterWithoutStorage(t *testing.T) {
	r := &ringOf{t: t}
	a := replicaOf("a", 1)
	b := replicaOf("b", 2)
	c := replicaOf("c", 3)
	b.cfg.Durable, c.cfg.LacksStorage = true, true
	r.form(a, b, c)
	r.update(a)
	if a.Committed() != 0 || a.committedAnywhere() != a.Len() {
		t.Errorf("DATA-2: a has committed %d of %d entries, and reads wait for %d", a.Committed(), a.Len(),
			a.committedAnywhere())
	}
}

// SPDX-License-Identifier: Apache-2.0

package replica

import "testing"

// A replica copies a snapshot without a lineage, as 0.1.0 has stored it, in the epoch after a conflict.
func TestFamilyOutlastsCopyWithoutLineage(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	family, restored := a.Family(), restarted(b, Sound)
	r.form(a, b)
	r.update(a)
	b = restored
	r.form(b, c)
	r.update(b)
	r.form(a, b, c)

	r.form(a, b)
	r.update(a)
	compact(a)
	compact(b)
	a.snapshot.Lineage, b.snapshot.Lineage = Lineage{}, Lineage{}
	r.form(a, b, c)
	if c.Epoch() == family || c.Snapshot() == nil {
		t.Fatalf("c has no snapshot of a later epoch than %d", family)
	}
	if c.Family() != family || restarted(c, Sound).Family() != family {
		t.Errorf("the family is %d, and %d after a restart; want %d", c.Family(), restarted(c, Sound).Family(), family)
	}
}

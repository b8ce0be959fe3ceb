// SPDX-License-Identifier: Apache-2.0

package wal

import "testing"

// An operator can list the intact updates after a damaged record.
func TestUpdatesAfterDamage(t *testing.T) {
	dir, _ := written(t)
	flip(t, dir, 2, -1) // the ninth update
	list, err := ReadDropped(dir)
	if err != nil || len(list) != 2 || string(list[0].Bytes) != "entry 9" || list[1].Position != 10 {
		t.Errorf("got %+v, %v; want the last two updates", list, err)
	}
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"testing"

	"evensong/internal/shared/statecodec"
)

// newObject returns a map without a daemon, its view, and a value for it.
func newObject() (o []*object, v *view, value []byte) {
	v = &view{}
	return []*object{{contents: newTable[limit](statecodec.JSON{}, v)}}, v, []byte(`{"PerSecond":100}`)
}

// Peek allocates nothing if values have no pointers. An update allocates only if a reader had the old value.
func TestAllocations(t *testing.T) {
	o, v, value := newObject()
	m := o[0].contents.(*table[limit])
	version, key := uint64(0), []byte(keys[0])
	set := func() {
		version++
		m.Set(key, value, version, false)
		v.show(o, 1)
	}
	set()
	if n := testing.AllocsPerRun(100, func() { _, _ = m.peek(keys[0]) }); n != 0 {
		t.Errorf("a Peek has %v allocations", n)
	}
	if n := testing.AllocsPerRun(100, set); n > 0 {
		t.Errorf("an update has %v allocations", n)
	}
}

// SPDX-License-Identifier: Apache-2.0

package binfmt

import (
	"encoding/binary"
	"testing"
)

// Fields are read as they were written. A reader of fewer bytes notices that, and never reads after their end.
func TestReader(t *testing.T) {
	b := binary.BigEndian.AppendUint16([]byte{1}, 2)
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(b, 3), 4)
	b = AppendName(binary.AppendUvarint(b, 500), "name")
	for n := range len(b) + 1 {
		r := Reader{Rest: b[:n:n]}
		one, two, three, four, five, name := r.Byte(), r.Uint16(), r.Uint32(), r.Uint64(), r.Uvarint(), string(r.Name())
		switch whole := one == 1 && two == 2 && three == 3 && four == 4 && five == 500 && name == "name"; {
		case n == len(b) && (!whole || !r.Done()):
			t.Errorf("got %d %d %d %d %d %q, done: %t", one, two, three, four, five, name, r.Done())
		case n < len(b) && (whole || r.Done()):
			t.Errorf("%d of %d bytes are enough", n, len(b))
		}
	}
	if r := (Reader{Rest: b}); r.Take(-1) != nil || !r.Short {
		t.Error("a negative length")
	}
}

// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestSpaceOfVirtiofs(t *testing.T) {
	free, size := spaceOf(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4 << 10, Bavail: 3, Blocks: 5})
	if free != 12<<10 || size != 20<<10 {
		t.Errorf("%d of %d bytes are free", free, size)
	}
}

// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"os"
	"testing"

	"evensong/internal/testing/testwait"
)

// Remove does not wait while the blocks of a large file are freed, but the name is gone when it returns.
func TestRemoveFreesLater(t *testing.T) {
	dir := Folder(t.TempDir())
	isFreed := func() bool { return freeing.files.Load() == 0 }
	testwait.Until(t, isFreed, "the files of other tests")
	for _, size := range []int64{slowFile - 1, slowFile} {
		must(t, os.WriteFile(dir.path("f"), nil, 0o600))
		must(t, os.Truncate(dir.path("f"), size))
		wantsLater := size == slowFile && mayFreeLater(dir.path("f")) // this disk may be nearly full
		freeing.turn.Lock()
		err := dir.Remove("f")
		isLater := !isFreed()
		freeing.turn.Unlock()
		must(t, err)
		names, err := dir.Names()
		if err != nil || len(names) > 0 || isLater != wantsLater {
			t.Errorf("%d bytes: the names are %q, freed later: %v: %v", size, names, isLater, err)
		}
		testwait.Until(t, isFreed, "the close of the file")
	}
}

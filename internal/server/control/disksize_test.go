// SPDX-License-Identifier: Apache-2.0

package control

import (
	"testing"
	"testing/synctest"
)

func TestSizeOfHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s diskSize
		sizes := make(chan int64, 1)
		want := func(size int64) {
			t.Helper()
			got := s.get(func() int64 { return <-sizes })
			if got != size {
				t.Errorf("the size is %d, want %d", got, size)
			}
		}
		sizes <- 1
		want(1)
		want(1) // it hangs
		want(1) // a second measurement would outlive the test
		sizes <- 2
		synctest.Wait()
		sizes <- 3
		want(3)
	})
}

// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"evensong/internal/proto/frame"
)

type lostCount struct{ n int }

var _ = lostCount{}.n // only reflection reads the field

// A map refuses a type that would store nothing. Package statecodec tests which types these are.
func TestLostEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1).open()
		_, count := OpenMap[lostCount](t.Context(), s, "m")
		const want = `open map "m": the field lostCount.n would get lost, because its name begins with a small letter`
		if got := fmt.Sprint(count); got != want {
			t.Error(got)
		}
	})
}

// Changes between two parts of a copy count, whether their keys are in the earlier part or in the later one.
func TestCopyInParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 1), t.Context()
		theirs := mapOf[string](t, c.open(), "m")
		for _, key := range keys[:6] {
			must(t, theirs.Put(ctx, key, strings.Repeat("x", 200<<10)))
		}
		s := c.open()
		c.Set(func() { c.Daemons[0].Holds = []frame.NativeType{frame.NativeMore} })
		opened := make(chan error, 1)
		var m *Map[string]
		go func() {
			var err error
			m, err = OpenMap[string](ctx, s, "m")
			opened <- err
		}()
		synctest.Wait()
		if len(opened) > 0 {
			t.Fatal("the copy has only one part")
		}
		must(t, theirs.Delete(ctx, keys[0]), theirs.Put(ctx, keys[4], "new"), theirs.Delete(ctx, keys[5]))
		c.Set(func() { c.Daemons[0].Holds = nil })
		must(t, <-opened)
		all, err := m.PeekAll()
		if len(all) != 4 || all[keys[4]] != "new" || err != nil {
			t.Errorf("the copy has the keys %v, and %.10q: %v", slices.Sorted(maps.Keys(all)), all[keys[4]], err)
		}
	})
}

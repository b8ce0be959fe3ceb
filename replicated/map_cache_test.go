// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"maps"
	"math/big"
	"slices"
	"strings"
	"testing"

	"evensong/internal/shared/statecodec"
)

// isCached reports whether a table has the decoded value of a key.
func isCached[V any](t *table[V], key string) bool {
	return t.shown.Load().find(key).entry.Load().state.Load() == entryDecoded
}

// Each kind of reader can change its value, before and after the table has cached it. A new version replaces it.
func TestCallersOwnValues(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m := mapOf[[]int](t, s, "m")
		version := 0
		use := func(v []int, err error) {
			t.Helper()
			if !slices.Equal(v, []int{version}) || err != nil {
				t.Fatalf("OWN: a reader of version %d gets %v, %v", version, v, err)
			}
			v[0] = -1
		}
		readers := map[string]func(){
			"Peek": func() { use(m.Peek("k")) },
			"Get":  func() { use(m.Get(ctx, "k")) },
			"All": func() {
				all, err := m.All(ctx)
				use(all["k"], err)
			},
			"Transact": func() {
				must(t, s.Transact(ctx, func(tx *Tx) error { use(m.In(tx).Get("k")); return nil }))
			},
			"Update": func() {
				_, _ = m.Update(ctx, "k", func(v []int) ([]int, error) { use(v, nil); return v, errors.ErrUnsupported })
			},
		}
		for _, name := range slices.Sorted(maps.Keys(readers)) {
			version++
			must(t, m.Put(ctx, "k", []int{version}))
			for range 4 {
				readers[name]()
			}
			if !isCached(m.table, "k") {
				t.Errorf("%s caches no value", name)
			}
			for e, err := range m.Watch(ctx) {
				use(e.Value, err)
				break
			}
			use(m.Peek("k"))
		}
	})
}

// cachedAfter returns the number of reads after which a table has cached a value; zero: it does not cache it.
func cachedAfter[V any](t *testing.T, codec Codec, value string) int {
	m := newTable[V](codec, &view{})
	m.Set([]byte("k"), []byte(value), 1, false)
	m.view.show([]*object{{contents: m}}, 1)
	for reads := 1; reads < 5; reads++ {
		must(t, second(m.peek("k")))
		if isCached(m, "k") {
			return reads
		}
	}
	return 0
}

// A table caches only values that it can share or copy, and that are not much larger than their encoding.
func TestCachedValues(t *testing.T) {
	type sparse struct{ Unset [100]int64 }
	codec := statecodec.JSON{}
	long := "[1" + strings.Repeat(",1", 999) + "]"
	for name, row := range map[string]struct{ got, want int }{
		"shared":      {cachedAfter[limit](t, codec, `{}`), 1},
		"small map":   {cachedAfter[map[string]string](t, codec, `{"a":"b"}`), 2},
		"long list":   {cachedAfter[[]int64](t, codec, long), 2},
		"too large":   {cachedAfter[[]sparse](t, codec, `[{}]`), 0},
		"own decoder": {cachedAfter[*big.Int](t, codec, `1`), 0},
		"other codec": {cachedAfter[[]byte](t, Raw{}, `1`), 0},
	} {
		if row.got != row.want {
			t.Errorf("CACHE: %s: cached after %d reads, want %d", name, row.got, row.want)
		}
	}
}

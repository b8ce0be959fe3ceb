// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
)

// newStoreWorld returns a world in which the store has begun.
func newStoreWorld() *world {
	w := newWorld(1)
	w.s.Apply(update.Port{Name: "d", URL: "http://d"}.Append(nil))
	return w
}

// updateStore makes an update as etcd's clients do.
func (w *world) updateStore(t *testing.T, u data.StoreUpdate) {
	t.Helper()
	c := &Call{Do: CallUpdate, Update: u}
	w.g.handleCall(w.now, c, 0, &w.fx)
	w.run()
	if err := c.Finish(); err != nil || c.Result == nil {
		t.Fatal(err, c.Result)
	}
}

// putKeys puts a value under keys of the store, in one revision.
func (w *world) putKeys(t *testing.T, value []byte, lease int64, keys ...string) {
	t.Helper()
	u := data.StoreUpdate{Do: data.StoreTxn}
	for _, key := range keys {
		op := data.Op{Kind: data.OpPut, Keys: data.Keys{Key: []byte(key)}, Value: value, Lease: lease}
		u.Txn.Then = append(u.Txn.Then, op)
	}
	w.updateStore(t, u)
}

func TestRequestsAboutTheStore(t *testing.T) {
	w := newStoreWorld()
	if got := w.ask(`{"do":"spaces"}`, nil, 1<<20); got != `{"outcome":"done","entries":[]}` {
		t.Errorf("an unused store: %s", got)
	}
	w.putKeys(t, nil, 0, "a", "a\xff", "b", "b"+strings.Repeat("x", update.MaxKey), "\xfe")
	const keys = `"space":"etcd","map":"keys"`
	w.wantAnswers(t,
		`{"do":"get",`+keys+`,"key":"a"}`, `"bytes":"","revision":2}`,
		`{"do":"get",`+keys+`,"key_bytes":"Yf8="}`, `"bytes":"","revision":2}`,
		`{"do":"get",`+keys+`,"key_bytes":"/w=="}`, `does not exist","revision":2}`,
		`{"do":"list",`+keys+`}`, `"bytes":""}],"revision":2,"skipped":3}`,
		`{"do":"list",`+keys+`,"limit":1}`, `"bytes":""}],"more":true,"revision":2}`,
		`{"do":"list",`+keys+`,"after":"b"}`, `"entries":[],"revision":2,"skipped":2}`,
		`{"do":"list",`+keys+`,"prefix":"a","binary":true}`, `"bytes":"","key_bytes":"Yf8="}],"revision":2}`,
		`{"do":"list",`+keys+`,"after_bytes":"Yf8=","limit":1}`, `"entries":[{"key":"b",`,
		`{"do":"put",`+keys+`,"key":"c","value":1}`, `"revision":3}`,
		`{"do":"transact","space":"etcd","then":[{"do":"delete","map":"keys","key":"c"}]}`, `"revision":4}`,
		`{"do":"delete",`+keys+`,"prefix":"b"}`, `"deleted":2,"revision":5}`,
		`{"do":"get","space":"etcd","map":"other","key":"a"}`, `does not exist"}`,
		`{"do":"get","space":"etcd","counter":"a"}`, `as in keys/a"}`,
		`{"do":"spaces"}`, `"space":"etcd"`,
		`{"do":"delete",`+keys+`,"key_bytes":"Yf8="}`, `"invalid"`,
		`{"do":"get",`+keys+`,"key":"a","key_bytes":"Yf8="}`, `"invalid"`,
		`{"do":"get",`+keys+`,"key_bytes":""}`, `"invalid"`,
		`{"do":"get",`+keys+`,"key":"a","binary":true}`, `"invalid"`,
		`{"do":"list","space":"etcd","after_bytes":"Yf8="}`, `"invalid"`,
		`{"do":"get",`+keys+`,"key_bytes":"`+strings.Repeat("AAAA", 1<<15)+`"}`, `"invalid"`,
	)
}

// TestPagesOfBinaryKeys: each page has an entry or is the last one, and all pages count each skipped key once.
func TestPagesOfBinaryKeys(t *testing.T) {
	w := newStoreWorld()
	keys := []string{"\x00", "a", "a\x80", "a\x81", "b", strings.Repeat("c", data.MaxStoreKey), "d", "\xff"}
	w.putKeys(t, []byte("v"), 0, keys...)
	w.putKeys(t, bytes.Repeat([]byte{0xff}, data.MaxStoreValue), 0, "b")
	for _, binary := range []bool{false, true} {
		for _, limit := range []int{1, 2, 100} {
			r := datajson.Request{Do: datajson.DoList, Space: update.StoreSpace, Map: update.StoreMap, Limit: limit, Binary: binary}
			var got []string
			skipped := 0
			for more := true; more; {
				q := r
				q.MoveBinaryKeys()
				a, err := datajson.ParseAnswer([]byte(w.ask(string(q.Encode()), nil, 100000)))
				if err != nil || a.Outcome != datajson.Done || a.More && len(a.Entries) == 0 {
					t.Fatalf("after %.20q: %v, %s %s", r.After, err, a.Outcome, a.Text)
				}
				for _, e := range a.Entries {
					got, r.After = append(got, e.AnyKey()), e.AnyKey()
				}
				more, skipped = a.More, skipped+a.Skipped
			}
			want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
				return !binary && datajson.IsBinary([]byte(key))
			})
			if !slices.Equal(got, want) || skipped != len(keys)-len(want) {
				t.Errorf("binary %v, limit %d: %.20q, skipped %d", binary, limit, got, skipped)
			}
		}
	}
	const long = `{"do":"list","space":"etcd","map":"keys","prefix":"c","binary":true}`
	if got := w.ask(long, nil, 10000); !strings.Contains(got, `"too large"`) {
		t.Errorf("a key that fits into no answer: %s", got)
	}
}

func TestSkippingIsBounded(t *testing.T) {
	w := newStoreWorld()
	keys := []string{"a", "z"}
	for i := range datajson.MaxSkipped + 1 {
		keys = append(keys, fmt.Sprintf("k%05d\xff", i))
	}
	w.putKeys(t, nil, 0, keys...)
	for after, want := range map[string]string{"": `}],"more":true`, "a": `"too large"`, "k00001": `"key":"z"`} {
		got := w.ask(`{"do":"list","space":"etcd","map":"keys","after":"`+after+`"}`, nil, 1<<20)
		if !strings.Contains(got, want) {
			t.Errorf("after %q: %s, want %s", after, got, want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"strings"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

func TestTree(t *testing.T) {
	s := data.New(1)
	client := s.Apply(update.AppendRegister(nil, 1)).Client
	for i, key := range strings.Fields("/r/pods/a/1 /r/pods/a/2 /r/pods/b/1 /r/pods/ /r/pods0 /r/one/deep/key top x/ x/y") {
		o := update.Operation{Client: client, Number: uint64(i + 1), Space: update.StoreSpace, Object: update.StoreMap}
		s.Apply(o.AppendPut(nil, key, []byte("v")))
	}
	for prefix, want := range map[string]string{
		"":         "[/r/] top [x/]",
		"/r/":      "/r/one/deep/key [/r/pods/] /r/pods0",
		"/r/p":     "[/r/pods/] /r/pods0",
		"/r/pods/": "/r/pods/ [/r/pods/a/] /r/pods/b/1",
		"none":     "",
	} {
		for _, limit := range []int{1, 100} {
			r := Request{Do: DoList, Space: update.StoreSpace, Map: update.StoreMap, Prefix: &prefix, Tree: true, Limit: limit}
			var got []string
			for more := true; more; {
				a := r.Read(s, 1<<20)
				for _, e := range a.Entries {
					r.After = e.Key
					if e.Folder {
						e.Key = "[" + e.Key + "]"
					}
					got = append(got, e.Key)
				}
				more = a.More
			}
			if strings.Join(got, " ") != want {
				t.Errorf("below %q in pages of %d: %q, want %s", prefix, limit, got, want)
			}
		}
	}
}

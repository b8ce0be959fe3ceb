// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"fmt"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// A list of a few keys in a large map does not take the memory of a whole page.
func TestShortListIsSmall(t *testing.T) {
	s := data.New(1)
	s.Apply(update.AppendRules(nil, data.Rules))
	fill := Request{Do: DoTransact, Space: "s"}
	for i := range MaxPage {
		fill.Then = append(fill.Then, Step{Do: DoPut, Map: "m", Key: fmt.Sprint(i), Value: []byte("1")})
	}
	client := s.Apply(update.AppendRegister(nil, 1)).Client
	s.Apply(fill.AppendUpdate(nil, &update.Operation{Client: client, Number: 1, Space: "s"}))
	list := Request{Do: DoList, Space: "s", Map: "m", Prefix: new("999"), Limit: MaxPage}
	if a := list.Read(s, 1<<20); len(a.Entries) != 1 || cap(a.Entries) > 8 {
		t.Errorf("%d entries, with room for %d", len(a.Entries), cap(a.Entries))
	}
}

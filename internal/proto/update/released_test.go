// SPDX-License-Identifier: Apache-2.0

package update

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
)

// Batches are frozen: this source writes, reads and exports them as release 0.6.0 does.
func TestBatchesAsReleased(t *testing.T) {
	want := Envelope{
		Time: 1, Version: 2, Results: Results{Since: 300, Seen: 400, Sum: 5, Shape: 6}, Number: 700, Sender: []byte("x"),
	}
	want.Add(8, []byte("first"))
	want.Add(9, make([]byte, 128)) // its length needs two bytes
	got, err := ParseEnvelope(testrelease.Frozen(t, testrelease.WithSites, "batch", want.Append(nil)))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("FROZEN: %v:\n got %+v\nwant %+v", err, got, want)
	}
	for i, single := range got.Singles {
		testrelease.Frozen(t, testrelease.WithSites, "export "+ExportKey(PositionKey(10), i), single.Append(nil))
	}
	if MaxBatch != 256 {
		t.Errorf("FROZEN: a batch has up to %d operations, want 256", MaxBatch)
	}
}

// The keys of operations are frozen: programs and daemons of all releases must find the same hints in a log.
func TestKeysAsReleased(t *testing.T) {
	var hints []byte
	for _, key := range []string{"", "ada", "größe", strings.Repeat("long", 100)} {
		hint := HintOf(key)
		hints = append(hints, hint[:]...)
	}
	checks := AppendHints(nil, "m", hints)
	first := checks[0]
	described := fmt.Appendf(nil, "%d %d %s %s %d", len(checks), first.Kind, first.Object, first.Key, first.Version)
	testrelease.Frozen(t, testrelease.WithTCP, "checks for four keys", described)
	testrelease.Frozen(t, testrelease.WithTCP, "entry that permits keys", []byte(NamingKey))
}

// Large updates are frozen: they have the ceilings, the heads and the stand-ins of release 0.8.0.
func TestLargeAsReleased(t *testing.T) {
	frozen := func(form string, b []byte) { testrelease.Frozen(t, testrelease.WithLarge, form, b) }
	frozen("ceilings", fmt.Append(nil, MaxSmallValue, MaxSmallUpdate, MaxValue, MaxLogValue, MaxUpdate))
	o := Operation{Client: 1, Number: 3, Confirmed: 2, Space: "main", Object: "m"}
	value := make([]byte, MaxValue)
	put := o.AppendPut(nil, "k", value)
	frozen("head of a put", put[:len(put)-len(value)])
	o.Object = ""
	entry := o.AppendTransact(nil, nil, []Write{{Do: WriteAppend, Kind: Log, Object: "l", Value: value}})
	frozen("head of an entry", entry[:len(entry)-len(value)])
	frozen("stand-in for the limit", StandIn(put, ExceedsLimit))
	frozen("stand-in for the memory", StandIn(put, ExceedsMemory))
}

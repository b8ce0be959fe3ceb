// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"testing"
	"time"

	"evensong/internal/testing/testtext"
)

// A releasedState needs each kind of record and of edit. Its map has one entry, so that its table is deterministic.
type releasedState struct {
	pair[int, bool]
	Inner            *int
	Queue, SameQueue []*link
	ByName, SameMap  map[string]*link
	Texts            [3]string
	Raw, SameRaw     []byte
	ToNil            **int
	Mean             float64
	Due              time.Time
}

// releasedStates describes testdata/139d1700.json.
func releasedStates() map[string]*releasedState {
	states := map[string]*releasedState{"patch": {Mean: 1.5}, "whole": {Mean: math.Inf(-1)}}
	for _, s := range states {
		s.A, s.B = 7, true
		s.Inner = &s.A
		s.Queue = append(make([]*link, 0, 5), nil, &link{N: 8})
		s.ByName = map[string]*link{"\xfe": s.Queue[1]}
		s.SameQueue, s.SameMap = s.Queue, s.ByName
		s.Texts[2] = "\xff"
		s.Raw = []byte{1, 2}
		s.SameRaw = s.Raw
		s.ToNil = new(*int)
	}
	whole := states["whole"]
	whole.Queue[1].Next = whole.Queue[1]
	whole.Due = time.Date(10_000, 1, 2, 0, 0, 0, 0, time.UTC)
	return states
}

// The side table is frozen: this source reads and writes the snapshots of release 0.5.0. Never change the file.
func TestTablesAsReleased(t *testing.T) {
	text := testtext.ReadFile(t, "testdata/139d1700.json")
	var recorded map[string]Snapshot
	err := json.Unmarshal(text, &recorded)
	if err != nil {
		t.Fatal(err)
	}
	for form, state := range releasedStates() {
		got, want := mustTake(t, state), recorded[form]
		if !bytes.Equal(got.Bytes, want.Bytes) || !bytes.Equal(got.Table, want.Table) {
			t.Errorf("FROZEN: %s:\n got %q %x\nwant %q %x", form, got.Bytes, got.Table, want.Bytes, want.Table)
		}
		restored := mustRestore[releasedState](t, want)
		keepsSharing := bytes.Equal(mustTake(t, restored).Table, want.Table)
		if !reflect.DeepEqual(restored, state) || !keepsSharing {
			t.Errorf("FROZEN: %s is restored as %+v, want %+v", form, restored, state)
		}
	}
}

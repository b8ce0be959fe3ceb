// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"math"
	"reflect"
	"testing"
	"time"

	"evensong/internal/testing/testrelease"
)

// A releasedOrder needs each field of an outline's part.
type releasedOrder struct {
	Amount int
	Note   string `json:"note"`
	Limit  *int
	Due    time.Time
	Main   releasedItem
	Items  []releasedItem
	ByName map[string]*releasedItem
	Next   *releasedOrder `json:",omitempty"`
}

type releasedItem struct {
	Count  int
	IsGift bool
}

// Outlines are frozen: this source writes and reads them as release 0.6.0 does.
func TestOutlinesAsReleased(t *testing.T) {
	want := OutlineOf(reflect.TypeFor[releasedOrder]())
	got := ParseOutline(string(testrelease.Frozen(t, testrelease.WithSites, "outline", []byte(want.String()))))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("FROZEN: the outline is read as %v, want %v", got, want)
	}
}

// The marks of unset fields are frozen. A type with fewer fields reads an operation only if the others have the mark.
func TestMarksAsReleased(t *testing.T) {
	type olderOrder struct {
		Amount int
		Items  []struct{ Count int }
		ByName map[string]struct{ Count int }
	}
	operations := NewOperations[releasedOrder](JSON{})
	for _, c := range []struct {
		form      string
		order     releasedOrder
		fitsOlder bool
	}{
		{"unset fields", releasedOrder{Amount: 5}, true},
		{"unset field in a slice", releasedOrder{Items: []releasedItem{{Count: 1}}}, true},
		{"unset field in a map", releasedOrder{ByName: map[string]*releasedItem{"tea": {Count: 1}}}, true},
		{"set field in a slice", releasedOrder{Items: []releasedItem{{IsGift: true}}}, false},
		{"pointer to zero", releasedOrder{Limit: new(0)}, false},
	} {
		sent, err := operations.Encode(c.order, math.MaxInt)
		if err != nil {
			t.Fatal(err)
		}
		released := testrelease.Frozen(t, testrelease.WithSites, c.form, sent)
		var got releasedOrder
		err = operations.Decode(new(Strict), released, &got)
		if err != nil || !reflect.DeepEqual(got, c.order) {
			t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", c.form, err, got, c.order)
		}
		err = NewOperations[olderOrder](JSON{}).Decode(new(Strict), released, new(olderOrder))
		if (err == nil) != c.fitsOlder {
			t.Errorf("FROZEN: %s: the older type returns %v, want success: %t", c.form, err, c.fitsOlder)
		}
	}
}

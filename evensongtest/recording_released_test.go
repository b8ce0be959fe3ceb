// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"testing"

	"evensong/replicated"
)

// A releasedTill fills each field of a recording: it has a version and needs a side table. Its results show the moment.
type releasedTill struct{ Total, SameTotal *int }

func newReleasedTill() *releasedTill {
	total := new(1)
	return &releasedTill{total, total}
}

func (*releasedTill) Version() int { return 2 }

func (x *releasedTill) Apply(at replicated.Moment, s Sale) string {
	*x.Total += s.Amount
	return fmt.Sprintf("%d %v %d %s %d", *x.SameTotal, at.Time, at.Rand.Uint64(), at.Sender, at.Version)
}

// A releasedSale names keys.
type releasedSale struct{ Items []string }

func (s releasedSale) EvensongKeys() []string { return s.Items }

// A releasedShelf counts the items of its sales.
type releasedShelf struct{ Sold int }

func (x *releasedShelf) Apply(_ replicated.Moment, s releasedSale) int {
	x.Sold += len(s.Items)
	return x.Sold
}

// Users commit their recordings, so the files that RecordMachine of a release has written stay valid. Never change
// them.
func TestRecordingsAsReleased(t *testing.T) {
	CheckRecording(t, "testdata/641cde42-table.json", newReleasedTill)
	CheckRecording(t, "testdata/641cde42-stream.json", func() *frozenTill { return &frozenTill{Till: *newTill()} })
	CheckRecording(t, "testdata/4c7564cf-keys.json", func() *releasedShelf { return new(releasedShelf) })
}

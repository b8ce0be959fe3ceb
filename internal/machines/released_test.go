// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"encoding/json"
	"reflect"
	"testing"
	"testing/synctest"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testrelease"
)

// checkReleasedJSON checks that this source writes and reads a value as release 0.6.0 does.
func checkReleasedJSON[T any](t *testing.T, form string, want T) {
	t.Helper()
	written, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	var got T
	err = json.Unmarshal(testrelease.Frozen(t, testrelease.WithSites, form, written), &got)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", form, err, got, want)
	}
}

// The entries that copies write for each other are frozen, and so are their keys.
func TestEntriesAsReleased(t *testing.T) {
	checkReleasedJSON(t, update.RequestKey+" for a report", request{From: "x", To: []string{"y", "z"}})
	checkReleasedJSON(t, update.RequestKey+" for a snapshot", request{From: "x", To: []string{"y"}, Snapshot: true})
	checkReleasedJSON(t, update.ReportKey, report{
		Results: update.Results{Since: 1, Seen: 2, Sum: 3, Shape: 4}, Hash: "hash", Keeps: true,
	})
	checkReleasedJSON(t, update.CopyKey, program{Version: 1, Held: 2, Answers: true})
	checkReleasedJSON(t, update.BaseKey, update.SnapshotInfo{
		Position: 1, Version: 2, Shape: 3, Bytes: 4, Pieces: 5, Hash: "hash", Writer: "x", Fields: "outline",
	})
}

// A releasedLottery stores the moment of each operation.
type releasedLottery struct{ Draws []releasedDraw }

type releasedDraw struct {
	Number int
	Time   int64
	Sender string
}

func (l *releasedLottery) Apply(at Moment, limit int) int {
	number := at.Rand.IntN(limit)
	l.Draws = append(l.Draws, releasedDraw{number, at.Time.UnixNano(), at.Sender})
	return number
}

// A batch gives the same state as in release 0.6.0, and the copy describes itself with the same shape, sum and hash.
// Otherwise, copies of different releases would diverge, or seem to.
func TestReplayAsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newMemoryHost()
		o := openOn(t, h.space(t, Config{Batches: true}), func() *releasedLottery { return new(releasedLottery) })
		h.at = 5 // the sum depends on the position of the batch
		batch := update.Envelope{Time: 1, Number: 2, Sender: []byte("x")}
		batch.Add(3, []byte("1000000"))
		batch.Add(4, []byte("2000000"))
		err := o.object.Append(t.Context(), Entry{copy: &o.logCopy, envelope: batch})
		if err != nil {
			t.Fatal(err)
		}
		err = o.Read(t.Context(), func(l *releasedLottery) {
			checkReleasedJSON(t, "state after a batch", l)
			entry, _ := json.Marshal(o.replay.own()) // it has only strings and numbers
			testrelease.Frozen(t, testrelease.WithLarge, "entry of the copy", entry)
			answer := o.replay.reportSince(o.replay.atBase)
			answer.Since, answer.Seen = 0, 0 // they depend on how many updates OpenMachine needs
			checkReleasedJSON(t, "report after a batch", answer)
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

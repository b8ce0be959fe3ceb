// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	"testing"
	"time"
)

type (
	hiddenTimes struct{ Promoted time.Time }
	// optionalTime hides its time behind its own conversion.
	optionalTime struct{ at time.Time }
	// civilDay has no offset in JSON, so a move would change it.
	civilDay time.Time

	timedOperation struct {
		hiddenTimes
		At       time.Time
		Next     *timedOperation
		List     [][1]*time.Time
		Map      map[time.Time]time.Time
		Any      any
		Wrapped  ownTimes
		Optional optionalTime
		Day      *civilDay
		Text     string
		Omitted  *timedOperation `json:"-"`
	}
)

var eastZone = time.FixedZone("", 2*3600)

func (o optionalTime) MarshalJSON() ([]byte, error)  { return o.at.MarshalJSON() }
func (o *optionalTime) UnmarshalJSON(b []byte) error { return o.at.UnmarshalJSON(b) }

func (d civilDay) MarshalText() ([]byte, error) {
	return time.Time(d).AppendFormat(nil, time.DateOnly), nil
}

func (d *civilDay) UnmarshalText(b []byte) error {
	at, err := time.ParseInLocation(time.DateOnly, string(b), eastZone)
	*d = civilDay(at)
	return err
}

func TestInUTC(t *testing.T) {
	at := time.Date(2027, 7, 15, 0, 0, 0, 0, eastZone)
	build := func(x time.Time) timedOperation {
		op := timedOperation{hiddenTimes: hiddenTimes{x}, At: x, Next: &timedOperation{At: x}}
		op.List, op.Any = [][1]*time.Time{{&x}, {}}, []any{1, nil, x}
		op.Map = map[time.Time]time.Time{x: x}
		op.Wrapped, op.Optional = ownTimes{x}, optionalTime{x}
		op.Day, op.Text = new(civilDay(at)), at.Format(time.RFC3339)
		op.Next.Omitted = op.Next
		return op
	}
	text := func(op timedOperation) string {
		b, err := json.Marshal(op)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	operations := NewOperations[timedOperation](JSON{})
	own := build(at)
	sent, err := operations.InUTC(own)
	if err != nil || text(sent) != text(build(at.UTC())) {
		t.Errorf("the operation is sent as %s: %v", text(sent), err)
	}
	if text(own) != text(build(at)) {
		t.Errorf("the caller's operation has changed to %s", text(own))
	}
	own.Next.Next = own.Next
	twice := timedOperation{Map: map[time.Time]time.Time{at: at, at.UTC(): at}}
	for want, op := range map[string]timedOperation{"contains itself": own, "two zones": twice} {
		_, err = operations.InUTC(op)
		wantError(t, want, err, want)
	}
}

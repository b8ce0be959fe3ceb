// SPDX-License-Identifier: Apache-2.0

package update

import (
	"bytes"
	"reflect"
	"testing"
)

func batchOf(operations int) []byte {
	e := Envelope{Version: 2, Number: 9, Sender: []byte("me")}
	for i := range operations {
		e.Add(int64(i+1), []byte("{}"))
	}
	return e.Append(nil)
}

func TestMalformedBatch(t *testing.T) {
	one := batchOf(1)
	for name, b := range map[string][]byte{
		"cut":       one[:len(one)-1],
		"empty":     one[:len(one)-11],
		"trailing":  append(batchOf(1), 0),
		"too long":  batchOf(MaxBatch + 1),
		"no number": bytes.Replace(one, []byte("\x09\x02me"), []byte("\x00\x02me"), 1),
		"format":    append([]byte{formatBatch + 1}, one[1:]...),
	} {
		_, err := ParseEnvelope(b)
		if err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// Each operation of a batch survives as a single envelope, and in a further batch.
func FuzzBatch(f *testing.F) {
	f.Add(batchOf(1))
	f.Add(batchOf(MaxBatch))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := ParseEnvelope(b)
		if err != nil || !IsBatch(b) {
			return
		}
		again := e
		again.Operation, again.Batched = nil, 0
		var singles []Envelope
		for i, single := range e.Singles {
			parsed, err := ParseEnvelope(single.Append(nil))
			if err != nil || parsed.Batched != 0 || parsed.Number != e.Number+uint64(i) {
				t.Fatalf("operation %d is %+v: %v", i, parsed, err)
			}
			again.Add(parsed.Time, parsed.Operation)
			singles = append(singles, single)
		}
		again, err = ParseEnvelope(again.Append(nil))
		if err != nil || again.Batched != e.Batched {
			t.Fatalf("%d of %d operations: %v", again.Batched, e.Batched, err)
		}
		for i, single := range again.Singles {
			if !reflect.DeepEqual(single, singles[i]) {
				t.Errorf("operation %d is %+v, want %+v", i, single, singles[i])
			}
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"reflect"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testrelease"
)

// The messages are frozen, because programs of different releases share groups.
func TestMessagesAsReleased(t *testing.T) {
	state := history{applied: 4, digest: 0x0506070809101112}
	for form, want := range map[string]message{
		"status of a holder":         {kind: kindStatus, flags: flagHolder, history: state, body: []byte("summary")},
		"status of a touched holder": {kind: kindStatus, flags: flagHolder | flagTouched, history: state},
		"status after a gap":         {kind: kindStatus, flags: flagMissed},
		"status of a donor":          {kind: kindStatus, flags: flagHolder | flagSending, history: state, stream: 13},
		"status of a receiver":       {kind: kindStatus, flags: flagReceiving, stream: 13, index: 14},
		"choice":                     {kind: kindChoice, index: 15},
		"begin":                      {kind: kindBegin, stream: 13},
		"chunk":                      {kind: kindChunk, stream: 13, index: 16, body: []byte("piece")},
		"last chunk":                 {kind: kindChunk, flags: flagLast, history: state, stream: 13, index: 17},
		"acknowledgment":             {kind: kindAck, stream: 13, index: 18},
		"keepalive":                  {kind: kindKeepalive, stream: 13},
		"abort":                      {kind: kindAbort, stream: 13, body: []byte("reason")},
	} {
		want.view = evs.ViewID{1, 2, 3}
		got, ok := parse(testrelease.Frozen(t, testrelease.WithSites, form, want.encode()))
		if len(got.body) == 0 {
			got.body = nil
		}
		if !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("FROZEN: %s, valid %t:\n got %+v\nwant %+v", form, ok, got, want)
		}
	}
}

// The previous release sends bodies of these lengths, and refuses longer ones.
func TestBodyLimitsAsReleased(t *testing.T) {
	for k, limit := range map[kind]int{
		kindStatus: 1024, kindAbort: 1024, kindChunk: 16_000, kindChoice: 0, kindBegin: 0, kindAck: 0, kindKeepalive: 0,
	} {
		for _, length := range []int{limit, limit + 1} {
			_, ok := parse(message{kind: k, body: make([]byte, length)}.encode())
			if ok != (length == limit) {
				t.Errorf("FROZEN: kind %d with %d bytes is valid: %t", k, length, ok)
			}
		}
	}
}

// The digests are frozen, because members compare them.
func TestDigestsAsReleased(t *testing.T) {
	first := origin("#x#a", evs.ViewID{1, 2, 3})
	next := history{applied: 4, digest: first}.with(0x0506070809101112)
	for form, value := range map[string]uint64{
		"origin":               uint64(first),
		"digest with a number": uint64(first.with(0x1314151617181920)),
		"digest with a view":   uint64(first.withView(evs.ViewID{21, 22, 23})),
		"digest of a history":  uint64(next.digest),
		"length of a history":  next.applied,
	} {
		testrelease.Frozen(t, testrelease.WithSites, form, fmt.Append(nil, value))
	}
}

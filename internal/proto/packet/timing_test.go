// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"
)

func TestTiming(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	j := withQuorums(rnd, randomJoin(rnd, 9))
	got, err := ParseJoin(AppendJoin(nil, j))
	if err != nil || !reflect.DeepEqual(got.Timing, j.Timing) {
		t.Fatalf("%v: got %+v, want %+v", err, got, j)
	}
	j.Timing.Echoes[0].Proc = 9
	_, err = ParseJoin(AppendJoin(nil, j))
	if err == nil {
		t.Error("accepted an echo for a daemon that the Join does not name")
	}
}

func TestStampWrapsAround(t *testing.T) {
	const wrap = (1 << 32) * time.Microsecond
	if age := StampOf(wrap - time.Second).Age(wrap + time.Second); age != 2*time.Second {
		t.Errorf("the age is %v, want 2s", age)
	}
}

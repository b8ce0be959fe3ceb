// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

func expiring(object, key string, ttl time.Duration) update.Write {
	return update.Write{Do: update.WriteExpiring, Kind: update.Map, Object: object, Key: key, Value: []byte("value"),
		TTL: ttl}
}

// withLeases returns a state whose map "m" has n entries with a time to live. Their keys do not come in order.
func withLeases(n int, ttl time.Duration) (*State, *session) {
	s := newWithRules(2)
	c := enter(s, 1)
	for i := 0; i < n; {
		var writes []update.Write
		for ; i < n && len(writes) < update.MaxWrites; i++ {
			writes = append(writes, expiring("m", fmt.Sprintf("key%07d", i*7919%n), ttl))
		}
		c.Confirmed = c.Number
		c.transact(nil, writes...)
	}
	return s, c
}

// advanceClock applies ticks for a time, and returns the changes of each.
func advanceClock(s *State, d time.Duration) (changes []int) {
	for range d / TickTime {
		changes = append(changes, len(s.Apply(AppendTick(nil, 1, s.Clock().Now)).Changes))
	}
	return changes
}

// A tick ends a bounded number of entries. Ticks that do not move the clock end the others.
func TestTickIsBounded(t *testing.T) {
	s, _ := withLeases(2500, time.Second)
	changes := advanceClock(s, time.Second+TickTime)
	for s.Clock().IsOverdue() {
		changes = append(changes, len(s.Apply(AppendTick(nil, 1, math.MaxUint64)).Changes))
	}
	want := []int{0, 0, 1000, 1000, 500}
	if !slices.Equal(changes, want) || s.Clock() != (Clock{Now: 1500, Lag: 1000}) || s.Bytes() != 0 {
		t.Errorf("TTL: ticks ended %v entries, want %v; %+v, %d bytes are left", changes, want, s.Clock(), s.Bytes())
	}
}

// A program renews its entry in full data, as it can overwrite a permanent one.
func TestRenewalNeedsNoRoom(t *testing.T) {
	s, c := withLeases(1, time.Second)
	s.Apply(update.AppendLimit(nil, uint64(s.Bytes())))
	for _, x := range []struct {
		write update.Write
		want  update.Outcome
	}{
		{expiring("m", "key0000000", time.Hour), update.Done},
		{expiring("m", "other", time.Hour), update.Full},
		{update.DeletePrefix("m", "other"), update.Done},
	} {
		got := c.transact(nil, x.write).Answer.Outcome
		if got != x.want || s.TTL("main", "m", "key0000000") != time.Hour || s.CheckInvariants() != nil {
			t.Errorf("%+v: %v, want %v; %v", x.write, got, x.want, s.CheckInvariants())
		}
	}
}

// The entries of a frozen map stay, and do not keep the clock running.
func TestFrozenLeases(t *testing.T) {
	s, c := withLeases(3, time.Second)
	c.transact(nil, expiring("sound", "k", 2*time.Second))
	corrupt(s.spaces["main"].objects["m"]) // the first tick that ends an entry panics
	advanceClock(s, 3*time.Second)
	again, err := Restore(s.Snapshot(), nil)
	if err != nil || s.CheckInvariants() != nil || s.Clock().Leases || again.Kind("main", "sound") != 0 {
		t.Errorf("%v, %v, %+v:\n%s", err, s.CheckInvariants(), s.Clock(), show(s))
	}
	a := c.transact(nil, update.DeleteSpace()).Answer
	if a.Outcome != update.Frozen || !strings.HasPrefix(string(a.Value), `"m": update`) {
		t.Errorf("deleting the space: %v %s", a.Outcome, a.Value)
	}
}

func TestPrefixEnd(t *testing.T) {
	for prefix, want := range map[string]string{"": "", "a/": "a0", "ü": "\xc3\xbd", "a\xff": "b", "\xff\xff": ""} {
		if got := update.PrefixEnd(prefix); got != want {
			t.Errorf("PrefixEnd(%q) = %q, want %q", prefix, got, want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var rosters = []Roster{
	{Asks: true, To: 7, Name: "a"},
	{Asks: true, Family: 2, Name: "a", Seeks: "b"},
	{Asks: true, Name: "a", IsLong: true, Called: netip.MustParseAddrPort("192.0.2.1:4803")},
	{
		Version: 1, To: 7, Family: 3, Name: "a", Stored: []NameHash{1}, IsLong: true, Ancestry: Ancestry{2, 3},
		Host: "a.example:4803", SeeksHost: "b:1", Book: []HostName{{"b", "b:1"}, {"c", "c:1"}},
	},
	{IsBorrowed: true, NamesYou: true, Version: 1, To: 7, Name: "a", Configured: []NameHash{1, 2}},
	{
		KnowsYou: true, Version: 3, Acked: 2, To: 7, Family: 2, Name: strings.Repeat("n", MaxName),
		Configured: slices.Repeat([]NameHash{1}, MaxRosterVoters),
		Stored:     slices.Repeat([]NameHash{2}, MaxRosterVoters),
	},
}

func TestRosterRoundTrip(t *testing.T) {
	for _, want := range rosters {
		b := AppendRoster(nil, &want)
		if got, err := ParseRoster(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
		if HeaderSize+len(b) > BaseDatagram {
			t.Errorf("a roster has %d bytes", HeaderSize+len(b))
		}
		refusesPrefixes(t, ParseRoster, b)
	}
}

func TestRosterRefusals(t *testing.T) {
	for name, p := range map[string]Roster{
		"no name":                  {To: 7},
		"no receiver":              {Name: "a"},
		"two receivers":            {To: 7, Name: "a", Seeks: "b"},
		"voters without a version": {To: 7, Name: "a", Stored: []NameHash{1}},
		"a line break in a host":   {To: 7, Name: "a", IsLong: true, Host: "a\n:1"},
		"an entry without a host":  {To: 7, Name: "a", IsLong: true, Book: []HostName{{Name: "b"}}},
		"too many entries":         {To: 7, Name: "a", IsLong: true, Book: slices.Repeat([]HostName{{"b", "b:1"}}, MaxBook+1)},
		"too many voters":          {Version: 1, To: 7, Name: "a", Stored: make([]NameHash, MaxRosterVoters+1)},
	} {
		if _, err := ParseRoster(AppendRoster(nil, &p)); !errors.Is(err, ErrBody) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// State directories store these hashes.
func TestHashNameIsFixed(t *testing.T) {
	if got := HashName("a"); got != 0xaf63dc4c8601ec8c {
		t.Errorf("got %x", got)
	}
}

func FuzzRoster(f *testing.F) {
	for _, p := range rosters {
		f.Add(AppendRoster(nil, &p))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := ParseRoster(b); err == nil && !bytes.Equal(AppendRoster(nil, &p), b) {
			t.Fatalf("%+v has another encoding", p)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"
)

func claims() []Claim {
	four, six := netip.MustParseAddrPort("10.1.2.3:4803"), netip.MustParseAddrPort("[2001:db8::1]:65535")
	return []Claim{
		{Verdict: ClaimAsked, Placed: true, Number: 1, Asker: 7, Name: "b"},
		{Verdict: ClaimFree, Established: true, Settled: true, Number: 65535, Asker: 7, AskerAddr: six, Name: strings.Repeat("n", MaxName)},
		{Verdict: ClaimTaken, Placed: true, Alive: true, Asker: 7, Holder: 8, AskerAddr: four, HolderAddr: six, Name: "b"},
		{Verdict: ClaimAsked, HasStanding: true, Standing: Standing{QuorumOfSeveral, 9}, Number: 1, Asker: 7, Name: "b"},
	}
}

func TestClaim(t *testing.T) {
	for _, c := range claims() {
		b := AppendClaim(nil, &c)
		if got, err := ParseClaim(b); err != nil || got != c {
			t.Errorf("%+v is read as %+v, %v", c, got, err)
		}
		refusesPrefixes(t, ParseClaim, b)
		if _, err := ParseClaim(append(b, 0)); err == nil {
			t.Error("a byte behind it is taken")
		}
	}
	// An answer is never longer than the question.
	all := claims()
	if a, b := AppendClaim(nil, &all[0]), AppendClaim(nil, &all[2]); len(a) != len(b) {
		t.Errorf("a question has %d bytes, its answer %d", len(a), len(b))
	}
}

func FuzzClaim(f *testing.F) {
	for _, c := range claims() {
		f.Add(AppendClaim(nil, &c))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := ParseClaim(b)
		if err != nil {
			return
		}
		again := AppendClaim(nil, &c)
		if d, err := ParseClaim(again); err != nil || d != c || len(again) != len(b) {
			t.Errorf("%x is read as %+v and written as %x (%v)", b, c, again, err)
		}
		if c.AskerAddr.IsValid() && c.HolderAddr.IsValid() && !bytes.Equal(again, b) {
			t.Errorf("%x is written as %x", b, again)
		}
	})
}

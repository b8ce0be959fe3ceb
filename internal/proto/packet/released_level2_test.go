// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"fmt"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testrelease"
)

// level2Meanings describes testdata/641cde42.txt.
func level2Meanings() map[string]meaning {
	ring := evs.RingID{Seq: 12, Rep: level1Sender.Inc}
	token := func(t Token) meaning {
		t.Ring, t.TokenSeq = ring, 13
		t.Seq, t.ARU = 99, 14
		t.ARUID, t.Sender = 1, 2
		t.FCC, t.Backlog = 15, 16
		t.RTR = []Range{{First: 17, Count: 3}}
		return meaning{KindToken, &t}
	}
	join := func(noGroups bool, stretch uint8) meaning {
		j := level1Meanings()["brief join"].body.(*Join)
		j.Timing.NoGroups, j.Timing.Stretch = noGroups, stretch
		return meaning{KindJoin, j}
	}
	commit := level1Meanings()["commit"].body.(*Commit)
	commit.Accelerated = true
	question := Question{Ring: ring, Sender: 1, Asker: 1, Number: 18}
	meanings := map[string]meaning{
		"token with a bottleneck":  token(Token{Bottleneck: 3}),
		"token with time in hosts": token(Token{InHosts: 0x01020304}),
		"token with both flags":    token(Token{InHosts: 19, HasInstall: true, Install: 20}),
		"join without groups":      join(true, 0),
		"accelerated commit":       {KindCommit, commit},
		"offer":                    {KindOffer, Offer{Question: question, Bytes: 1400, Members: Bits{12, 1}}},
		"withdrawn offer":          {KindOffer, Offer{Question: question}},
		"acknowledged offer":       {KindOffer, Offer{Question: Question{Ring: ring, Sender: 2, Asker: 1, Number: 18}}},
	}
	for _, stretch := range []uint8{2, 3, 4, 6, 8, 12, 16} {
		meanings[fmt.Sprint("join with stretch ", stretch)] = join(false, stretch)
	}
	return meanings
}

// Level 2 is frozen: the packets of release 0.6.0 keep their meaning and their bytes. A change needs a new level.
func TestLevel2AsReleased(t *testing.T) {
	for form, want := range level2Meanings() {
		sent, header := want.encode(evs.Level2)
		want.checkParsed(t, form, testrelease.Frozen(t, testrelease.WithSites, form, sent), header)
	}
}

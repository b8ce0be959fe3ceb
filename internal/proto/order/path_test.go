// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// pathNotes returns a daemon's notes about path lengths.
func pathNotes(p *player) []string {
	return slices.DeleteFunc(slices.Clone(p.logs), func(s string) bool { return !strings.HasPrefix(s, "packets of ") })
}

// A path that stops to carry long packets costs no message, no member and no configuration. The log names the length
// once.
func TestPathThatStopsToCarryLongPackets(t *testing.T) {
	w := newTeam(t, 1472, 1472, 1472)
	for i := range w.players {
		w.submit(i, 20, 3000)
	}
	w.Pass(time.Second)
	installs := w.players[0].m.stats.Installs
	w.Carries = func(_, to int) int {
		if to == 2 {
			return 1372
		}
		return 1472
	}
	for range 3 {
		for i := range w.players {
			w.submit(i, 50, 3000)
		}
		w.Pass(time.Second)
	}
	for i, p := range w.players {
		if p.got != 3*(20+3*50) {
			t.Errorf("daemon %d has %d messages, want %d", i, p.got, 3*(20+3*50))
		}
		want := []string{"packets of 1472 bytes do not reach d2; the daemon sends at most 1372 bytes. Check the MTU of the network"}
		if i == 2 {
			want = nil
		}
		if got := pathNotes(p); !slices.Equal(got, want) {
			t.Errorf("daemon %d says %q, want %q", i, got, want)
		}
	}
	more := w.players[0].m.stats.Installs - installs
	if more > 0 {
		t.Errorf("%d configurations more", more)
	}
}

// A cut link looks like a short path. Parts multiply the loss of a link, so they must end after the cut.
func TestShortPartsEndAfterCut(t *testing.T) {
	const daemons = 8
	w := newTeam(t, slices.Repeat([]int{1472}, daemons)...)
	parts := 0
	isCut := true
	w.Drop = func(from, to int, s *packet.Send) bool {
		if s.Kind == packet.KindPart {
			parts++
		}
		return isCut && from+to == 1
	}
	w.Pass(8 * time.Second)
	if parts == 0 {
		t.Fatal("the daemons have not tried short parts")
	}
	isCut = false
	w.Pass(5 * time.Second)
	w.want(0, daemons)
	parts = 0
	w.Pass(time.Second)
	if parts > 0 {
		t.Errorf("the daemons still send %d parts per second", parts)
	}
}

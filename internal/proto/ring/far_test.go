// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"testing"
	"time"

	"evensong/internal/testing/testmutant"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "Test(Far|Large|DeadPath).*") }

// farNet returns an idle ring of four members with the settings of a wide area, and a given rotation time.
func farNet(t *testing.T, rotation time.Duration, tuneFar int) *net {
	w := newNet(t, 1, 4, Config{
		TokenTimeout: 2 * time.Second,
		Tune:         DefaultTune, TuneLong: DefaultTuneLong, TuneGlobal: DefaultTuneGlobal, TuneFar: tuneFar,
	}, false)
	w.Delay = rotation / 4
	w.start()
	w.Pass(20 * rotation)
	return w
}

// window returns the personal window of member 1 after so many more rotations.
func (w *net) window(rotations int) int {
	w.Pass(time.Duration(rotations) * 4 * w.Delay)
	return w.members[1].m.Status().Personal
}

// The largest window follows the rotation time, and a long path reaches it in few rotations.
func TestFarWindows(t *testing.T) {
	for _, x := range []struct {
		rotation                 time.Duration
		tuneFar, rotations, want int
	}{
		{200 * time.Millisecond, DefaultTuneFar, 15, DefaultTuneFar},
		{800 * time.Millisecond, DefaultTuneFar, 15, DefaultTuneFar},
		{40 * time.Millisecond, DefaultTuneFar, 15, 2 * DefaultTune},
		{4 * time.Millisecond, DefaultTuneFar, 60, DefaultTune},
		{200 * time.Millisecond, 0, 15, 40},
	} {
		w := farNet(t, x.rotation, x.tuneFar)
		w.submit(1, 1<<20)
		if got := w.window(x.rotations); got != x.want {
			t.Errorf("far-window: %+v: the window is %d", x, got)
		}
	}
}

// Rotations that become slow show load, not distance.
func TestFarIsNotLoad(t *testing.T) {
	for _, rotation := range []time.Duration{4 * time.Millisecond, 200 * time.Millisecond} {
		w := farNet(t, rotation, DefaultTuneFar)
		w.submit(1, 1<<20)
		w.window(30)
		w.Delay += 100 * time.Millisecond
		if got := w.window(40); got != 40 {
			t.Errorf("far-load: the window is %d after rotations of %v became 400 ms longer", got, rotation)
		}
	}
}

// A token that skips members comes back early. That does not make the path short.
func TestFarAfterHandOver(t *testing.T) {
	const rotation = 200 * time.Millisecond
	w := farNet(t, rotation, DefaultTuneFar)
	skips := 0
	for i := range 20 {
		holder := w.members[w.members[0].m.newest.sender]
		w.submit((holder.i+3)%4, 1)
		w.Pass(w.Delay + time.Millisecond)
		if holder.m.rest.skipped {
			skips++
		}
		w.Pass(2*time.Second + time.Duration(i)*37*time.Millisecond)
	}
	if skips == 0 {
		t.Fatal("the token has skipped no member")
	}
	for i, m := range w.members {
		if got := m.m.distance(); got != rotation {
			t.Errorf("far-skip: member %d measures %v, want %v", i, got, rotation)
		}
	}
}

// After congestion, windows grow as slowly as on a short path.
func TestFarAfterCongestion(t *testing.T) {
	w := farNet(t, 200*time.Millisecond, DefaultTuneFar)
	w.submit(1, 1<<20)
	w.window(15)
	w.Delay += 100 * time.Millisecond
	w.window(40)
	w.Delay -= 100 * time.Millisecond
	if got := w.window(15); got <= 40 || got > 100 {
		t.Errorf("far-congestion: the window is %d, want 41 to 100", got)
	}
}

// Beside a member that fills a long path, a member with the settings of a release sends in each rotation.
func TestFarLeavesRoom(t *testing.T) {
	w := farNet(t, 200*time.Millisecond, DefaultTuneFar)
	old := w.members[2]
	cfg := old.m.Config()
	cfg.TuneFar = 0
	old.m.Reconfigure(w.Now, cfg)
	w.Loss = 0.001
	w.submit(1, 1<<20)
	w.submit(2, 1<<20)
	w.window(15)
	before := old.src.next
	if got := w.window(50); got != DefaultTuneFar || old.src.next-before < 45*40 {
		t.Errorf("far-room: %d packets in 50 rotations, beside a window of %d", old.src.next-before, got)
	}
}

// While lost packets hold the aru back, two members with large windows leave room in the gap for a third one.
func TestFarLeavesGap(t *testing.T) {
	w := farNet(t, 200*time.Millisecond, DefaultTuneFar)
	w.Loss = 0.03
	w.submit(1, 1<<20)
	w.submit(3, 1<<20)
	w.window(20)
	const rotations = 80
	missed := 0
	for range rotations {
		w.submit(2, 1)
		if w.window(1); w.members[2].src.waiting > 0 {
			missed++
		}
	}
	if missed > rotations/10 { // a lost token also delays a visit
		t.Errorf("far-gap: a message misses %d of %d rotations", missed, rotations)
	}
}

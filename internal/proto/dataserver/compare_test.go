// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// panel is a few daemons with one log. The data of some change by themselves, of each in another way. Daemons are slow,
// come, go and apply old updates again. Two rules hold: a daemon with right data never blames itself (BLAME), and the
// others find out if most daemons have right data (FOUND). Of two daemons, both tell the operator (DOUBT).
type panel struct {
	t       *testing.T
	seed    uint64
	r       *rand.Rand
	log     [][]byte
	daemons []*juror
	most    int    // daemons
	next    uint64 // number of a start
	spoilt  byte   // how often data have changed by themselves
}

// juror is a daemon.
type juror struct {
	m      *Machine
	at     int
	wrong  int // position after which its data are wrong; zero: they are right
	out    bool
	doubts bool
	disk   [][]byte // a snapshot,
	kept   int      // of this position,
	spoilt int      // with wrong as it was
}

const panelData = 1000

func (w *panel) input(d *juror, in Input) {
	if d.out {
		return
	}
	var fx Effects
	d.m.HandleInput(&in, &fx)
	w.log = append(w.log, fx.Updates...)
	if d.doubts = d.doubts || fx.Doubt; fx.Doubt && w.spoilt == 0 {
		w.t.Fatalf("seed %d, position %d: DOUBT: all data are right", w.seed, d.at)
	}
	switch {
	case fx.Fault == NoFault:
	case fx.Fault != FaultDiffers || d.wrong == 0:
		w.t.Fatalf("seed %d, position %d: BLAME: a daemon with right data says: %v", w.seed, d.at, fx.Fault)
	default:
		d.out = true
	}
}

// start starts a daemon, perhaps from its disk.
func (w *panel) start(d *juror) {
	w.next++
	d.m, d.at, d.wrong, d.out = New(w.next<<32), d.kept, d.spoilt, false
	w.input(d, Input{Kind: InputStatus, Epoch: panelData, Snapshot: slices.Clone(d.disk)})
}

// configure begins another configuration with all daemons.
func (w *panel) configure() {
	for _, d := range w.daemons {
		w.input(d, Input{Kind: InputStatus, Epoch: panelData, Status: Status{Commits: true}, Committed: update.Position(len(w.log)), Daemons: len(w.daemons)})
	}
}

func (w *panel) advance(d *juror, n int) {
	n = min(n, len(w.log)-d.at)
	entries := w.log[d.at : d.at+n : d.at+n]
	d.at += n
	w.input(d, Input{Kind: InputEntries, Entries: entries})
}

// spoil changes a value in the state of a daemon.
func (w *panel) spoil(d *juror) {
	b := slices.Concat(d.m.State().Snapshot()...)
	i := bytes.Index(b, []byte("a good value"))
	if i < 0 {
		return
	}
	w.spoilt++
	b[i], d.wrong = w.spoilt, d.at
	w.input(d, Input{Kind: InputStatus, Epoch: panelData, Snapshot: [][]byte{b}})
	w.configure()
}

func (w *panel) step() {
	d := w.daemons[w.r.IntN(len(w.daemons))]
	switch w.r.IntN(30) {
	case 0: // it stops, and starts with its disk or without
		if w.r.IntN(2) == 0 {
			d.disk, d.kept, d.spoilt = nil, 0, 0
		}
		w.start(d)
		w.configure()
	case 1:
		if !d.out && d.m.State() != nil {
			d.disk, d.kept, d.spoilt = d.m.State().Snapshot(), d.at, d.wrong
		}
	case 2, 3:
		if len(w.daemons) < w.most {
			d = &juror{}
			w.daemons = append(w.daemons, d)
			w.start(d)
			w.configure()
		}
	case 11:
		if w.r.IntN(2) == 0 && !d.out && d.wrong == 0 {
			w.spoil(d)
		}
	case 4: // it leaves, perhaps before the others have read its last reports
		if len(w.daemons) == 1 {
			return
		}
		if w.r.IntN(2) == 0 {
			end := len(w.log)
			for _, d := range w.daemons {
				w.advance(d, end-d.at)
			}
		}
		w.daemons = slices.DeleteFunc(w.daemons, func(x *juror) bool { return x == d })
		w.configure()
	case 5, 6, 7, 8, 9, 10:
		w.log = append(w.log, make([][]byte, w.r.IntN(data.SumEvery))...)
	default:
		w.advance(d, w.r.IntN(2*data.SumEvery))
	}
}

// compareDaemons runs one schedule. It returns how many daemons have found out that their data are wrong.
func compareDaemons(t *testing.T, seed uint64) (found int) {
	w := &panel{t: t, seed: seed, r: rand.New(rand.NewPCG(seed, 1)), most: 5}
	if seed%2 == 0 { // one that is left alone must not believe an old report of the other one
		w.most = 2
	}
	s := data.New(panelData)
	s.Apply(liveRules)
	row := s.Apply(update.AppendRegister(nil, 1)).Client
	o := update.Operation{Client: row, Number: 1, Space: "main", Object: "m"}
	w.log = [][]byte{liveRules, update.AppendRegister(nil, 1), o.AppendPut(nil, "k", []byte("a good value"))}
	for range 2 + seed%2 {
		w.daemons = append(w.daemons, &juror{})
	}
	for _, d := range w.daemons {
		w.start(d)
	}
	w.configure()
	for range 400 {
		w.step()
	}
	for _, d := range w.daemons {
		d.doubts = false
	}
	w.configure()
	w.log = append(w.log, make([][]byte, 3*data.SumEvery)...)
	for range 3 {
		for _, d := range w.daemons {
			w.advance(d, len(w.log))
		}
	}
	if d := w.daemons; len(d) == 2 && !d[0].out && !d[1].out && (d[0].wrong != d[1].wrong) != (d[0].doubts && d[1].doubts) {
		t.Errorf("seed %d: DOUBT: the data are wrong since %d and %d; the daemons say so: %t, %t", seed, d[0].wrong, d[1].wrong, d[0].doubts, d[1].doubts)
	}
	right := 0
	for _, d := range w.daemons {
		if d.wrong == 0 {
			right++
		}
	}
	for _, d := range w.daemons {
		if d.wrong > 0 && 2*right > len(w.daemons) && !d.out {
			t.Errorf("seed %d: FOUND: one of %d daemons has wrong data since %d, and does not know it", seed, len(w.daemons), d.wrong)
		} else if d.out {
			found++
		}
	}
	return found
}

// Daemons find the one whose data has changed without an update.
func TestCompare(t *testing.T) {
	runs, found := 0, 0
	for seed := range testseed.Of(t, 12, 60) {
		runs++
		found += compareDaemons(t, seed)
	}
	if testseed.Several() && found < 20*runs/60 {
		t.Errorf("wrong data were found %d times", found)
	}
}

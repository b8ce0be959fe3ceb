// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"evensong/vsync"
)

// choices records the candidates of the last choice.
func (w *world) choices(last *[]vsync.Candidate) func(*vsync.Replica) {
	return func(r *vsync.Replica) {
		r.Choose = func(all []vsync.Candidate) int {
			w.locked(func() { *last = all })
			return 0
		}
	}
}

// Three programs at the isolated daemon c meet one at a, under traffic up to the merge.
func TestPrimarySideWinsAConflict(t *testing.T) {
	for _, minorityStops := range []bool{false, true} {
		inWorld(t, distant, func(w *world) {
			var all []vsync.Candidate
			w.primary = true
			for _, host := range []string{"a", "c", "c", "c"} {
				w.holder(host, w.choices(&all))
			}
			a := w.members[0]
			w.traffic = true
			// If the minority stops, its last updates are those that it sends before it notices the partition.
			time.AfterFunc(200*time.Millisecond, func() { w.locked(func() { w.traffic = !minorityStops }) })
			w.split("c")
			w.sleep(5 * time.Second)
			w.send(a)
			w.heal()
			w.settle()
			if a.replaced > 0 || !all[0].Primary || all[1].SinceSplit == 0 || all[1].Primary != minorityStops {
				w.t.Errorf("CHOICE: %+v", all)
			}
		})
	}
}

func TestAgeTravelsWithTheState(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		var all []vsync.Candidate
		w.split("c")
		first := w.holder("a")
		w.sleep(time.Minute)
		for range 3 {
			w.holder("c", w.choices(&all))
		}
		heir := w.holder("b", w.choices(&all))
		w.wait(first.Abort)
		w.heal()
		w.settle()
		if heir.replaced > 0 || all[0].Origin == all[1].Origin || all[0].Age-all[1].Age < time.Minute {
			w.t.Errorf("CHOICE: %+v", all)
		}
	})
}

func withHistory(h *vsync.History) func(*vsync.Replica) {
	return func(r *vsync.Replica) { r.History = h }
}

// comeBack runs the state of an earlier member in a new session.
func (w *world) comeBack(old *member, host string, h *vsync.History) *member {
	m := w.add(host)
	m.state, m.ready = old.state, true
	w.run(m, withHistory(h))
	w.settle()
	return m
}

// All programs stop. An empty one starts first, then the one with the older file, and then the one with the newer file.
func TestNewestStateFromDiskWins(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		var histories [2]vsync.History
		old := []*member{w.holder("a", withHistory(&histories[0])), w.holder("b", withHistory(&histories[1]))}
		w.wantError(histories[0].UnmarshalBinary(nil), nil, "in use")
		twice := w.replica(old[0])
		twice.History = &histories[0]
		w.wantError(twice.Run(w.t.Context(), w.dial("a", "twice"), "g"), vsync.ErrIllegalParam, "another Run")
		var files [][]byte
		for i, m := range old {
			w.send(m)
			w.settle()
			file, err := histories[i].MarshalBinary()
			noError(w.t, err)
			files = append(files, file)
			w.wait(m.Abort)
		}
		empty := w.holder("c")
		w.sleep(time.Minute)
		for i, file := range files {
			var h vsync.History
			noError(w.t, h.UnmarshalBinary(file))
			m := w.comeBack(old[i], "a", &h)
			if m.replaced > 0 || len(empty.state.Entries) != 3+i {
				w.t.Errorf("SURVIVES: file %d leaves %v", i, empty.state.Entries)
			}
		}
	})
}

func TestImportedState(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		a := w.join("a")
		w.settle()
		w.comeBack(&member{state: ledger{Origin: "first file"}}, "b", vsync.ImportedHistory())
		c := w.comeBack(&member{state: ledger{Origin: "second file"}}, "c", vsync.ImportedHistory())
		if a.state.Origin != "first file" || c.replaced != 1 {
			w.t.Errorf("CHOICE: %s wins, with %d replacements", a.state.Origin, c.replaced)
		}
	})
}

func TestHalfLoadedStateHasNoHistory(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.holder("a")
		h := vsync.ImportedHistory()
		b := w.join("b", withHistory(h), func(r *vsync.Replica) {
			r.Load = func(io.Reader) error {
				_, err := h.MarshalBinary()
				return err
			}
		})
		w.settle()
		w.wantError(b.err, nil, "Load is replacing the state")
		got, _ := h.MarshalBinary()
		want, _ := new(vsync.History).MarshalBinary()
		if !bytes.Equal(got, want) {
			w.t.Errorf("EQUAL: the History is %x", got)
		}
	})
}

// The loser learns of its loss before Save. The panic fails one transfer, and both members stay.
func TestSavePanicsInAMerge(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.split("a")
		obsolete := 0
		a := w.holder("a")
		broken := true
		w.holder("a", beforeSave(func() {
			if broken {
				broken = false
				panic("a bug")
			}
		}))
		w.wait(a.Abort)
		b := w.holder("b", func(r *vsync.Replica) {
			r.Obsolete = func(vsync.Candidate) { w.locked(func() { obsolete++ }) }
		})
		w.heal()
		w.sleep(time.Second)
		w.wantError(b.warnings, nil, `reports "panic: a bug"`)
		if obsolete != 1 || b.replaced > 0 {
			w.t.Errorf("TOLD: %d calls of Obsolete before %d replacements", obsolete, b.replaced)
		}
		w.sleep(time.Minute)
		w.settle()
		if len(w.running()) != 2 {
			w.t.Errorf("SURVIVES: %d members run", len(w.running()))
		}
	})
}

// A member whose state would differ gets none, and the holder continues.
func TestApplyViewAtSomeMembers(t *testing.T) {
	follow := func(r *vsync.Replica) { r.ApplyView = func([]string) {} }
	ignore := func(*vsync.Replica) {}
	for _, edits := range [][2]func(*vsync.Replica){{follow, ignore}, {ignore, follow}} {
		inWorld(t, distant, func(w *world) {
			a := w.holder("a", edits[0])
			b := w.join("b", edits[1])
			w.until("the end of Run", func() bool { return b.ended })
			w.wantError(b.err, nil, "only one of this member and #a")
			w.checkComplete(w.holder("c", edits[0]))
			w.wantError(a.warnings, nil, "ApplyView is not set at")
			w.checkComplete(a)
			if b.ready || a.ended {
				w.t.Errorf("SURVIVES: the joiner is ready: %v; the holder has ended: %v", b.ready, a.ended)
			}
		})
	}
}

// storedHistory has the time, an age of 1 s, the origin, history, views and flags, and two tallies.
const storedHistory = "45534801" + "0d234ccf52430000" + "000000003b9aca00" + "0102030403" +
	"000100000000000000060002" + "000100000000000000070002" + "be65b9f4"

func TestStoredHistoryKeepsItsForm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h vsync.History
		stored, _ := hex.DecodeString(storedHistory)
		noError(t, h.UnmarshalBinary(stored))
		for i := range stored {
			damaged := bytes.Clone(stored)
			damaged[i]++
			if h.UnmarshalBinary(damaged) == nil || h.UnmarshalBinary(stored[:i]) == nil {
				t.Errorf("damage at byte %d goes unnoticed", i)
			}
		}
		got, _ := h.MarshalBinary()
		if !bytes.Equal(got, stored) {
			t.Errorf("got %x", got)
		}
	})
}

func FuzzHistory(f *testing.F) {
	stored, _ := hex.DecodeString(storedHistory)
	f.Add(stored[:len(stored)-crc32.Size])
	f.Fuzz(func(t *testing.T, data []byte) {
		var h vsync.History
		if h.UnmarshalBinary(binary.BigEndian.AppendUint32(bytes.Clone(data), crc32.ChecksumIEEE(data))) == nil {
			again, err := h.MarshalBinary()
			noError(t, err)
			noError(t, h.UnmarshalBinary(again))
		}
	})
}

// After a stop of all hosts, the program with a stale state starts first, and sends a heartbeat under the primary mark.
func TestStaleStateStartsFirst(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.primary = true
		var histories [2]vsync.History
		stale, newest := w.holder("a", withHistory(&histories[0])), w.holder("b", withHistory(&histories[1]))
		w.wait(stale.Abort)
		w.sleep(time.Second)
		w.send(newest)
		w.send(newest)
		w.sleep(time.Second)
		w.wait(func() { w.CutPower(w.Hosts...) })
		w.heal()
		w.send(w.comeBack(stale, "a", &histories[0]))
		w.sleep(time.Second)
		if w.comeBack(newest, "b", &histories[1]).replaced > 0 {
			w.t.Error("CHOICE: the stale state wins")
		}
	})
}

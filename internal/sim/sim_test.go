// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/internal/testing/testtext"
)

// failed reports a failed run with the line that repeats it, and keeps its history.
func failed(t *testing.T, r *Result) {
	t.Helper()
	for i, v := range r.Violations {
		if i == 3 {
			t.Logf("... and %d more", len(r.Violations)-i)
			break
		}
		t.Errorf("%v", v)
	}
	if r.Profile != "" { // no command repeats a world that the test has built itself
		t.Logf("repeat: %s", r.Repeat())
	}
	name := filepath.Join(t.ArtifactDir(), fmt.Sprintf("%s-%d.txt", r.Profile, r.Seed))
	var b bytes.Buffer
	if err := WriteHistory(&b, r.History); err == nil && os.WriteFile(name, b.Bytes(), 0o644) == nil {
		t.Logf("history: %s (go test -artifacts keeps it)", name)
	}
}

// mustProfile returns a profile that exists.
func mustProfile(name string) Profile {
	p, err := profileByName(name)
	if err != nil {
		panic(err)
	}
	return p
}

// eachCounting runs schedules that count something. Several schedules must reach the least sum together.
func eachCounting(t *testing.T, few, all uint64, least int64, what string, run func(uint64) (count int, bad string)) {
	t.Helper()
	var sum atomic.Int64
	testseed.Each(t, few, all, func(seed uint64) string {
		count, bad := run(seed)
		sum.Add(int64(count))
		return bad
	})
	t.Logf("%d %s", sum.Load(), what)
	if testseed.Several() && sum.Load() < least {
		t.Errorf("only %d %s", sum.Load(), what)
	}
}

// TestSchedules runs schedules of each profile; evensong sim runs as many as one likes. In some profiles certain steps
// must occur, so that the checkers test the rules for them.
func TestSchedules(t *testing.T) {
	for _, x := range []struct {
		profile string
		// The numbers of schedules: in a plain go test, and with all seeds.
		few, all uint64
		steps    []string
	}{
		{"mixed", 2, 60, nil},
		{"calm", 2, 15, nil},
		{"partition", 2, 25, nil},
		{"restart", 2, 25, nil},
		{"asym", 2, 10, nil},
		{"churn", 2, 15, nil},
		{"reload", 2, 25, nil},
		{"primary", 2, 25, nil},
		// All possible events of a slow reader, above all for GRP-16.
		{"pressure", 2, 72, []string{
			"readers over their budgets", "messages left out", "waits for a reader", "closed: stalled",
			"closed: waited", "closed: slow-bytes", "closed: crowded",
		}},
		// Daemons that use the group address, and daemons that know not to.
		{"group", 5, 37, []string{"group address known: true", "group address known: false"}},
		{"segments", 3, 30, []string{repeatedPackets, oneCopy, directCopies}},
		{"strangers", 2, 25, nil},
		{"table", 2, 20, []string{slicedWork, learnedTables}},
		{"path", 2, 25, nil},
		{"damage", 2, 60, []string{damaged, unnoticed, lostKept, lagged}},
		{"disk", 2, 60, []string{
			tornWrites, tornSnapshots, powerLosses, snapshotsBeside, compactions, fillerWrites, tightWrites, shortWrites,
			fullWrites, discards, repairs, reopened, recovered, killedTails, doubtedTails,
		}},
		{"recovery", 2, 60, []string{
			lateWrites, seenConflicts, deadYields, locksAcross, limitsFollowed,
			renewedForDisk, renewedForCopy, keptStates,
		}},
		{"lifecycle", 2, 60, []string{replaced, setAside, neighbors, cloned, reunited}},
		{"etcd", 2, 60, []string{
			storeWrites, storeReads, storeLong, storeEvents, storeCanceled, storeProgress, storeExpired, storeLifts,
			storeReplaced, storeTerms, storeBatches, storeTogether, storeShared, storeSpans, storePaged,
		}},
		{"bulk", 0, 6, []string{storeLarge, storeWide}},
		{"raise", 2, 100, raiseSteps},
		{"wide", 2, 10, nil},
		{"delay", 2, 25, []string{queueDrops}},
		{"bursts", 2, 15, []string{heldDatagrams}},
		{"starved", 1, 25, []string{overloaded, slowedDown}},
		{"big", 0, 1, nil}, // as slow as ten others
		{"large", 0, 2, []string{overloaded}},
	} {
		t.Run(x.profile, func(t *testing.T) {
			t.Parallel()
			first, n := testseed.Range(t, testlong.Size(t, min(x.few, 1), x.few), x.all)
			isSample := uint64(n) < x.all // too few schedules for rare steps
			batch := Batch{Seed: first, Schedules: n, Profile: x.profile, Workers: runtime.GOMAXPROCS(0)}
			batch.Each = func(r *Result) {
				if r.Failed() {
					failed(t, r)
				}
			}
			s, err := RunBatch(context.Background(), batch)
			if err != nil {
				t.Fatal(err)
			}
			for _, what := range x.steps {
				if testseed.Several() && !isSample && s.Steps[what] == 0 {
					t.Errorf("no %s in %d schedules: %v", what, n, s.Steps)
				}
			}
			var b strings.Builder
			if err := s.Write(&b); err != nil {
				t.Fatal(err)
			}
			if testing.Verbose() {
				t.Log(b.String())
			}
		})
	}
}

// TestRepeatable: one seed is one history, to the byte.
func TestRepeatable(t *testing.T) {
	testlong.Test(t, "a long simulation")
	t.Parallel()
	var used Arena
	for seed := range testseed.Of(t, 1, 3) {
		rows := []string{"mixed", "restart", "churn", "pressure", "group", "path", "starved", "etcd", "disk"}
		for _, profile := range rows {
			first, err := Run(seed, profile)
			if err != nil {
				t.Fatal(err)
			}
			second, err := used.Run(seed, profile)
			if err != nil {
				t.Fatal(err)
			}
			if a, b := Hash(first.History), Hash(second.History); a != b {
				t.Errorf("%s %d: two runs of one seed differ: %s, %s", profile, seed, a, b)
				for i := range min(len(first.History), len(second.History)) {
					var x, y strings.Builder
					_ = WriteHistory(&x, first.History[i:i+1]) // a strings.Builder takes everything
					_ = WriteHistory(&y, second.History[i:i+1])
					if x.String() != y.String() {
						t.Logf("record %d:\n%s%s", i, x.String(), y.String())
						break
					}
				}
			}
		}
	}
}

// TestSeeds replays the schedules of testdata/seeds/seeds.txt, which failed once. EVENSONG_SEEDS counts them from 1.
func TestSeeds(t *testing.T) {
	type schedule struct {
		profile string
		seed    uint64
	}
	var old []schedule
	for line := range strings.Lines(string(testtext.ReadFile(t, "testdata/seeds/seeds.txt"))) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var x schedule
		if _, err := fmt.Sscan(line, &x.profile, &x.seed); err != nil {
			t.Fatalf("%s: want profile and seed: %v", line, err)
		}
		old = append(old, x)
	}
	all := uint64(len(old))
	testseed.Each(t, testlong.Size(t, 4, all), all, func(n uint64) string {
		x := old[(n-1)%uint64(len(old))]
		r, err := Run(x.seed, x.profile)
		if err != nil {
			return err.Error()
		}
		if r.Failed() {
			failed(t, r)
		}
		return ""
	})
}

// TestUnknownProfile: the error names the profiles there are.
func TestUnknownProfile(t *testing.T) {
	if _, err := Run(1, "nonsense"); err == nil || !strings.Contains(err.Error(), "mixed") {
		t.Errorf("Run with an unknown profile: %v", err)
	}
}

// FuzzSim lets the fuzzer choose seeds.
func FuzzSim(f *testing.F) {
	f.Add(uint64(7), uint8(0))
	f.Fuzz(func(t *testing.T, seed uint64, profile uint8) {
		all := Profiles()
		p := all[int(profile)%len(all)]
		if slices.Contains([]string{"big", "large", "starved", "bulk"}, p.Name) {
			t.Skip("too slow: the fuzzer allows ten seconds for each input")
		}
		r, err := Run(seed, p.Name)
		if err != nil {
			t.Fatal(err)
		}
		if r.Failed() {
			failed(t, r)
		}
	})
}

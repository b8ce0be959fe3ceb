// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/bench/run"
)

func TestDeploymentFlags(t *testing.T) {
	d := &deployments{}
	err := new(run.Bench).Parse(d, nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	want := setting{Members: 3, Disk: true, Trip: time.Millisecond}
	if len(d.in) != 3 || d.in[0] != want {
		t.Errorf("settings %+v", d.in)
	}
	limited, err := parseDeployment("5-100mbit")
	if err != nil || limited != (setting{Members: 5, Disk: true, Mbit: 100}) {
		t.Errorf("limited links: %+v, %v", limited, err)
	}
	for _, args := range []string{"-in 3", "-in 3-disk", "-writes 0", "-parts x", "-rate 0",
		"-in 3-0mbit", "-in 2-100mbit", "-parts latency -bytes 0",
		"-in 3--1ms", "-states 0", "-parts memory -bytes 200"} {
		err := new(run.Bench).Parse(&deployments{}, strings.Fields(args), io.Discard)
		if err == nil {
			t.Errorf("%s: no error", args)
		}
	}
}

func TestLinksHaveValidFlags(t *testing.T) {
	for _, row := range linkFlags {
		d, err := onLinks(row, 1)
		if err != nil || len(d.parts) != 1 || d.in[0].Mbit == 0 {
			t.Errorf("%s: %v; want valid flags with one part, and a limited link", row, err)
		}
	}
}

func TestShareOfWrites(t *testing.T) {
	for _, percent := range []int{1, 5, 50, 99, 100} {
		isWrite := traffic{WritePercent: percent}.writeChooser()
		writes := 0
		for range 100 {
			if isWrite() {
				writes++
			}
		}
		if writes != percent {
			t.Errorf("%d of 100 requests write, want %d", writes, percent)
		}
	}
}

// A member that could serve 100 times as much is held to the share of the slow one, and does not slow it down.
func TestEqualShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		load := traffic{Callers: 1, Begin: time.Now().Add(time.Second), End: time.Now().Add(2 * time.Second)}
		counters := make([]counter, 2)
		var members sync.WaitGroup
		for i, took := range []time.Duration{10 * time.Microsecond, time.Millisecond} {
			call := func(bool) error {
				time.Sleep(took)
				return nil
			}
			members.Go(func() {
				got, err := load.closedLoop(call, newShare(counters, i, 1))
				if err != nil || got.Throughput < 990 || got.Throughput > 1110 {
					t.Errorf("member %d: %v requests a second, %v", i, got.Throughput, err)
				}
			})
		}
		members.Wait()
	})
}

// A stall of the sender counts for all requests that were due during it.
func TestLatencyCountsFromDueTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		load := traffic{Rate: 1000, WritePercent: 50, Begin: time.Now(), End: time.Now().Add(time.Second)}
		call := func(bool) error {
			time.Sleep(2 * time.Millisecond)
			return nil
		}
		stall := sync.OnceFunc(func() { time.Sleep(500 * time.Millisecond) })
		got, err := load.openLoop(call, func(d time.Duration) {
			stall()
			time.Sleep(d)
		})
		if err != nil {
			t.Fatal(err)
		}
		isPrompt := func(ms float64) bool { return ms < 100 }
		late := len(slices.DeleteFunc(got.Reads.FromDue, isPrompt))
		longest := slices.Max(got.Reads.FromCall)
		if longest != 2 || late < 100 {
			t.Errorf("the longest call took %v ms, and %d reads are late; want 2 ms and about 200", longest, late)
		}
	})
}

func TestBestConfigurationRepeats(t *testing.T) {
	d := quietDeployments(io.Discard)
	d.rounds = 3
	var ran []float64
	kind := func(workload, side) (list []trial) {
		for _, score := range []float64{1, 7, 2} {
			list = append(list, func(context.Context) ([]entry, float64, error) {
				ran = append(ran, score)
				return []entry{single("t", "r", "c", score)}, score, nil
			})
		}
		return list
	}
	err := d.compare(t.Context(), workload{}, []side{{}}, kind)
	got := fmt.Sprint(ran, d.sheet.Entries[0].Values)
	if err != nil || got != "[1 7 2 7 7] [7 7 7]" {
		t.Errorf("trials and figures: %s, %v", got, err)
	}
}

func TestLongestPause(t *testing.T) {
	for _, c := range []struct {
		acked []int64
		want  string
	}{
		{[]int64{900}, "0s 0s"},
		{[]int64{900, 1002, 1007, 1012}, "5ms 12ms"},
		{[]int64{3005, 1001, 3000, 3035}, "1.999s 35ms"},
		{[]int64{1100, 1105, 1505}, "400ms 0s"},
	} {
		got := fmt.Sprint(longestPause(c.acked, 1000))
		if got != c.want {
			t.Errorf("%v: %s, want %s", c.acked, got, c.want)
		}
	}
}

func TestSheet(t *testing.T) {
	s := &sheet{}
	for i := range 100 {
		s.add(entry{Table: "t", Row: "a", Column: "x", Values: []float64{0.00456}, Tail: []float64{float64(100 - i)}})
	}
	s.add(single("t", "b", "y", 12345), single("t", "b", "y", 1), single("t", "b", "y", 99999))
	const want = "| t | x | y |\n| --- | --- | --- |\n| a | 0.0046 / 99 | – |\n| b | – | 12,000 |\n"
	got := s.table("t").Markdown()
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if scatter := s.tables()[1][1]; !slices.Equal(scatter, []string{"t", "100,000 / 100,000"}) {
		t.Errorf("scatter %q, want only the factor of the row b", scatter)
	}
}

func quietDeployments(notes io.Writer) *deployments {
	return &deployments{rounds: 1, sheet: &sheet{}, bench: &bench{Bench: &run.Bench{Log: notes, Quiet: true}}}
}

func TestStolenTimeRepeatsATrial(t *testing.T) {
	for _, c := range []struct {
		percents []int // stolen in each expected run
		givesUp  bool
	}{{[]int{10}, false}, {[]int{11, 0}, false}, {[]int{50, 40, 30}, true}} {
		var notes strings.Builder
		var runs, stolen int
		d := quietDeployments(&notes)
		d.bench.ticks = func() cpuTicks {
			return parseTicks(fmt.Sprintf("cpu  1 2 3 %d 5 6 7 %d %d 0\ncpu0 1", 100*runs-stolen, stolen, 99*runs))
		}
		measure := func(context.Context) ([]entry, float64, error) {
			stolen += c.percents[runs]
			runs++
			return []entry{single("t", "r", "c", float64(runs))}, 1, nil
		}
		err := d.compare(t.Context(), workload{}, []side{{}}, func(workload, side) []trial { return []trial{measure} })
		if err != nil || !slices.Equal(d.sheet.Entries[0].Values, []float64{float64(len(c.percents))}) {
			t.Errorf("%v: %v, %v; want only the last run", c.percents, d.sheet.Entries, err)
		}
		text := notes.String()
		if strings.Count(text, "repeating") != runs-1 || strings.Contains(text, "giving up") != c.givesUp {
			t.Errorf("%v: notes %q", c.percents, text)
		}
	}
}

// Each step fails once, and step 2 always.
func TestFailedStepLeavesTheOthers(t *testing.T) {
	steps := make([]step, 6)
	tries := make([]int, len(steps))
	var completed []int
	err := quietDeployments(io.Discard).retrySteps(t.Context(), steps, func(rest []step) (int, error) {
		for done := range rest {
			i := len(steps) - len(rest) + done
			tries[i]++
			if i == 2 || tries[i] == 1 {
				return done, io.EOF
			}
			completed = append(completed, i)
		}
		return len(rest), nil
	})
	if err == nil || !slices.Equal(completed, []int{0, 1, 3, 4, 5}) {
		t.Errorf("completed %v, %v; want all except 2, and an error", completed, err)
	}
}

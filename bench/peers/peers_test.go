// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"evensong/bench/run"
)

func parse(args ...string) (*options, error) {
	o := &options{}
	return o, new(run.Bench).Parse(o, args, io.Discard)
}

func TestFlags(t *testing.T) {
	for args, want := range map[string]string{ // want: part of the error
		"-against corosync-udpu":                              "",
		"-what evensong,evensong+binary=OLD":                  "",
		"-against evensong,corosync-udp":                      "",
		"-what evensong+loss=0.01 -against evensong -nodes 8": "",

		"-against evensong,evensong":     "evensong is there twice",
		"-what evensong+loss=1":          "evensong+loss=1: loss=1: want a share, at least 0 and below 1",
		"-against corosync-udp+loss=0.1": `corosync-udp+loss=0.1: corosync-udp has no option "loss=0.1"`,

		"-what corosync":  "-what corosync: the best of a sweep can only be on the other side",
		"-against spread": "spread: want one of",
		"-nodes 9":        "-nodes 9: want 1 to 8",
		"-bytes 80":       "want numbers from 88 to 65000",
		"-pairs 0":        "numbers and times must be positive",
	} {
		_, err := parse(strings.Fields(args)...)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: error %v, want %q", args, err, want)
		}
	}
}

func TestCorosyncConf(t *testing.T) {
	conf := corosyncConf(candidate("udp", []string{"window_size=300"}), 1, 2)
	for _, want := range []string{
		"    transport: udp\n", "    window_size: 300\n", "bindnetaddr: 10.99.0.2\n", "system {\n    sched_rr: no\n}",
		"nodeid: 1\n        name: n1\n        ring0_addr: 10.99.0.1\n", "nodeid: 2\n        name: n2\n        ring0_addr: 10.99.0.2\n",
	} {
		if !strings.Contains(conf, want) {
			t.Errorf("no %q in\n%s", want, conf)
		}
	}
}

func TestReport(t *testing.T) {
	r := result{sweep: run.Table{{"4", "100", "corosync-udp", "12 345"}}}
	r.addPairs([]string{"4", "100", "a", "b", "rate"}, []float64{3e5, 1e5, 2e5}, []float64{1e5, 5e4, 1e5})
	r.addHeadline(100, [2][]sample{{{rate: 3e5, cpu: 2, p50: 3000, p99: 9000}}, {{rate: 1e5}}})
	for i, want := range []string{
		"| 4 | 100 | a | b | rate | 200 000 | 100 000 | 2.00 | 2.00 to 3.00 (3) |",
		"| 4 | 100 | corosync-udp | 12 345 |",
		"| 100 | 300,000 | 2 | 3 / 9 | 3 (3 to 3) |",
	} {
		if got := r.tables()[i].Markdown(); !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

// A sweep in which nothing works fails a comparison for each size.
func TestSweepFails(t *testing.T) {
	b := &bench{Bench: &run.Bench{Log: io.Discard}, o: &options{nodes: 4, bytes: []int{100, 200}}}
	b.compareSizes(t.Context(), system{text: evensong}, func(int) system { return system{} })
	const want = "[[evensong : corosync, 4 nodes, 100 bytes] [evensong : corosync, 4 nodes, 200 bytes]]"
	if got := fmt.Sprint(b.r.failed); got != want || b.r.err() == nil {
		t.Errorf("failed: %s, %v; want %s and an error", got, b.r.err(), want)
	}
}

// TestInterrupt: an interrupt costs the comparison that is measured, and no earlier one.
func TestInterrupt(t *testing.T) {
	o, err := parse("-against", "corosync-udp,corosync-udpu", "-pairs", "9", "-bytes", "100,1350")
	if err != nil {
		t.Fatal(err)
	}
	for complete, rows := range map[int]int{7: 0, 18 + 4: 1, 4 * 18: 4} {
		ctx, cancel := context.WithCancel(t.Context())
		runs := 0
		b := &bench{Bench: &run.Bench{Log: io.Discard}, o: o}
		b.once = func(_ *duel, _ context.Context, side int, _ int) (sample, error) {
			if runs++; runs > complete {
				cancel()
				return sample{}, errors.New("a child has ended")
			}
			return sample{rate: float64(200 / (1 + side))}, nil
		}
		b.comparePairs(ctx)
		cancel()
		got := fmt.Sprint(b.r.pairs)
		if strings.Count(got, "2.00 to 2.00 (9)") != rows || runs > complete+1 || b.r.err() != nil {
			t.Errorf("interrupted after %d of %d runs: %s, %v; want %d rows", complete, runs, got, b.r.err(), rows)
		}
	}
}

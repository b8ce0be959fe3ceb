// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/bench/run"
	"evensong/client"
)

func parse(args ...string) (*options, error) {
	o := &options{}
	return o, new(run.Bench).Parse(o, args, io.Discard)
}

func TestFlags(t *testing.T) {
	for args, want := range map[string]string{ // want: part of the error
		"-against corosync-udpu":                                "",
		"-what evensong+safe,evensong+binary=OLD":               "",
		"-against evensong,raw-multicast -measure ping,idle":    "",
		"-sweep default,window_size=100+netmtu=8000 -time 2s":   "",
		"-what evensong+loss=0.01 -against evensong -nodes 1,8": "",
		"-parts rings,groups -daemons 4,128 -runs 1":            "",

		"-against evensong,evensong":    "evensong is there twice",
		"-what evensong+loss=1":         "evensong+loss=1: loss=1: want a share, at least 0 and below 1",
		"-against raw-segment+loss=0.1": `raw-segment+loss=0.1: raw-segment has no option "loss=0.1"`,

		"-what corosync":     "-what corosync: the best of a sweep can only be on the other side",
		"-against spread":    "spread: want one of",
		"-sweep window_size": `corosync-knet+window_size: corosync-knet has no option "window_size"`,
		"-measure rest":      "want some of load,ping",
		"-nodes 9":           "want numbers from 1 to 8",
		"-bytes 80":          "want numbers from 88 to 65000",
		"-pairs 0":           "numbers and times must be positive",
		"-runs 0":            "numbers and times must be positive",
		"-daemons 129":       "want numbers from 3 to 128",
		"-clients 4":         "-clients 4: want at least 5",
	} {
		_, err := parse(strings.Fields(args)...)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: error %v, want %q", args, err, want)
		}
	}
}

func TestCorosyncConf(t *testing.T) {
	s, err := parseSystem("corosync-udp+window_size=300")
	if err != nil {
		t.Fatal(err)
	}
	conf := corosyncConf(s, 1, 2)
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
	r := result{Origin: run.Origin{Machine: "m", Commit: "c", Options: "go run", Time: time.Unix(0, 0).UTC()}, Sweep: []swept{{4, 100, "corosync-udp", 12345}}}
	x := row{Nodes: 4, Bytes: 100, What: "evensong", Against: "corosync-udp", Figure: "messages/s per receiver", First: []float64{300000, 100000, 200000}, Second: []float64{100000, 50000, 100000}}
	x.ratio()
	r.Rows = append(r.Rows, x)
	for _, v := range []float64{9, 1, 2} {
		r.add("idle", v)
	}
	for format, want := range map[string][]string{
		"markdown": {
			"Machine: m. Commit c, 1970-01-01. Command:\n\n    go run\n",
			"| 4 | 100 | evensong | corosync-udp | messages/s per receiver | 200 000 | 100 000 | 2.00 | 2.00 to 3.00 (3) |",
			"| 4 | 100 | corosync-udp | 12 345 |",
			"| idle | 2.00 | 1.00 to 9.00 (3) |",
		},
		"text": {"2.00 to 3.00 (3)"},
	} {
		var b bytes.Buffer
		if err := run.Write(&b, format, &r); err != nil {
			t.Fatal(err)
		}
		for _, w := range want {
			if !strings.Contains(b.String(), w) {
				t.Errorf("%s: no %q in\n%s", format, w, b.String())
			}
		}
	}
}

// A sweep in which nothing works is one comparison that failed, and the others go on.
func TestSweepFails(t *testing.T) {
	b := &bench{Bench: &run.Bench{Progress: run.Progress{W: io.Discard}}, o: &options{bytes: []int{100}}} // there is nothing to try
	if err := b.compare(t.Context(), system{text: evensong}, system{text: corosync, name: corosync}, 4); err != nil {
		t.Error(err)
	}
	if want := []string{"evensong : corosync, 4 nodes, 100 bytes"}; !slices.Equal(b.r.Failed, want) {
		t.Errorf("failed: %q, want %q", b.r.Failed, want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.compare(ctx, system{text: evensong}, system{text: corosync, name: corosync}, 4); !errors.Is(err, context.Canceled) {
		t.Errorf("after an interrupt: %v", err)
	}
}

// TestInterrupt: an interrupt costs the pair that is measured, and no other.
func TestInterrupt(t *testing.T) {
	twos := []string{"-what", "evensong", "-against", "raw-multicast,raw-segment", "-pairs", "9", "-bytes", "100,1350"}
	for _, c := range []struct {
		args  []string
		after int // runs that are complete
		want  []string
		not   []string
	}{
		{twos, 1, nil, []string{"nodes"}}, // not one pair
		{twos, 7, []string{" 2.00 to 2.00 (3 of 9 pairs, interrupted)",
			interrupted}, []string{"1350", "raw-segment"}},
		{twos, 18 + 4, []string{" (9)", "1350", " (2 of 9 pairs, interrupted)", interrupted}, []string{"raw-segment"}},
		{twos, 4 * 18, []string{" (9)", "1350", "raw-segment"}, []string{"of 9", interrupted}},
	} {
		o, err := parse(c.args...)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		runs := 0
		b := &bench{Bench: &run.Bench{Progress: run.Progress{W: io.Discard}}, o: o}
		b.once = func(_ *duel, _ context.Context, side int, _ string, _ int) (sample, error) {
			if runs++; runs > c.after {
				cancel()
				return sample{}, errors.New("a child has ended")
			}
			return sample{rate: float64(200 / (1 + side))}, nil
		}
		var out bytes.Buffer
		r, err := b.end(ctx, b.all(ctx))
		if r != nil {
			if err := run.Write(&out, "text", r); err != nil {
				t.Fatal(err)
			}
		}
		if whole := !slices.Contains(c.want, interrupted) && len(c.want) > 0; whole != (err == nil) {
			t.Errorf("%q, interrupted after %d: %v", c.args, c.after, err)
		}
		for _, w := range c.want {
			if !strings.Contains(out.String(), w) {
				t.Errorf("%q, interrupted after %d: no %q in\n%s", c.args, c.after, w, &out)
			}
		}
		for _, n := range c.not {
			if strings.Contains(out.String(), n) {
				t.Errorf("%q, interrupted after %d: %q in\n%s", c.args, c.after, n, &out)
			}
		}
		cancel()
	}
}

func TestSplit(t *testing.T) {
	both := []string{"a", "b"}
	for _, c := range []struct {
		name, daemon string
		view         client.View
		want         bool
	}{
		{"whole", "a", client.View{Members: both, VSSets: [][]string{both}}, false},
		{"left out", "a", client.View{Members: both[:1], VSSets: [][]string{both[:1]}}, true},
		{"returned", "a", client.View{Members: both, VSSets: [][]string{both[:1], both[1:]}}, true},
		{"at the victim", "c", client.View{Members: []string{"c"}}, false},
	} {
		g := group{members: map[string]*member{"a": {}, "b": {}}}
		g.noteView(c.daemon, &c.view)
		if split := g.takeSplit(); (split != "") != c.want {
			t.Errorf("%s: split %q, want %v", c.name, split, c.want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package shares

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// rows has the first cell of each share's row in the manual.
var rows = map[string]Share{
	"deliveries that wait for clients": Queues,
	"input that waits for the ring":    Input,
	"input beyond that":                Unread,
	"datagrams that wait for streams":  Streams,
	"incomplete messages":              Unfinished,
	"copies, at 512 bytes each":        Copies,
	"changes to be sent, if many programs open different maps or prefixes": Changes,
	"one update":                                                         Update,
	"replaced entries of an export":                                      Export,
	"connections, calls and streams":                                     Overhead,
	"decoded requests":                                                   Requests,
	"answers and events up to 2 MiB":                                     Small,
	"larger answers and events, together with connections":               Large,
	"larger answers alone":                                               Answers,
	"watchers":                                                           Watchers,
	"unread large revisions of a connection":                             Spans,
	"data and history":                                                   Data,
	"default limit of an embedded member":                                Embedded,
	"updates during a copy":                                              Backlog,
	"updates after a small snapshot":                                     Log,
	"garbage beside a small heap":                                        Garbage,
	"frees old data by snapshots, and lets senders wait sooner":          Pressure,
	"shrinks the share for deliveries, down to a quarter":                Crowded,
	"ends costly exports":                                                Shortage,
	"gives up its copy, if data and recent updates alone take that much": Outgrown,
	"delays larger answers":                                              NoAnswers,
	"delays larger events, and refuses streams":                          NoEvents,
	"delays a large message even if it is the only one":                  NoMessage,
	"does not load or copy the data":                                     Loading,
}

// cell returns a share as the manual writes it.
func (s Share) cell() string {
	text := fmt.Sprintf("%d/%d", s.parts, s.whole)
	switch {
	case s.least != 0 && s.most != 0:
		return fmt.Sprintf("%s, %d–%d MiB", text, s.least/mib, s.most/mib)
	case s.least != 0:
		return fmt.Sprintf("%s, ≥%d MiB", text, s.least/mib)
	case s.most != 0:
		return fmt.Sprintf("%s, ≤%d MiB", text, s.most/mib)
	}
	return text
}

func TestManualHasTheTable(t *testing.T) {
	page := testtext.ReadFile(t, "../../../docs/protocol/memory.md")
	source := testtext.ReadFile(t, "shares.go")
	for use, s := range rows {
		want := fmt.Sprintf("\n| %s | %s |", use, s.cell())
		if !strings.Contains(string(page), want) {
			t.Errorf("docs/protocol/memory.md lacks a row that begins with:%s", want)
		}
	}
	inManual := len(regexp.MustCompile(`(?m)^\|[^|]*\| \d+/\d+`).FindAll(page, -1))
	inSource := strings.Count(string(source), "= Share{")
	if inManual != len(rows) || inSource != len(rows) {
		t.Errorf("the manual has %d shares, the table %d, and this test %d", inManual, inSource, len(rows))
	}
}

func TestOf(t *testing.T) {
	for _, r := range []struct {
		share        Share
		memory, want int64
	}{
		{Queues, 256 * mib, 64 * mib},
		{Queues, 100, mib},
		{Queues, 64 << 30, 512 * mib},
		{Requests, 64 * mib, 9 * mib},
		{Answers, 64 << 30, 17 << 30},
		{Answers, 0, 544 * mib},
		{Answers, math.MaxInt64, 544 * mib},
		{Loading, math.MaxInt64 - 7, math.MaxInt64 / 8 * 7},
	} {
		got := r.share.Of(r.memory)
		if got != r.want {
			t.Errorf("%s of %d bytes: %d, want %d", r.share.cell(), r.memory, got, r.want)
		}
	}
}

func TestNeeds(t *testing.T) {
	const bytes = 200*mib + 1
	memory := Requests.Needs(bytes)
	if Requests.Of(memory) < bytes || Requests.Of(memory-1) >= bytes {
		t.Errorf("%d bytes are not the least memory for %d bytes of requests", memory, bytes)
	}
}

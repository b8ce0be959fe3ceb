// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// A daemon brings its setting into the log once: at its start, when it changes, and when new data begin.
func TestLimit(t *testing.T) {
	m := New(1)
	var log []uint64 // limits proposed
	input := func(in Input) {
		t.Helper()
		var fx Effects
		isNew := in.Kind == InputStatus && in.Epoch != m.epoch
		m.HandleInput(&in, &fx)
		if isNew {
			m.HandleInput(&Input{Kind: InputEntries, Entries: [][]byte{liveRules}}, &fx)
		}
		for _, u := range fx.Updates {
			s := data.New(1)
			s.Apply(u)
			log = append(log, uint64(s.Limit()))
		}
	}
	status := func(epoch update.Epoch, committed update.Position, limit uint64, commits bool) Input {
		return Input{Kind: InputStatus, Epoch: epoch, Committed: committed, Limit: limit, Status: Status{Commits: commits}}
	}
	entry := func(limit uint64) Input {
		return Input{Kind: InputEntries, Entries: [][]byte{update.AppendLimit(nil, limit)}}
	}
	const other, mine, next = 3 << 20, 5 << 20, 7 << 20
	for i, x := range []struct {
		in   Input
		want string
	}{
		{status(9, 3, mine, false), "[]"},
		{status(9, 3, mine, true), "[]"}, // the state is behind
		{entry(other), "[]"},
		{entry(other), "[5242880]"},
		{status(9, 3, mine, true), "[5242880]"}, // perhaps it is lost
		{entry(mine), "[]"},
		{entry(other), "[]"}, // another daemon has started later
		{status(9, 5, mine, true), "[]"},
		{status(9, 5, next, true), "[7340032]"},
		{Input{Kind: InputEntries, Entries: [][]byte{update.AppendLimit(nil, next), update.AppendLimit(nil, other)}},
			"[]"},
		{status(9, 7, next, true), "[]"},
		{status(9, 7, 0, true), "[]"},
		{status(10, 0, 0, true), "[]"},
		{status(11, 0, next, true), "[7340032]"},
		{entry(next), "[]"},
		{status(12, 0, next, true), "[7340032]"}, // new data
	} {
		log = nil
		if input(x.in); fmt.Sprint(log) != x.want {
			t.Errorf("input %d: proposed %v, want %s", i, log, x.want)
		}
	}
}

// A small daemon that joins later lowers a raised default, unless the data has outgrown it.
func TestLimitBesideSmallDaemon(t *testing.T) {
	const mib = 1 << 20
	l := limiting{open: true, defaults: DefaultLimit{
		Limit: data.Default(3, 4096*mib), Capacities: []int64{512 * mib, 896 * mib, 2048 * mib}, MayRaise: true,
	}}
	for _, r := range []struct{ now, data, want int64 }{
		{2048, 100, 512}, {2048, 515, 512}, {2048, 600, 896}, {2048, 1000, 2048}, {700, 600, 700}, {256, 256, 512},
	} {
		got := l.wanted(data.Limit{Bytes: r.now * mib, Voter: 3}, r.data*mib).Bytes
		if got != r.want*mib {
			t.Errorf("LIMIT: %d MiB with %d MiB of data become %d MiB, want %d", r.now, r.data, got/mib, r.want)
		}
	}
}

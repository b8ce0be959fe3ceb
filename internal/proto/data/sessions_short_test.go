// SPDX-License-Identifier: Apache-2.0

package data

import (
	"testing"
	"time"

	"evensong/internal/proto/update"
)

const (
	short1 = update.ShortLease(time.Second)
	short2 = update.ShortLease(2 * time.Second)
)

// checkedCopy returns the state of a snapshot, and checks both states.
func checkedCopy(t *testing.T, s *State) *State {
	t.Helper()
	again := restored(t, s)
	for _, state := range []*State{s, again} {
		if err := state.CheckInvariants(); err != nil {
			t.Fatal(err)
		}
	}
	return again
}

// An attach lowers the lease of a session only if no program can count on the longer one.
func TestAttachShort(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	attach := func(lease update.ShortLease, settled uint64) {
		s.Apply(update.AppendAttachShort(nil, c.Client, 7, lease, settled))
	}
	since := func() uint64 {
		_, since, _, _ := s.Session(c.Client)
		return since
	}
	for _, step := range []struct {
		what string
		do   func()
		want update.ShortLease
	}{
		{"rules 3", func() { s.Apply(update.AppendRules(nil, 3)); attach(short1, 0) }, 0},
		{"a first entry", func() { s.Apply(update.AppendRules(nil, 4)); c.transact(nil, putEphemeral("m", "k")) }, 0},
		{"a first owner", func() { attach(short1, 0) }, short1},
		{"a longer lease", func() { attach(short2, 0) }, short2},
		{"a shorter lease", func() { attach(short1, 0) }, short2},
		{"an earlier attach is settled", func() { attach(short1, since()-1) }, short2},
		{"the last attach is settled", func() { attach(short1, since()) }, short1},
		{"a plain attach", func() { s.Apply(update.AppendAttach(nil, c.Client, 8)) }, 0},
		{"a move from there", func() { attach(short1, 0) }, 0},
		{"after the session's end", func() { s.Apply(update.AppendPart(nil, c.Client, since())); attach(short2, 0) },
			short2},
		{"a first entry again", func() { c.transact(nil, putEphemeral("m", "k")) }, short2},
		{"an impossible lease", func() { attach(short1/2, since()) }, 0},
	} {
		step.do()
		for _, state := range []*State{s, checkedCopy(t, s)} {
			if got := state.ShortLease(c.Client); got != step.want || state.ShortestLease(7) != step.want {
				t.Errorf("%s: the lease is %v, want %v", step.what, time.Duration(got), time.Duration(step.want))
			}
		}
	}
}

// The sessions of a silent owner end in the order of their leases.
func TestLostShort(t *testing.T) {
	s := newWithRules(4)
	for i, lease := range []update.ShortLease{short1, short2, 0, short1} {
		c := enter(s, uint64(i+1))
		s.Apply(update.AppendAttachShort(nil, c.Client, update.Owner(7+i/3), lease, 0))
		c.transact(nil, putEphemeral("m", string(rune('a'+i))))
	}
	aliveAt := s.owners[7].aliveAt
	for _, step := range []struct {
		aliveAt uint64
		lease   update.ShortLease
		ended   string
		next    update.ShortLease
	}{
		{aliveAt - 1, short2, "", short1},
		{aliveAt, 0, "", short1},
		{aliveAt, short1, "main/m/a ", short2},
		{aliveAt, update.ShortLease(update.MaxLease), "main/m/b ", 0},
	} {
		s = checkedCopy(t, s)
		ended := keysOf(s.Apply(update.AppendLostShort(nil, 7, step.aliveAt, step.lease)).Changes)
		if ended != step.ended || s.ShortestLease(7) != step.next {
			t.Errorf("%+v: %q has ended, and the next lease is %v", step, ended, time.Duration(s.ShortestLease(7)))
		}
	}
}

// Local reads wait for the end of a session, but not for the updates that keep it.
func TestForecastOfShortLeases(t *testing.T) {
	var f update.Forecast
	for _, update := range [][]byte{update.AppendAttachShort(nil, 1, 7, short1, 0), update.AppendKeepalive(nil, 7, 1)} {
		if targets, isBounded := f.Targets(update); len(targets) > 0 || !isBounded {
			t.Errorf("reads wait for the update %x", update)
		}
	}
	if _, isBounded := f.Targets(update.AppendLostShort(nil, 7, 1, short1)); isBounded {
		t.Error("DATA-10: reads do not wait for the end of sessions")
	}
}

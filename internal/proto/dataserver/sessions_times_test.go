// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

// holder registers a client that has an ephemeral entry.
func (w *oneDaemon) holder(now time.Duration, id uint64) (client update.Registration) {
	w.input(now, Input{Kind: InputEntries, Entries: [][]byte{update.AppendRegister(nil, id)}})
	client = w.m.State().Registration(id)
	o := update.Operation{Client: client, Number: 1, Space: "main"}
	tie := o.AppendTransact(nil, nil, []update.Write{{Do: update.WriteEphemeral, Kind: update.Map, Object: "m", Key: fmt.Sprint(id)}})
	w.input(now, Input{Kind: InputEntries, Entries: [][]byte{tie}})
	return client
}

func (w *oneDaemon) holds(client update.Registration) bool {
	_, _, ephemerals, _ := w.m.State().Session(client)
	return ephemerals > 0
}

// A ring that changes again and again does not keep the sessions of a dead client and of a dead owner.
func TestShortPauses(t *testing.T) {
	const began = time.Minute
	w := newDaemon(t)
	here, there := w.holder(began, 7), w.holder(began, 8)
	w.keep(began, 1, here)
	w.input(began, Input{Kind: InputEntries, Entries: [][]byte{update.AppendAttach(nil, there, 99)}})
	w.input(began, Input{Kind: InputConnClosed, Conn: 1})
	for now := began; now <= began+3500*time.Millisecond; now += 50 * time.Millisecond {
		switch (now - began) % time.Second {
		case 250 * time.Millisecond:
			w.input(now, Input{Kind: InputStatus, Epoch: 1000})
		case 400 * time.Millisecond:
			w.input(now, Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000})
		}
		w.input(now, Input{Kind: InputTime})
	}
	if w.holds(here) || w.holds(there) {
		t.Errorf("after 3.5 s: LIVE: the client of this home holds: %t; that of the other one: %t", w.holds(here), w.holds(there))
	}
}

// After a long time without updates, clients have a whole lease to come back.
func TestLongPause(t *testing.T) {
	w := newDaemon(t)
	client := w.holder(time.Second, 7)
	w.keep(time.Second, 1, client)
	w.input(time.Second, Input{Kind: InputStatus, Epoch: 1000})
	w.input(time.Second, Input{Kind: InputConnClosed, Conn: 1})
	w.input(time.Minute, Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000})
	for _, after := range []time.Duration{0, SessionTime, later(SessionTime)} {
		w.input(time.Minute+after, Input{Kind: InputTime})
		if w.holds(client) != (after <= SessionTime) {
			t.Errorf("%v after the pause, the client holds: %t", after, w.holds(client))
		}
	}
}

// A silent client gets a ping, and is a suspect when its lease is over. While its connection lasts, it keeps 10 s.
func TestSilentClient(t *testing.T) {
	const began = time.Minute
	w := newDaemon(t)
	client := w.holder(began, 7)
	w.keep(began, 1, client)
	first := map[string]time.Duration{}
	var after time.Duration
	for w.holds(client) && after < time.Minute {
		after += 100 * time.Millisecond
		w.got = nil
		w.input(began+after, Input{Kind: InputTime})
		for _, what := range w.got {
			if first[what] == 0 {
				first[what] = after
			}
		}
	}
	if got := fmt.Sprint(first, after); got != "map[ping:1.5s suspect 1:3.3s] 10s" {
		t.Error(got)
	}
}

// An answer that has waited for a pause of the ring does not lose that time a second time.
func TestLateKeep(t *testing.T) {
	w := newDaemon(t)
	client := w.holder(time.Second, 7)
	w.keep(time.Second, 1, client)
	w.m.HandleInput(&Input{Kind: InputKeepalive, Now: 2 * time.Second, Conn: 1, Request: 2, Client: client}, &w.fx)
	updates := slices.Clone(w.fx.Updates)
	w.fx.Reset()
	w.got = nil
	w.input(3500*time.Millisecond, Input{Kind: InputEntries, Entries: updates})
	if got := fmt.Sprint(w.got); got != "[kept 2 3000]" {
		t.Error(got)
	}
}

// The first answer already has the lease that the timers need.
func TestLeaseFollowsTimers(t *testing.T) {
	w := newDaemon(t)
	w.input(time.Second, pauses(9*time.Second))
	if len(w.sent) > 0 {
		t.Errorf("%d updates without a session", len(w.sent))
	}
	idle := w.m.leaseOfLocks()
	if got := w.keep(time.Second, 1, w.holder(time.Second, 7)); got != "[kept 1 27000]" {
		t.Errorf("the first answer is %s", got)
	}
	if used := w.m.leaseOfLocks(); used != idle || used != 27*time.Second {
		t.Errorf("the status shows %v without a session, and %v with one", idle, used)
	}
}

// The timers grow while a keepalive is under way. Other daemons know only the lease of the log, so that one counts.
func TestLeaseOfLogCounts(t *testing.T) {
	w := newDaemon(t)
	client := w.holder(time.Second, 7)
	var held Effects
	w.m.HandleInput(&Input{Kind: InputKeepalive, Now: time.Second, Conn: 1, Request: 1, Client: client}, &held)
	w.m.HandleInput(&Input{Kind: InputTimers, Now: time.Second, Lease: LeaseFor(9 * time.Second)}, &Effects{})
	got := w.answers(time.Second, Input{Kind: InputEntries, Entries: held.Updates})
	if got != "[kept 1 3000]" {
		t.Errorf("SESSION: the daemon promises %s, and the log has %v", got, SessionTime)
	}
}

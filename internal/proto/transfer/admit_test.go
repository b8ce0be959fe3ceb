// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"errors"
	"testing"
	"time"
)

// A paused process neither reads nor reports. Senders skip it after the time of a stall, unless they stall too.
func TestSilentHolderIsSkipped(t *testing.T) {
	l := newLink(1)
	l.now = time.Second
	l.meet(t, "a", "b")
	l.members = []string{"a"}
	a, data := l.machines["a"], make([]byte, minBudgetBytes)
	l.input("a", func(m *Machine, fx *Effects) { m.HandleUpdate(l.now, "a", 0, data, nil, fx) })
	l.deliver(100)
	a.senders.reserveBytes = 0
	for _, wait := range []time.Duration{0, 9 * time.Second, 10 * time.Second} {
		ok, err := a.Admit(l.now+wait, 0, Ordinary)
		if ok != (wait == 10*time.Second) || err != nil {
			t.Errorf("PACED: after %v: %v, %v", wait, ok, err)
		}
	}
	a.HandleEvent(l.now+time.Minute, nil)
	a.NextTask(l.now + time.Minute)
	_, err := a.Admit(l.now+2*time.Minute, 0, Ordinary)
	if !errors.Is(err, ErrStalled) {
		t.Errorf("PACED: got %v without a holder that makes progress", err)
	}
}

func TestHolderDropsOtherMessagesAtTheLimit(t *testing.T) {
	l := newLink(1)
	l.meet(t, "a")
	a := l.machines["a"]
	for range 100 {
		a.HandleOtherMessage(l.now, "b", minOtherBytes/10, nil)
	}
	if a.IsFull() || a.tasks.counts[Deliver] != 10 || a.tasks.counts[Warn] != 1 {
		t.Errorf("BOUNDED: full is %v, with the tasks %v", a.IsFull(), a.tasks.counts)
	}
}

// A callback that waits for a narrow link has not stalled.
func TestWaitForTheLinkIsNoStall(t *testing.T) {
	l := newLink(1)
	l.meet(t, "a")
	a := l.machines["a"]
	a.HandleEvent(l.now, nil)
	a.NextTask(l.now)
	for at := l.now; at < l.now+time.Minute; at += a.TickInterval() {
		_, err := a.Admit(at, minFlightBytes, Callback)
		if err != nil || a.IsStalled(at) {
			t.Fatalf("PACED: at %v, the callback has stalled or gets %v", at, err)
		}
	}
}

// A new view can have a narrower link than the one that a sender has measured.
func TestWindowShrinksInANewView(t *testing.T) {
	l := newLink(1)
	l.meet(t, "a")
	a := l.machines["a"]
	a.senders.flight.own, a.senders.flight.all = maxFlightBytes, maxFlightBytes
	l.meet(t, "a", "b")
	if !a.TryAdmit(l.now, minFlightBytes) || a.isWindowOpen(l.now) {
		t.Error("PACED: the window of the previous view stays")
	}
}

// All members begin a load at once, and one sees only its own updates. The answers to all must still fit.
func TestSendersBeginTogether(t *testing.T) {
	l := newLink(1)
	names := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
	l.meet(t, names...)
	var sent int64
	for _, name := range names {
		m := l.machines[name]
		for n := 1; n > 0; {
			for n = 0; m.TryAdmit(l.now, 0); n++ {
				sent += cost(0)
			}
			if name != "a" {
				break
			}
			for range n {
				m.HandleUpdate(l.now, name, 0, nil, nil, new(Effects))
			}
		}
	}
	if sent*(1+answerFactor) > minBudgetBytes+mostOf(minBudgetBytes) {
		t.Errorf("ANSWERS: the answers to %d bytes exceed the queues", sent)
	}
}

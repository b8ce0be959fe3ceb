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
	l.view("a", "b")
	l.settle(t)
	l.members = []string{"a"}
	a, data := l.machines["a"], make([]byte, minBudgetBytes)
	l.input("a", func(m *Machine, fx *Effects) { m.HandleUpdate(l.now, "a", 0, data, nil, fx) })
	l.deliver(100)
	for _, wait := range []time.Duration{0, 9 * time.Second, 10 * time.Second} {
		ok, err := a.Admit(l.now+wait, 0, false)
		if ok != (wait == 10*time.Second) || err != nil {
			t.Errorf("PACED: after %v: %v, %v", wait, ok, err)
		}
	}
	a.HandleEvent(l.now+time.Minute, nil)
	a.NextTask(l.now + time.Minute)
	_, err := a.Admit(l.now+2*time.Minute, 0, false)
	if !errors.Is(err, ErrStalled) {
		t.Errorf("PACED: got %v without a holder that makes progress", err)
	}
}

func TestHolderDropsOtherMessagesAtTheLimit(t *testing.T) {
	l := newLink(1)
	l.view("a")
	l.settle(t)
	a := l.machines["a"]
	for range 100 {
		a.HandleOtherMessage(l.now, "b", minOtherBytes/10, nil)
	}
	if a.IsFull() || a.tasks.counts[Deliver] != 10 || a.tasks.counts[Warn] != 1 {
		t.Errorf("BOUNDED: full is %v, with the tasks %v", a.IsFull(), a.tasks.counts)
	}
}

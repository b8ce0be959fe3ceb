// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

// keysOf are the keys of changes, each with its space and object.
func keysOf(changes []Change) string {
	var b strings.Builder
	for _, c := range changes {
		fmt.Fprintf(&b, "%s/%s/%s ", c.Space, c.Object, c.Key)
	}
	return b.String()
}

// Ephemeral entries end with the session of their client, in the order of their names.
func TestEphemerals(t *testing.T) {
	s := New(1000)
	a, b, c := enter(s, 1), enter(s, 2), enter(s, 3)
	s.Apply(update.AppendAttach(nil, a.Client, 7))
	s.Apply(update.AppendAttach(nil, b.Client, 7))
	s.Apply(update.AppendAttach(nil, c.Client, 8))
	a.transact(nil, putEphemeral("n", "k"), putEphemeral("m", "z"), putEphemeral("m", "a"), putEphemeral("m", "mine"), putEphemeral("m", "stays"))
	b.Space = "first"
	b.transact(nil, putEphemeral("n", "k"))
	b.Space = "main"
	b.transact(nil, putEphemeral("m", "mine"), putEphemeral("m", "b"))
	c.transact(nil, putEphemeral("m", "c"), put("m", "stays", ""))
	sum := s.Sum()
	if got := keysOf(s.Apply(update.AppendLost(nil, 7, s.At())).Changes); got != "first/n/k main/m/a main/m/b main/m/mine main/m/z main/n/k " {
		t.Errorf("ended: %s", got)
	}
	if s.Sum() == sum {
		t.Error("the sum does not tell that entries have ended")
	}
	if got := show(s); !strings.Contains(got, " m: map 0@0 c=") || !strings.Contains(got, "owner 8") || strings.Contains(got, "owner 7") {
		t.Errorf("\n%s", got)
	}
	if got := keysOf(s.Apply(update.AppendLeave(nil, c.Client)).Changes); got != "main/m/c " {
		t.Errorf("ended with leave: %s", got)
	}
	a.transact(nil, putEphemeral("m", "new"))
	if got := keysOf(s.Apply(update.AppendBegin(nil, 2000)).Changes); got != "main/m/new " {
		t.Errorf("ended when data began: %s", got)
	}
}

// The report of a daemon about a session or an owner counts only if the daemon knew the newest one.
func TestSessions(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	s.Apply(update.AppendAttach(nil, c.Client, 7))
	c.transact(nil, putEphemeral("m", "k"))
	_, since, _, _ := s.Session(c.Client)
	s.Apply(update.AppendAttach(nil, c.Client, 7)) // it has come back
	aliveAt := s.At()
	for _, x := range []struct {
		name       string
		update     []byte
		ephemerals int
	}{
		{"part of the old session", update.AppendPart(nil, c.Client, since), 1},
		{"unknown owner", update.AppendLost(nil, 8, 1000), 1},
		{"attach without registration", update.AppendAttach(nil, 77, 7), 1},
		{"keep", update.AppendKeepalive(nil, 7, 5), 1},
		{"owner that was kept", update.AppendLost(nil, 7, aliveAt), 1},
		{"part", update.AppendPart(nil, c.Client, aliveAt), 0},
	} {
		s.Apply(x.update)
		if _, _, ephemerals, _ := s.Session(c.Client); ephemerals != x.ephemerals {
			t.Errorf("%s: %d ephemerals, want %d", x.name, ephemerals, x.ephemerals)
		}
		if _, err := update.Inspect(x.update); err == nil {
			t.Errorf("%s: a client can send it", x.name)
		}
	}
	s.Owners(func(owner update.Owner, _ uint64) bool {
		t.Errorf("owner %d is left", owner)
		return true
	})
}

// A client that puts its first ephemeral entry is attached anew: nothing that was under way before ends this entry.
func TestFirstEphemeral(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	c.transact(nil, putEphemeral("m", "k"))
	if owner, since, _, _ := s.Session(c.Client); owner != update.Owner(c.Client) || since != s.At() {
		t.Errorf("without a daemon the owner is %d since %d", owner, since)
	}
	s.Apply(update.AppendLost(nil, update.Owner(c.Client), s.At()))
	if _, _, ephemerals, ok := s.Session(c.Client); ephemerals != 0 || !ok {
		t.Errorf("%d ephemerals are left, registered: %t", ephemerals, ok)
	}
	s.Apply(update.AppendAttach(nil, c.Client, 7))
	since := s.At()
	c.transact(nil, putEphemeral("m", "k"))
	c.transact(nil, putEphemeral("m", "l"))
	s.Apply(update.AppendPart(nil, c.Client, since))
	s.Apply(update.AppendLost(nil, 7, since))
	if owner, now, ephemerals, _ := s.Session(c.Client); owner != 7 || now != since+1 || ephemerals != 2 {
		t.Errorf("owner %d since %d with %d ephemerals", owner, now, ephemerals)
	}
}

func TestManyEphemerals(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	for i := range update.MaxEphemerals {
		c.Confirmed = c.Number
		c.transact(nil, putEphemeral("m", fmt.Sprint(i)))
	}
	if a := c.transact(nil, putEphemeral("m", "more")); a.Answer.Outcome != update.TooManyEphemerals {
		t.Errorf("%d ephemerals, and then %v", update.MaxEphemerals, a.Answer.Outcome)
	}
	if a := c.transact(nil, putEphemeral("m", "17")); a.Answer.Outcome != update.Done {
		t.Errorf("the same tie again: %v", a.Answer.Outcome)
	}
	for id := range uint64(MaxClients + 10) { // others go first, though c is the oldest
		s.Apply(update.AppendRegister(nil, 3+id))
	}
	if _, _, ephemerals, _ := s.Session(c.Client); ephemerals != update.MaxEphemerals {
		t.Errorf("%d ephemerals are left", ephemerals)
	}
	if a := s.Apply(update.AppendLeave(nil, c.Client)); len(a.Changes) != update.MaxEphemerals || s.Bytes() != 0 {
		t.Errorf("%d entries ended, %d bytes are left", len(a.Changes), s.Bytes())
	}
}

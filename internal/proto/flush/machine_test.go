// SPDX-License-Identifier: Apache-2.0

package flush

import (
	"fmt"
	"strings"
	"testing"
)

func machine(t testing.TB, cfg Config) *Machine {
	t.Helper()
	m, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// describe returns one line for an event; ids by their last word.
func describe(e Event) string {
	switch e.Kind {
	case EventView:
		cause := e.View.Cause.String()
		if e.View.Changed != "" {
			cause += " of " + e.View.Changed
		}
		return fmt.Sprintf("view %s %d by %s: %s; came %s", e.Group, e.ID[2], cause, strings.Join(e.View.Members, " "), strings.Join(e.View.Came, " "))
	case EventMessage:
		return fmt.Sprintf("message %s type %d from %s to %s: %q", e.Group, e.Message.Type, e.Message.Sender, strings.Join(e.Message.Groups, " "), e.Message.Data)
	case EventSelfLeave:
		return fmt.Sprintf("self-leave %s, asked %v", e.Group, e.Asked)
	case EventStuck:
		return fmt.Sprintf("stuck %s: %s; silent %s", e.Group, strings.Join(e.Members, " "), strings.Join(e.Silent, " "))
	case EventGaveUp:
		return fmt.Sprintf("gave up %s: %v", e.Group, e.Reason)
	case EventSignal:
		if len(e.Members) > 0 {
			return fmt.Sprintf("signal %s, gone are %s", e.Group, strings.Join(e.Members, " "))
		}
	case EventRequest:
	}
	return e.Kind.String() + " " + e.Group
}

// The simulations rely on CheckInvariants to notice each kind of broken state.
func TestCheckInvariants(t *testing.T) {
	var (
		m *Machine
		r *record
	)
	b := full("b")
	for want, damage := range map[string]func(){
		"0 records in order":          func() { m.order = nil },
		"not found by name":           func() { r.name = "h" },
		"0 views are pending":         func() { r.pending = nil },
		"a newcomer":                  func() { r.membership = Joining },
		"VS-6":                        func() { r.installed.remove(full("a"), 2) },
		"the user has not been told":  func() { r.installed.gone[b], r.signaled = 2, false },
		"1 messages are postponed":    func() { r.state, r.postponed = Authorize, []*Message{{}} },
		"a flush request is kept":     func() { r.unasked = true },
		"it is not installed":         func() { r.head().answered[b] = true },
		"views are out of order":      func() { r.head().number = r.installed.number },
		"which has gone":              func() { r.head().remove(b, 3) },
		"which is not a member":       func() { r.state, r.head().answered[full("c")] = Authorize, true },
		"are kept apart":              func() { r.early = []*early{{id: r.head().id}} },
		"0 early answers, counted as": func() { r.earlyN++ },
	} {
		s := &script{t: t}
		for line := range strings.SplitSeq("config;join g;view g 1 join a: a;ok g 1 a;view g 2 join b: a b;flush g;ok g 2 a", ";") {
			s.run(line)
		}
		m, r = s.m, s.m.records["g"]
		damage()
		if err := m.CheckInvariants(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

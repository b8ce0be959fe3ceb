// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testrelease"
)

// releasedState has three updates of two senders. Its lineage has forgotten ten earlier ones.
func releasedState(m merit) State {
	view := evs.ViewID{1, 2, 3}
	inView := fnvOffset.withView(view)
	s := State{origin: 4, history: history{applied: 10, digest: 5}, views: 6}
	s.lineage.bySender.horizon, s.lineage.byView.horizon = 10, 10
	for _, sender := range []string{"#x#a", "#y#b", "#x#a"} {
		s.apply(&change{action: Apply, merit: m, digest: 7, source: origin(sender, view), view: inView})
	}
	s.apply(&change{action: ApplyView, view: 8})
	return s
}

var releasedStanding = standing{unearned: 2, marked: markedView{era: 3, number: 4<<32 | 5}, knowsMark: true}

// releasedExtensions describes testdata/6dbe0fd1.txt. Each flag has a form in which it differs from the others.
func releasedExtensions() map[string]extended {
	view := evs.ViewID{1, 2, 3}
	queue := report{budgetBytes: 100, usedBytes: 200, seenBytes: 300, busy: time.Second, lag: time.Minute}
	queue.waitsEarly = true
	ofMember := func(f facts) extended {
		f.status = message{kind: kindStatus, flags: flagHolder, view: view, history: history{applied: 4, digest: 5}}
		f.views, f.origin = 6, 7
		f.age, f.report = time.Hour, queue
		return extended{kind: extFacts, facts: f}
	}
	touched := releasedState(merit{touched: true})
	ranked := touched
	ranked.standing = releasedStanding
	return map[string]extended{
		"facts with a standing":       ofMember(facts{standing: releasedStanding}),
		"snapshot with a standing":    {kind: extSnapshot, state: ranked},
		"facts that follow views":     ofMember(facts{followsViews: true}),
		"facts of a serving member":   ofMember(facts{serving: true}),
		"facts of a primary state":    ofMember(facts{primary: true}),
		"lineage":                     {kind: extLineage, lineage: touched.lineage},
		"report":                      {kind: extReport, report: queue},
		"report of a stalled member":  {kind: extReport, report: report{stalled: true}},
		"report of a current member":  {kind: extReport, report: report{current: true}},
		"report of an awaited member": {kind: extReport, report: report{awaited: true}},
		"report of a loading member":  {kind: extReport, report: report{loading: true}},
		"report of an unfit member":   {kind: extReport, report: report{unfit: true}},
		"snapshot of a touched state": {kind: extSnapshot, state: touched},
		"snapshot of a primary state": {kind: extSnapshot, state: releasedState(merit{touched: true, primary: true})},
		"fetch":                       {kind: extFetch},
	}
}

// The extensions are frozen. A later release can add kinds, and bytes at the end.
func TestExtensionsAsReleased(t *testing.T) {
	for form, want := range releasedExtensions() {
		sent := want.message()
		sent.view = evs.ViewID{1, 2, 3}
		released, isMessage := parse(testrelease.Frozen(t, testrelease.WithLarge, form, sent.encode()))
		got, ok := parseExtension(append(released.body, "fields of a later release"...))
		if len(got.facts.status.body) == 0 {
			got.facts.status.body = nil
		}
		if !isMessage || !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("FROZEN: %s, valid %t:\n got %+v\nwant %+v", form, isMessage && ok, got, want)
		}
	}
	testrelease.Frozen(t, testrelease.WithLarge, "most segments of a tally", fmt.Append(nil, maxSegments))
}

// The description in a stored History is frozen. Package vsync tests the bytes around it.
func TestStoredStateAsReleased(t *testing.T) {
	for commit, s := range map[string]standing{testrelease.WithTCP: {}, testrelease.WithLarge: releasedStanding} {
		want := releasedState(merit{touched: true})
		want.stored, want.standing = true, s
		got, ok := ParseStored(testrelease.Frozen(t, commit, "stored state", want.AppendStored(nil)))
		if !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("FROZEN: valid %t:\n got %+v\nwant %+v", ok, got, want)
		}
	}
}

// The same views and updates give the same description as in the releases, because members compare descriptions.
func TestDescriptionAsReleased(t *testing.T) {
	const me = "#x#a"
	m := New(Config{Private: me, Timeout: time.Minute, BacklogBytes: 1 << 20, FollowsViews: true})
	var fx Effects
	for _, view := range []evs.ViewID{{1, 2, 3}, {1, 2, 4}} {
		m.HandleView(0, view, []string{me}, nil, &fx)
		for ; len(fx.Sends) > 0; fx.Sends = fx.Sends[1:] {
			m.HandleMessage(0, me, fx.Sends[0].Data, &fx)
		}
		m.HandleUpdate(0, me, 5, []byte("own"), nil, &fx)
		m.HandleUpdate(0, "#y#b", -6, []byte("foreign"), nil, &fx)
		for m.NextTask(0) != nil {
			m.HandleDone(0, Result{}, &fx)
		}
	}
	held := m.Held()
	if held == nil || held.history.applied != 4 {
		t.Fatalf("the state is %+v, want four updates", held)
	}
	testrelease.Frozen(t, testrelease.WithTCP, "state after two views", held.Append(nil))

	m.HandlePrimary(0, true, 0)
	m.HandleUpdate(0, me, 7, []byte("marked"), nil, &fx)
	m.NextTask(0)
	m.HandleDone(0, Result{}, &fx)
	testrelease.Frozen(t, testrelease.WithLarge, "stored state after a marked update", m.Held().AppendStored(nil))
}

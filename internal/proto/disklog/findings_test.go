// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/update"
)

// A scene is a daemon's data about one log. The program of its first store is connected to that daemon.
type scene struct {
	base            Base
	stores          []Store
	isBorn          bool
	origin, rawBase string
	name            string
	reader          advice.Reader
}

func healthyScene() *scene {
	s := &scene{base: Base{Mark: Mark{ID: 7, Point: Point{Index: 5}}, Copies: 2}, isBorn: true, origin: "1"}
	for i, name := range []string{"a", "b", "c"} {
		s.stores = append(s.stores, Store{
			ID: uint64(i + 1), Name: name, Members: []string{"a", "b", "c"}, State: Ready, Generation: uint32(i + 1),
			Content: Content{Mark: s.base.Mark}, Synced: 5, LogBytes: 1 << 20, LogSize: 100,
		})
	}
	return s
}

func (s *scene) overview() Overview {
	e := &Entries{Space: "s", Name: cmp.Or(s.name, "d\x1bb")}
	if s.isBorn {
		e.Set(update.BornKey, nil, 1, 0)
		e.Set(OriginKey, []byte(s.origin), 1, 0)
		e.Set(update.BaseKey, s.base.Encode(1), 1, 0)
	}
	if s.rawBase != "" {
		e.Set(update.BaseKey, []byte(s.rawBase), 1, 0)
	}
	checked := (&Log{DataEpoch: 1, Born: e.log.Born}).Incarnation()
	for _, store := range s.stores {
		store.Checked = checked
		e.Set(store.EntryKey(), store.Encode(), 2, update.Owner(store.ID))
	}
	return e.Overview(1, 1, s.reader)
}

func (s *scene) each(edit func(*Store)) {
	for i := range s.stores {
		edit(&s.stores[i])
	}
}

func (s *scene) unborn() {
	s.isBorn = false
	s.each(func(x *Store) { x.State, x.Content = Waiting, Content{IsEmpty: true} })
}

func TestFindingsAndProbes(t *testing.T) {
	const (
		passes        = ""
		failsMachines = "machines"
		failsBoth     = "restart machines"
	)
	for _, row := range []struct {
		edit                func(*scene)
		kinds, part, probes string
	}{
		{func(*scene) {}, "", "", passes},
		{func(s *scene) { s.stores = s.stores[:2] }, "absent", `running store: "c"`, passes},
		{func(s *scene) { s.stores = s.stores[1:] }, "absent", `running store: "a"`, failsMachines},
		{func(s *scene) { s.stores = s.stores[:1] }, "redundancy", `has 1; absent: "b", "c"`, passes},
		{func(s *scene) { s.stores = nil }, "redundancy!", "no store runs", passes},
		{func(s *scene) { s.stores, s.base.Adopter = s.stores[:1], 1 }, "redundancy!", "adopted", passes},
		{func(s *scene) { s.stores[0].LogSize = 1 << 20 }, "", "", passes}, // its report predates a trim
		{func(s *scene) { s.each(func(x *Store) { x.LogSize = 1 << 20 }) }, "full!", "to sync", passes},
		{func(s *scene) { s.stores, s.stores[0].LogSize = s.stores[:1], 1<<20 }, "full!", "stores copies", passes},
		{func(s *scene) { s.stores[0].State = CatchingUp }, "", "", failsBoth},
		{func(s *scene) { s.stores[1].State = NeedsDonor }, "transfer", "Streams", passes},
		{func(s *scene) { s.stores[0].State, s.stores[0].Received = Receiving, 3<<20 },
			"transfer", "3.0 MiB", failsBoth},
		{func(s *scene) { s.each(func(x *Store) { x.State = NeedsDonor }) },
			"transfer! redundancy", "index 5 or", failsBoth},
		{func(s *scene) { s.each(func(x *Store) { x.State, x.Content = NeedsDonor, Content{IsEmpty: true} }) },
			"transfer! redundancy", "begins without data", failsBoth},
		{func(s *scene) { s.stores[0].Stuck, s.stores[0].Lag = 6, farBehind }, "hung!", "operation 6", failsMachines},
		{func(s *scene) { s.stores[0].Lag = farBehind }, "lag", "lag 20000", passes},
		{func(s *scene) { s.stores[0].Differs = []uint32{2} }, "diverged!", `"a", "b" are`, failsMachines},
		{func(s *scene) { s.stores[2].Differs = []uint32{1, 2} }, "diverged!", `of "c" are`, passes},
		{func(s *scene) { s.unborn(); s.stores = s.stores[:2] }, "waiting!", `waits for "c"`, failsMachines},
		{func(s *scene) { s.unborn(); s.stores[1].IsEmpty = false }, "waiting!", "stores adopt", failsMachines},
		{func(s *scene) { s.origin, s.stores = "", s.stores[1:] },
			"waiting!", `again; it waits for "a"`, failsMachines},
		{func(s *scene) { s.unborn(); s.rawBase = update.Importing }, "waiting!", "import", failsMachines},
		{func(s *scene) { s.rawBase = `{"Version":2147483647}` }, "waiting", "later release", passes},
		{func(s *scene) { s.stores[1].IsRecent, s.stores[1].Saved = true, "old.db" }, "saved!", `"b" has "old.db"`, passes},
	} {
		s := healthyScene()
		row.edit(s)
		o := s.overview()
		var kinds, probes []string
		text := ""
		for _, f := range o.Findings {
			kinds = append(kinds, f.Kind+map[bool]string{true: "!"}[f.Failure])
			text += f.Text + "; " + f.Next + "\n"
		}
		d := &Daemon{Name: "a"}
		if o.WhyIncomplete(d) != "" {
			probes = append(probes, "restart")
		}
		if o.WhyNotReady(d) != "" {
			probes = append(probes, "machines")
		}
		isRight := strings.Join(kinds, " ") == row.kinds && strings.Join(probes, " ") == row.probes
		if !isRight || !strings.Contains(text, row.part) || strings.Contains(text, "\x1b") {
			t.Errorf("got %q, failing probes %q and %q; want %q, %q and %q", kinds, probes, text, row.kinds, row.probes,
				row.part)
		}
	}
}

func TestRepairsFitTheirReader(t *testing.T) {
	hang := func(s *scene) { s.stores[0].Stuck = 6 }
	loseLog := func(s *scene) { s.unborn(); s.stores[1].IsEmpty = false }
	for _, row := range []struct {
		edit   func(*scene)
		reader advice.Reader
		ending string
	}{
		{hang, advice.Operator, "run: evensong data stores skip db INDEX --space s"},
		{hang, advice.Methods, "call Space.SkipOperation"},
		{loseLog, advice.Operator, "run: evensong data stores adopt db MEMBER --space s"},
		{loseLog, advice.Methods, "call Space.AdoptStore"},
	} {
		s := healthyScene()
		s.name, s.reader = "db", row.reader
		row.edit(s)
		f := s.overview().Findings[0]
		if !strings.HasSuffix(f.Next, row.ending) || strings.Contains(f.Text, "AdoptStore") {
			t.Errorf("got %q and %q, want the ending %q", f.Text, f.Next, row.ending)
		}
	}
}

// The daemon has no store yet. The store of "b" may be an entry of its previous run, and "a" is absent.
func TestRestartWaitsForOwnMember(t *testing.T) {
	s := healthyScene()
	s.stores = s.stores[1:]
	o := s.overview()
	all := []string{"a", "b", "c"}
	for _, row := range []struct {
		d     Daemon
		waits bool
	}{
		{Daemon{Name: "a", IsExpecting: true}, true},
		{Daemon{Name: "a"}, false},
		{Daemon{Name: "a", HasTried: true}, true},
		{Daemon{Name: "b", IsExpecting: true, IsNew: true}, true},
		{Daemon{Name: "b", IsExpecting: true}, false},
		{Daemon{Name: "x", IsExpecting: true, IsNew: true}, false},
		{Daemon{Name: "x", IsExpecting: true, IsEmbedded: true}, true},
		{Daemon{Name: "x", IsExpecting: true, IsEmbedded: true, IsNew: true, Others: all}, false},
	} {
		if why := o.WhyIncomplete(&row.d); (why != "") != row.waits {
			t.Errorf("%+v: got %q", row.d, why)
		}
	}

	s = healthyScene()
	s.stores[0].State = Receiving
	o = s.overview()
	if o.WhyIncomplete(&Daemon{Name: "x"}) != "" || o.WhyIncomplete(&Daemon{Name: "x", IsEmbedded: true}) == "" {
		t.Error("only an embedded daemon must wait for a store with another name")
	}
}

func TestOverviewIsBounded(t *testing.T) {
	s := healthyScene()
	for i := range 2 * maxShownStores {
		s.stores = append(s.stores, Store{ID: uint64(10 + i), State: NeedsDonor, Members: []string{fmt.Sprint(i), ""}})
	}
	o := s.overview()
	text, err := json.Marshal(&o)
	if err != nil || len(o.Stores) != maxShownStores || len(text) > 64<<10 {
		t.Errorf("%d stores in %d bytes: %v", len(o.Stores), len(text), err)
	}
}

func TestOverviewOfMembership(t *testing.T) {
	for want, o := range map[string]Overview{
		"":                                     {},
		"copies: 2 (chosen)":                   {Copies: 2, Chosen: true},
		`roster: "a"; copies: 1; refused: "b"`: {Copies: 1, Roster: []string{"a"}, Refused: []string{"b"}},
	} {
		if got := o.Membership(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// An overview must not present a log as running if it has missed an entry on which the members decide.
func TestOverviewOfUnreadableEntries(t *testing.T) {
	for key, value := range map[string][]byte{
		(&Store{ID: 1}).EntryKey(): []byte("?"), RosterKey: make([]byte, maxShownBytes), RestoreKey: []byte("{}"),
	} {
		var e Entries
		e.Set(key, value, 1, 0)
		if o := e.Overview(1, 0, 0); o.String() != LogUnreadable+"; no store runs" {
			t.Errorf("%q: %v", key, &o)
		}
	}
}

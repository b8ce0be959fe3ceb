// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

// logOf returns a log of epoch 2 whose base has 10 operations, with an entry for each size. Epoch 1 ends at 8. points
// has the point after each operation.
func logOf(t *testing.T, watched uint64, sizes ...uint64) (l *Log, points map[uint64]Point) {
	l = &Log{Watched: watched}
	base := Base{Mark: Mark{7, 2, Point{Index: 10}}, Copies: 2, Ends: []End{{1, 8}}}
	for _, key := range []string{update.BornKey, update.BaseKey} {
		err := l.Set(key, base.Encode(1), 1)
		if err != nil {
			t.Fatal(err)
		}
	}
	points = map[uint64]Point{10: base.Point}
	for i, size := range sizes {
		l.Append(uint64(2+i), &update.Envelope{Number: uint64(1 + i)}, size, 1000)
		points[l.Head.Index] = l.Head.Point
	}
	return l, points
}

func TestCheck(t *testing.T) {
	_, points := logOf(t, 0, 1, 1)
	for name, x := range map[string]struct {
		content             Content
		isRefused, replaced bool
	}{
		"empty":                   {Content{IsEmpty: true}, false, true},
		"unmarked":                {Content{}, true, false},
		"another machine":         {Content{Mark: Mark{9, 2, Point{Index: 5}}}, true, false},
		"at the base":             {Content{Mark: Mark{7, 2, points[10]}}, false, false},
		"at the head":             {Content{Mark: Mark{7, 2, points[12]}}, false, false},
		"in the log, other epoch": {Content{Mark: Mark{7, 5, points[11]}}, false, false},
		"another chain":           {Content{Mark: Mark{7, 2, Point{Index: 11}}}, true, false},
		"ahead":                   {Content{Mark: Mark{7, 2, Point{Index: 13}}}, true, false},
		"behind":                  {Content{Mark: Mark{7, 2, Point{Index: 9}}}, false, true},
		"at its epoch's end":      {Content{Mark: Mark{7, 1, Point{Index: 8}}}, false, true},
		"past its epoch's end":    {Content{Mark: Mark{7, 1, Point{Index: 9}}}, true, false},
		"behind, unknown epoch":   {Content{Mark: Mark{7, 5, Point{Index: 1}}}, true, false},
	} {
		l, _ := logOf(t, x.content.Index, 1, 1)
		refusal := l.Check(x.content, Mark{})
		if (refusal != nil) != x.isRefused || l.MayReplace(x.content) != x.replaced {
			t.Errorf("%s: refusal %v, may be replaced: %v", name, refusal, l.MayReplace(x.content))
		}
	}
}

func TestEpochsAreBounded(t *testing.T) {
	b := Base{Mark: Mark{ID: 7}}
	for epoch := range uint64(maxEnds + 1) {
		b = b.NextEpoch(epoch+1, 100-epoch)
	}
	if len(b.Ends) != maxEnds || b.Includes(Mark{ID: 7}) || !b.Includes(Mark{7, 1, Point{Index: 100 - maxEnds}}) {
		t.Errorf("the ends are %v", b.Ends)
	}
	if b.Includes(Mark{7, 1, Point{Index: 101 - maxEnds}}) {
		t.Error("an epoch keeps operations that a later one has lost")
	}
}

func ready(generation uint32, synced uint64, differs ...uint32) Store {
	return Store{ID: uint64(generation), Name: string(rune('a' - 1 + generation)), State: Ready,
		Content: Content{Mark: Mark{ID: 7, Point: Point{Index: synced}}}, Synced: synced, Generation: generation,
		Differs: differs}
}

func TestTrim(t *testing.T) {
	even := slices.Repeat([]uint64{100}, 9)
	opening := ready(2, 19)
	opening.State = CatchingUp
	for name, x := range map[string]struct {
		sizes  []uint64
		stores []Store
		want   uint64 // index of the next base; zero: no trim
	}{
		"short":            {even[:7], []Store{ready(1, 17), ready(2, 17)}, 0},
		"keeps half":       {even, []Store{ready(1, 19), ready(2, 19)}, 14},
		"second store":     {even, []Store{ready(1, 19), ready(2, 12), ready(3, 10)}, 12},
		"one store":        {even, []Store{ready(1, 19)}, 0},
		"not synced":       {even, []Store{ready(1, 19), opening}, 0},
		"two disagree":     {even, []Store{ready(1, 19), ready(2, 19, 1)}, 0},
		"outvoted":         {even, []Store{ready(1, 19), ready(2, 13, 1), ready(3, 12, 1)}, 12},
		"one large entry":  {[]uint64{5000}, []Store{ready(1, 11), ready(2, 11)}, 11},
		"large at the end": {[]uint64{100, 900}, []Store{ready(1, 12), ready(2, 12)}, 12},
	} {
		l, _ := logOf(t, 0, x.sizes...)
		next, _, ok := l.Trim(x.stores, 1000)
		if ok != (x.want != 0) || (ok && next.Index != x.want) {
			t.Errorf("KEPT: %s: trim %v to %d, want %d", name, ok, next.Index, x.want)
		}
	}
}

func TestOutvoters(t *testing.T) {
	for name, x := range map[string]struct {
		stores           []Store
		outvoted, donors int
	}{
		"agree":       {[]Store{ready(1, 1), ready(2, 1)}, 0, 2},
		"two":         {[]Store{ready(1, 1, 2), ready(2, 1)}, 0, 0},
		"one of 3":    {[]Store{ready(1, 1, 2), ready(2, 1), ready(3, 1, 1)}, 1, 2},
		"all differ":  {[]Store{ready(1, 1, 2, 3), ready(2, 1, 3), ready(3, 1)}, 3, 0},
		"two and two": {[]Store{ready(1, 1, 3, 4), ready(2, 1, 3, 4), ready(3, 1), ready(4, 1)}, 0, 0},
	} {
		stays := func(s Store) bool { return Outvoters(&s, x.stores) == nil }
		outvoted := slices.DeleteFunc(slices.Clone(x.stores), stays)
		donors := Donors(&Base{Mark: Mark{ID: 7}}, x.stores, 1)
		if len(outvoted) != x.outvoted || len(donors) != x.donors {
			t.Errorf("%s: %d outvoted stores, and %d donors", name, len(outvoted), len(donors))
		}
	}
}

// A report waits until the store has reached it, and holds a trim back meanwhile.
func TestResults(t *testing.T) {
	var own, same, other Results
	same.Add(5, []uint32{1, 2, 3, 4, 5})
	other.Add(5, []uint32{9, 5})
	stores := []Store{ready(1, 5), ready(2, 5)}
	stores[0].Results, stores[1].Results = same.After(Interval{}), other.After(Interval{})
	own.Add(3, []uint32{1, 2, 3})
	own.Observe(&stores[0])
	own.Observe(&stores[1])
	early := own.Compare(stores)
	capped := own.Compared(slices.Clone(stores))
	if early != nil || capped[0].Synced != 0 || capped[1].Synced != 3 {
		t.Errorf("before the end of the reports, %v differ, and the stores are %+v", early, capped)
	}
	own.Add(5, []uint32{4, 5})
	if got := own.Compare(stores); !slices.Equal(got, []uint32{2}) {
		t.Errorf("the generations %v differ", got)
	}
	for i := range uint64(4 * maxResults / 1024) {
		own.Add(5+1024*(i+1), make([]uint32, 1024))
	}
	if len(own.sums) > 3*maxResults {
		t.Errorf("BOUNDED: %d results", len(own.sums))
	}
}

// Without a list of the members, no program knows whether an absent one has a newer store.
func TestUnlistedMembersMayBeNewer(t *testing.T) {
	recovered, _ := logOf(t, 0)
	for _, members := range [][]string{nil, {"a"}} {
		lost := &Log{}
		for _, l := range []*Log{recovered, lost} {
			s := ready(1, 10)
			s.Checked, s.Members = l.Incarnation(), members
			s.Copies = 1
			l.Stores = []Store{s}
		}
		_, beginError := recovered.Begin(nil, 3)
		_, _, adoptError := lost.Adopt("a", false, 3)
		if (beginError != nil) != (members == nil) || (adoptError != nil) != (members == nil) {
			t.Errorf("with the members %q, Begin returns %v, and Adopt %v", members, beginError, adoptError)
		}
	}
}

// A program writes its first entry before ListMembers has returned.
func TestAdoptionWaitsForFirstList(t *testing.T) {
	l, s := &Log{}, ready(1, 10)
	s.Checked, s.Members, s.Copies = l.Incarnation(), nil, 0
	l.Stores = []Store{s}
	_, _, err := l.Adopt("a", true, 3)
	if _, isPending := errors.AsType[Pending](err); !isPending {
		t.Errorf("Adopt returns %v", err)
	}
}

// After the daemons have lost updates, the higher index does not show which store is newer.
func TestAdoptionOfUnconfirmedStore(t *testing.T) {
	for _, isConfirmed := range []bool{true, false} {
		l := &Log{Stores: healthyScene().stores}
		l.Stores[0].Index++
		for i := range l.Stores {
			s := &l.Stores[i]
			s.State, s.Checked, s.Copies = Waiting, l.Incarnation(), 2
			if !isConfirmed {
				s.HideEpoch()
			}
		}
		_, _, plain := l.Adopt("a", false, 3)
		_, _, forced := l.Adopt("a", true, 3)
		if forced != nil || (plain == nil) != isConfirmed || plain != nil && !strings.Contains(plain.Error(), "may both have") {
			t.Errorf("confirmed %t: Adopt returns %v, and with force %v", isConfirmed, plain, forced)
		}
	}
}

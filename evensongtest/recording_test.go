// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"encoding/gob"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
	"evensong/replicated"
)

// Till is the recorded release.
type Till struct {
	Sales map[string]int
	Fees  int
}

type Sale struct {
	Item   string
	Amount int
	Note   string
}

type Slip struct{ Total, Ticket int }

var sales = []Sale{{Item: "tea", Amount: 3}, {Item: "tea", Amount: -5}}

func newTill() *Till { return &Till{Sales: map[string]int{}} }

func (x *Till) Apply(at replicated.Moment, s Sale) Slip {
	x.Sales[s.Item] += s.Amount
	x.Fees++
	return Slip{x.Sales[s.Item], at.Rand.IntN(1000) + at.Time.Second() + len(at.Sender)}
}

type renamedTill struct {
	Sales    map[string]int
	FeeTotal int
}

func (x *renamedTill) Apply(at replicated.Moment, s struct {
	Item   string
	Amount int
},
) (r struct{ Total, Added int }) {
	r.Total = (&Till{Sales: x.Sales}).Apply(at, Sale{Item: s.Item, Amount: s.Amount}).Total
	x.FeeTotal++
	r.Added = 1
	return r
}

// nextTill changes Apply by nextRule.
type nextTill struct {
	Till
	Visits map[string]int
}

var nextRule func(x *nextTill, version int, s *Sale)

func (*nextTill) Version() int { return 1 }

func (x *nextTill) Apply(at replicated.Moment, s Sale) Slip {
	nextRule(x, at.Version, &s)
	return x.Till.Apply(at, s)
}

type narrowTill struct{ Till }

func (*narrowTill) Apply(replicated.Moment, struct{ Item string }) Slip { return Slip{} }

type frozenTill struct {
	Till
	forgets bool
}

func (x *frozenTill) Freeze() func(io.Writer) error {
	return func(w io.Writer) error { return gob.NewEncoder(w).Encode(x.Till) }
}

func (x *frozenTill) Restore(r io.Reader) error {
	if x.forgets {
		return nil
	}
	return gob.NewDecoder(r).Decode(&x.Till)
}

func wantRecording[M replicated.Machine[Op, R], Op, R any](t *testing.T, want, file string, fresh func() M,
	dropped ...string,
) {
	t.Helper()
	f := &failures{TB: t}
	CheckRecording(f, file, fresh, dropped...)
	if !strings.Contains(f.text, want) || (want == "") != (f.text == "") {
		t.Errorf("the check reports %q, want %q", f.text, want)
	}
}

// The file is frozen, because users commit theirs. Never change it.
func TestRecording(t *testing.T) {
	const file = "testdata/till-1.json"
	RecordMachine(t, file, newTill, sales...)
	wantRecording(t, "", file, newTill)
	renamed := func() *renamedTill { return &renamedTill{} }
	wantRecording(t, "lacks the stored field renamedTill.Fees", file, renamed)
	wantRecording(t, "", file, renamed, "renamedTill.Fees")
	wantRecording(t, `unknown field "Amount"`, file, func() *narrowTill { return &narrowTill{} })
	for _, row := range []struct {
		want   string
		visits map[string]int
		rule   func(x *nextTill, version int, s *Sale)
	}{
		{"", nil, func(_ *nextTill, version int, s *Sale) { s.Amount += version }},
		{"", map[string]int{}, func(x *nextTill, _ int, s *Sale) { x.Visits = map[string]int{s.Item: 1} }},
		{"the map nextTill.Visits", map[string]int{}, func(*nextTill, int, *Sale) {}},
		{"nil map", nil, func(x *nextTill, version int, s *Sale) {
			if version > 0 {
				x.Visits[s.Item]++
			}
		}},
		{"operation 2, ", nil, func(_ *nextTill, _ int, s *Sale) { s.Amount = max(s.Amount, 0) }},
		{"the recorded state and", nil, func(x *nextTill, _ int, _ *Sale) { x.Fees++ }},
	} {
		nextRule = row.rule
		wantRecording(t, row.want, file, func() *nextTill { return &nextTill{*newTill(), row.visits} })
	}
}

func TestRecordingFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "new", "till.json")
	wantRecording(t, "write it with RecordMachine", file, newTill)
	fresh := func() *frozenTill { return &frozenTill{Till: *newTill()} }
	RecordMachine(t, file, fresh, sales...)
	RecordMachine(t, file, newTill, sales...)
	wantRecording(t, "", file, fresh)
	wantRecording(t, "Restore misses", file, func() *frozenTill { return &frozenTill{*newTill(), true} })
	wantRecording(t, "restore a recorded snapshot", file, newTill)
	for text, want := range map[string]string{"": "no complete", "{}": "no complete", `{"Format":2}`: "later release"} {
		testtext.WriteFile(t, file, text)
		wantRecording(t, want, file, newTill)
	}
}

// SPDX-License-Identifier: Apache-2.0

package check

import "evensong/internal/proto/evs"

// checkDATA4: all daemons commit the same entry at the same position of the same data. Each daemon commits them in
// order, without a gap. The resulting state is the same everywhere. A daemon may continue from the state of another
// one.
func checkDATA4(x *index, s *sink) {
	type position struct{ data, number uint64 }
	entries, states := map[position]int32{}, map[position]int32{}
	next := map[evs.ProcID]position{}
	for i := range x.recs {
		t := &x.recs[i]
		p := position{t.Seq, t.Number}
		first, what := entries, "entries"
		switch t.Kind {
		case evs.TraceCommit:
			if want := next[t.Proc]; want != p && (want.data == p.data || p.number > 0) {
				s.fail(x.window(int32(i)), "%s commits position %d of data %d, and not %d of %d", t.Proc, p.number, p.data, want.number, want.data)
			}
			next[t.Proc] = position{p.data, p.number + 1}
		case evs.TraceState:
			if want := next[t.Proc]; want.data != p.data || want.number < p.number {
				next[t.Proc] = p
			}
			first, what = states, "states"
		default:
			continue
		}
		s.seen(1)
		at, found := first[p]
		if !found {
			first[p] = int32(i)
		} else if o := &x.recs[at]; !x.h.Forked && (o.Digest != t.Digest || o.Length != t.Length) {
			s.fail(x.window(at, int32(i)), "%s and %s have different %s at position %d", o.Proc, t.Proc, what, p.number)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
)

// maxRuns lets a lineage fit into one message, because a run needs at most 28 bytes.
const maxRuns = 512

// A run counts the updates of one sender in one view. Each state has a prefix of these updates, so two counts show
// exactly which of them one state lacks.
type run struct {
	id    digest // of the sender and the view
	first uint64 // the number of updates that the state had before this run
	count uint64
}

// A lineage lists the recent updates of a state. Unlike a history, it shows whether one state contains another.
type lineage struct {
	runs    []run  // in the order of their first updates
	horizon uint64 // runs that begin before this position are forgotten
}

func (l *lineage) add(id digest, position uint64) {
	for i := len(l.runs) - 1; i >= 0; i-- {
		if l.runs[i].id == id {
			l.runs[i].count++
			return
		}
	}
	if len(l.runs) == maxRuns {
		l.runs = slices.Delete(l.runs, 0, 1)
		l.horizon = l.runs[0].first
	}
	l.runs = append(l.runs, run{id: id, first: position, count: 1})
}

func (l lineage) clone() lineage { return lineage{runs: slices.Clone(l.runs), horizon: l.horizon} }

// updatesBeyond returns the number of updates that c has and other lacks. If both have one origin, it assumes that
// other has all runs before its horizon. So a state without new updates loses however long it has been away. exact
// reports that the result does not rest on this assumption.
func (c *Candidate) updatesBeyond(other *Candidate) (n uint64, exact bool) {
	counts := make(map[digest]uint64, len(other.lineage.runs))
	for _, r := range other.lineage.runs {
		counts[r.id] = r.count
	}
	var shared uint64
	exact = other.lineage.horizon == 0 && c.lineage.horizon == 0
	for _, r := range c.lineage.runs {
		both := min(r.count, counts[r.id])
		shared += both
		if r.first >= other.lineage.horizon {
			n += r.count - both
			exact = exact || both > 0 // the states have split after this run began
		}
	}
	if c.Origin != other.Origin {
		return c.Applied - min(shared, c.Applied), true
	}
	return max(n, c.Applied-min(other.Applied, c.Applied)), exact
}

func (l lineage) append(b []byte) []byte {
	b = appendNumbers(b, l.horizon, uint64(len(l.runs)))
	for _, r := range l.runs {
		b = appendNumbers(binary.BigEndian.AppendUint64(b, uint64(r.id)), r.first, r.count)
	}
	return b
}

func parseLineage(r *binfmt.Reader) (l lineage, ok bool) {
	l.horizon = r.Uvarint()
	n := r.Uvarint()
	if n > maxRuns {
		return l, false
	}
	for range n {
		l.runs = append(l.runs, run{id: digest(r.Uint64()), first: r.Uvarint(), count: r.Uvarint()})
	}
	return l, true
}

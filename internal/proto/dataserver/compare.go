// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// comparing finds out whether this daemon has other data than the others. Each daemon reports the sum of its state at
// the same positions, in an update. This daemon is wrong if more than half of all daemons report the same other sum.
// Two daemons cannot know which of them is wrong: then an operator must find out.
//
// Only positions of the present configuration count. Otherwise, a restarted daemon that applies old updates would have
// two votes.
type comparing struct {
	daemon  uint64     // identifies this daemon in its reports
	daemons int        // members of the configuration
	sums    []compared // the last sums of this daemon, the oldest first
	differs bool       // this daemon is wrong
	doubts  bool       // half of the daemons report another sum; Effects.Doubt tells the node
	told    bool       // the node knows it in this configuration
}

// compared is the sum of this daemon at a position, with the reports that differ.
type compared struct {
	at     update.Position
	sum    uint64
	others []data.Report
}

// maxCompared is how many sums a daemon keeps: the reports of slow daemons come late.
const maxCompared = 16

// begin begins a configuration.
func (c *comparing) begin(daemons int) { c.daemons, c.sums, c.told = daemons, nil, false }

// maybeSendSum reports the sum of the state if it is time.
func (c *comparing) maybeSendSum(m *Machine, fx *Effects) {
	at := m.state.Index()
	if at%data.SumEvery != 0 || at <= m.limit.behind || !m.reported.Commits || m.epochStart != 0 {
		return
	}
	if len(c.sums) == maxCompared {
		c.sums = slices.Delete(c.sums, 0, 1)
	}
	c.sums = append(c.sums, compared{at: at, sum: m.state.Sum()})
	fx.Updates = append(fx.Updates, data.AppendReport(nil, data.Report{Daemon: c.daemon, At: at, Sum: m.state.Sum()}))
}

// take takes the report of a daemon, if an update is one.
func (c *comparing) take(r data.Report) {
	if r.At == 0 {
		return
	}
	i := slices.IndexFunc(c.sums, func(s compared) bool { return s.at == r.At })
	if i < 0 || c.sums[i].sum == r.Sum || slices.Contains(c.sums[i].others, r) {
		return
	}
	others := append(c.sums[i].others, r)
	c.sums[i].others = others
	equal := 0
	for _, o := range others {
		if o.Sum == r.Sum {
			equal++
		}
	}
	c.differs = c.differs || 2*equal > c.daemons
	c.doubts = c.doubts || 2*equal == c.daemons && !c.told
}

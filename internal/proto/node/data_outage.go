// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// Whatever stops writes, the log gets a line with the reason that the status has.

const (
	// outageTime is how long updates wait before the log says so. It outlasts a membership change.
	outageTime = 10 * time.Second
	// outagePause is the least time between two warnings about one outage, or about the limit.
	outagePause = time.Minute
)

// outageWatch is the state of these lines.
type outageWatch struct {
	due    time.Duration // of the next warning; zero: updates commit
	reason string        // in the last warning of this outage
	isFull bool          // the log says that the data is full
	fullAt time.Duration // the earliest time at which it says so again
}

// noteOutage logs why updates have been waiting, each new reason, and the end of the wait.
func (m *Machine) noteOutage(now time.Duration, fx *Effects) {
	w := &m.data.outage
	switch {
	case m.data.fault != dataserver.NoFault: // it has a line of its own, and lasts until a restart
	case m.data.status.Commits:
		if w.reason != "" {
			fx.Notes = append(fx.Notes, evs.Note{Level: evs.Info, Text: "updates of replicated data commit again"})
		}
		w.due, w.reason = 0, ""
	case w.due == 0:
		w.due = now + outageTime
	case now >= w.due:
		w.due = now + outagePause
		usesData := m.cfg.Join || len(m.replica.VoterStates()) > 0
		if usesData && m.data.status.Text != w.reason {
			w.reason = m.data.status.Text
			fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn, Text: "updates of replicated data are waiting",
				Attrs: []evs.Attr{{Key: "reason", Value: w.reason}}})
		}
	}
}

// noteFull logs that the data has reached its limit.
func (m *Machine) noteFull(now time.Duration, fx *Effects) {
	w := &m.data.outage
	if !m.data.usage.Full {
		w.isFull = false
	} else if !w.isFull && now >= w.fullAt {
		w.isFull = true
		w.fullAt = now + outagePause
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn,
			Text: "the replicated data is full, so writes that add data fail; delete entries, or raise DataLimit"})
	}
}

// divergence is the last comparison in which half of the daemons had another checksum than this one.
type divergence struct {
	epoch   update.Epoch
	members []evs.ProcID
}

// HasDiverged reports whether half of the daemons have other data than this one. Each repair needs a restart or a
// recovery, so the finding lasts until then. If the data still differs, the next comparison renews it.
func (m *Machine) HasDiverged() bool {
	d := &m.data.divergence
	isGone := func(p evs.ProcID) bool { return !slices.Contains(m.conf.Members, p) }
	return len(d.members) > 0 && d.epoch == m.replica.Epoch() && !slices.ContainsFunc(d.members, isGone)
}

// HasDataFault reports whether the daemon serves no data until its restart. WhyWaiting has the reason.
func (m *Machine) HasDataFault() bool { return m.data.fault != dataserver.NoFault }
